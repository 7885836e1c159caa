"""`kit.py grade`: grade a student's program in the challenges, or every program of a folder."""

import random
import sys
import textwrap
from argparse import Namespace
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from terminal import cli, console
from terminal.broker.greeting import require_quorum_queues
from terminal.config import ROOT
from tools.judge import batch, brokers, submission
from tools.judge.challenges import CHALLENGES
from tools.judge.display import JUDGED_AS_COURSE_NOTICE, WIDTH, print_evidence, print_message_body
from tools.judge.grading import grade
from tools.judge.results import VERDICTS, ChallengeResult, Verdict, ungraded_result
from tools.judge.rules import RULES
from tools.judge.sandbox import QUEUE, DisposableBroker
from tools.judge.table import ResultsCsvWriter

RESULTS_FOLDER = ROOT / ".state"  # has each challenge's latest page, and the record of the tables
DEFAULT_CHALLENGES = (1, 2, 4, 5)  # those for a consumer that does not call the service
BY_CHALLENGES = f"El juez lo califica con los retos, en los que un consumidor lee de {QUEUE}."
TRY_COURSE = "Si es un consumidor del proyecto del curso, repite el comando con --course."


def run(arguments: Namespace) -> int:
    return main(
        arguments.file,
        arguments.program,
        arguments.challenge,
        arguments.seed,
        arguments.yes,
        arguments.csv,
        arguments.course,
    )


def main(
    file: Path | None,
    command: str | None,
    challenges: list[int] | None,
    seed: int | None,
    yes: bool,
    csv_file: Path | None = None,
    course: bool | None = None,
) -> int:
    if course and challenges:
        cli.wrong_usage("un consumidor del curso va por etapas: quita --course o --challenge")
    if course and command:
        cli.wrong_usage("--course va con un archivo: con un comando, usa build --course --program")
    seed = random.randrange(10_000) if seed is None else seed
    if file and file.is_dir():
        if command is not None:
            console.print_error(
                "Aviso: con una carpeta, --command no se usa. Se califica cada archivo .py de ella."
            )
        return _grade_folder(file, challenges, seed, yes, csv_file, course)
    if csv_file:
        cli.wrong_usage("--csv va con una carpeta de programas")
    return _grade_program(
        file, _resolve_program_command(file, command), challenges, seed, yes, course
    )


def _resolve_program_command(file: Path | None, command: str | None) -> list[str] | str:
    if (file is None) == (command is None):
        cli.wrong_usage('di qué programa: un archivo .py o --command "node consumer.js"')
    if file:
        if not file.is_file():
            cli.wrong_usage(f"no existe el archivo {file}")
        return [sys.executable, str(file.resolve())]
    try:
        return submission.split_command(command or "", "--command")
    except ValueError as error:
        cli.wrong_usage(str(error))


def _grade_program(
    file: Path | None,
    command: list[str] | str,
    challenges: list[int] | None,
    seed: int,
    yes: bool,
    course: bool | None,
) -> int:
    """Grade one program in each of the challenges, all on one broker."""
    named = batch.parse_challenge_number(file.name) if file else None
    is_guessed = bool(file) and course is None and not (challenges or named)
    if file and (course or (is_guessed and submission.is_course_consumer(file))):
        return _grade_by_stages(file, seed, yes)
    numbers = challenges or ([named] if named else DEFAULT_CHALLENGES)
    problem = (
        submission.explain_why_cannot_run(Path(command[-1])) if isinstance(command, list) else ""
    )
    if file and submission.is_for_build_command(file):
        problem = f"este consumidor va por etapas: python kit.py build {file}"
    if not problem:
        console.print_line(f"{BY_CHALLENGES} {TRY_COURSE}" if is_guessed else BY_CHALLENGES)
    results = []
    with brokers.open_broker(yes, () if problem else numbers) as broker:
        _check_broker_version(broker)
        for number in numbers:
            _print_title(f"Reto {number}: {CHALLENGES[number].title} · semilla {seed}")
            if problem:
                result = ungraded_result(number, seed, problem)
            else:
                page_file = RESULTS_FOLDER / f"reto{number}.html"
                result = grade(broker, command, number, seed, file, page_file=page_file)
            if console.json_mode:
                console.print_json(result.as_json())
            else:
                print_result(result)
            results.append(result)
            # Every challenge begins in the same way, so the others would only repeat this.
            if is_guessed and result.ignores_queue and number == numbers[0]:
                console.print_line(
                    f"\nEl programa no tomó nada de {QUEUE}, así que el juez no sigue con los demás"
                    f" retos; con --no-course los califica todos. {TRY_COURSE}",
                    "warn",
                )
                if console.json_mode:
                    reason = f"no se juzgó, porque el programa no tomó nada de {QUEUE}"
                    for other in numbers[1:]:
                        console.print_json(ungraded_result(other, seed, reason).as_json())
                break
    if len(numbers) > 1:  # The last challenge may be the only one that went well.
        _print_summary(results)
    return _exit_code_for_verdicts({result.verdict for result in results})


def _grade_by_stages(file: Path, seed: int, yes: bool) -> int:
    """Grade a course consumer by the stages of `build`, since no challenge suits it."""
    job = batch.GradingJob(file, 0, submission.explain_why_cannot_run(file), course=True)
    console.print_line(f"{JUDGED_AS_COURSE_NOTICE} Con --no-course, lo califica con los retos.")
    with brokers.open_broker(yes, () if job.skip_reason else [1]) as broker:
        result = batch.run_job(broker, job, seed)
    if console.json_mode:
        console.print_json(result.as_json())
    print_message_body(result.evidence.body)
    label, colour = VERDICTS[result.verdict]
    console.print_line(f"\nPara ver cada etapa: python kit.py build {file} --course")
    console.print_line(f"{label}: {result.reason}.", colour)
    return _exit_code_for_verdicts({result.verdict})


def _exit_code_for_verdicts(verdicts: set[Verdict]) -> int:
    if "invalid" in verdicts:
        return cli.EXIT_CHECK_FAILED
    return cli.EXIT_OK if verdicts == {"valid"} else cli.EXIT_PARTLY


def _grade_folder(
    folder: Path,
    challenges: list[int] | None,
    seed: int,
    yes: bool,
    csv_file: Path | None,
    course: bool | None,
) -> int:
    """Grade every program in a folder.

    Print a line, and write a row of the CSV file, for each program and challenge.
    """
    jobs = batch.find_jobs(folder, challenges, course)
    if not jobs:
        cli.wrong_usage(f"en la carpeta {folder} no hay ningún programa .py")
    table = ResultsCsvWriter(csv_file, RESULTS_FOLDER)
    counts: Counter[str] = Counter()
    # The stages need the same broker as challenge 1, which does not kill it.
    numbers = {job.number or 1 for job in jobs if not job.skip_reason}
    with brokers.open_broker(yes, numbers) as broker, ExitStack() as stack:
        if any(job.number for job in jobs):  # the stages need no quorum queue
            _check_broker_version(broker)
        stack.enter_context(table)
        for position, job in enumerate(jobs, start=1):
            name = str(job.file.relative_to(folder))
            _print_title(f"{position} de {len(jobs)}: {console.clean(name)}")
            _print_judging_mode(job)
            result = batch.run_job(broker, job, seed)
            label, colour = VERDICTS[result.verdict]
            sentence = batch.summarize_result(result)
            counts[label] += 1
            table.write_result(name, result, sentence)
            if console.json_mode:
                console.print_json({"file": name} | result.as_json())
            line = f"Reto {job.number}: {label}" if job.number else label
            console.print_line(f"  {line}: {sentence}" if sentence else f"  {line}", colour)
            for warning in result.stages.warnings if result.stages else ():
                console.print_line(f"  Aviso: {console.clean(warning)}.", "warn")
    summary = ", ".join(f"{label}: {count}" for label, count in sorted(counts.items())) + "."
    if csv_file:
        summary += f" La tabla está en {csv_file}."
    console.print_line(f"\n{summary}")
    return cli.EXIT_OK


def _print_judging_mode(job: batch.GradingJob) -> None:
    """Print how a program of a folder is judged.

    Print nothing for a challenge, because the line of its verdict names it.
    """
    if job.course:
        console.print_line("  Por etapas, como un consumidor del curso; --no-course lo evita.")
    elif job.skip_reason == batch.NO_CHALLENGE_REASON:
        console.print_line(f"  {TRY_COURSE}")
    elif not (job.number or job.skip_reason):
        console.print_line("  Por etapas, según lo que escribe en EFFECTS_FILE.")


def _check_broker_version(broker: DisposableBroker | str) -> None:
    """Raise ConfigError if the broker is too old for the queues of the challenges."""
    if broker:
        url = broker if isinstance(broker, str) else broker.url
        require_quorum_queues(url, "calificar los retos")


def print_result(result: ChallengeResult) -> None:
    """Print the rules, the evidence of the first violation, a hint and the verdict."""
    console.print_line("")
    if not result.cause:
        _print_rule_results(result)
    print_evidence(result.evidence)
    if result.hint:
        console.print_line("\n" + textwrap.fill(f"Pista: {result.hint}", WIDTH))
    label, colour = VERDICTS[result.verdict]
    line = f"\nVeredicto del reto {result.challenge}: {label}"
    console.print_line(f"{line}: {result.reason}." if result.reason else line, colour)


def _print_summary(results: list[ChallengeResult]) -> None:
    console.print_line("\nResumen:")
    for result in results:
        label, colour = VERDICTS[result.verdict]
        sentence = batch.summarize_result(result)
        first_rule = next(iter(result.broken), "")
        if first_rule:
            sentence = f"no se cumple «{RULES[first_rule]}»: {sentence}"
        line = f"  Reto {result.challenge}: {label}"
        console.print_line(f"{line}: {sentence}" if sentence else line, colour)


def _print_rule_results(result: ChallengeResult) -> None:
    for rule, holds in result.rules.items():
        if holds:
            console.print_line(f"  ✔ {RULES[rule]}", "ok")
        elif holds is None:
            console.print_line(f"  · {RULES[rule]}: sin juzgar")
        else:
            text = f"  ✘ {RULES[rule]}: {result.broken[rule].detail}"
            console.print_line(textwrap.fill(text, WIDTH, subsequent_indent="    "), "error")


def _print_title(title: str) -> None:
    console.print_line("\n" + console.paint(title, "bold"))
