"""`kit.py grade`: grade a student's program in the challenges, or every program of a folder."""

import os
import random
import textwrap
from argparse import Namespace
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from itertools import count, groupby
from pathlib import Path

from terminal import console, questions
from terminal.broker.greeting import require_quorum_queues
from terminal.config import ROOT
from terminal.exit_codes import EXIT_CHECK_FAILED, EXIT_OK, EXIT_PARTLY
from terminal.usage import wrong_usage
from tools.commands import grade_checklist
from tools.judge import brokers
from tools.judge.challenges.grading import grade
from tools.judge.challenges.rules import RULES
from tools.judge.challenges.scenarios import CHALLENGES
from tools.judge.display import JUDGED_AS_COURSE_NOTICE, WIDTH, print_evidence, print_message_body
from tools.judge.gradebook import batch, jobs, rows
from tools.judge.gradebook.jobs import GradingJob
from tools.judge.gradebook.table import ResultsCsvWriter
from tools.judge.hand_in import (
    address,
    guard,
    known_problems,
    run_command,
    source_code,
)
from tools.judge.results import VERDICTS, ChallengeResult, Verdict, ungraded_result
from tools.judge.vhost.sandbox import QUEUE, DisposableBroker

RESULTS_FOLDER = ROOT / ".state"  # has each challenge's latest page, and the record of the tables
DEFAULT_CHALLENGES = (1, 2, 4, 5)  # those for a consumer that does not call the service
BY_CHALLENGES = f"El juez lo califica con los retos, en los que un consumidor lee de {QUEUE}."
TRY_COURSE = "Si es un consumidor del proyecto del curso, repite el comando con --course."
NO_OWN_ROW = {
    "shared": "No se califica: el motivo va en la fila de su carpeta.",
    "none": "Es un módulo de otro programa, y no tiene fila.",
}


def run(arguments: Namespace) -> int:
    if arguments.checklist:
        return grade_checklist.run(arguments, RESULTS_FOLDER)
    if arguments.reports:
        wrong_usage("--reports va con --checklist")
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
        wrong_usage("un consumidor del curso va por etapas: quita --course o --challenge")
    if course and command:
        wrong_usage("--course va con un archivo: con un comando, usa build --course --program")
    guard.list_teachers_urls()  # A wrong setting ends the command here, and not in each row.
    seed = random.randrange(10_000) if seed is None else seed
    if file and file.is_dir():
        if command is not None:
            console.print_error(
                "Aviso: con una carpeta, --command no se usa. Se califica cada programa de ella."
            )
        return _grade_folder(file, challenges, seed, yes, csv_file, course)
    if csv_file:
        wrong_usage("--csv va con una carpeta de programas")
    return _grade_program(
        file, _resolve_program_command(file, command), challenges, seed, yes, course
    )


def _resolve_program_command(file: Path | None, command: str | None) -> list[str] | str:
    if (file is None) == (command is None):
        wrong_usage('di qué programa: un archivo o --command "node consumer.js"')
    if file and not file.is_file():
        wrong_usage(f"no existe el archivo {file}")
    try:
        if file:
            return batch.build_command(file)
        return run_command.split_command(command or "", "--command")
    except ValueError as error:
        wrong_usage(str(error))


def _grade_program(
    file: Path | None,
    command: list[str] | str,
    challenges: list[int] | None,
    seed: int,
    yes: bool,
    course: bool | None,
) -> int:
    """Grade one program in each of the challenges, all on one broker."""
    named = jobs.parse_challenge_number(file.name) if file else None
    is_guessed = bool(file) and course is None and not (challenges or named)
    is_of_course = file and (course or (is_guessed and source_code.is_course_consumer(file)))
    numbers = challenges or ([named] if named else DEFAULT_CHALLENGES)
    if file and not is_of_course and source_code.is_for_build_command(file):
        problem = f"este consumidor va por etapas: python kit.py build {file}"
    else:
        problem = _explain_why_not_run(file, command, yes)
    results = []
    # The stages need the same broker as challenge 1, which does not kill it.
    with brokers.open_broker(yes, () if problem else [1] if is_of_course else numbers) as broker:
        if file and is_guessed and not problem and source_code.is_workshop_consumer(file):
            is_of_course = not batch.reads_queue_of_challenges(broker, file)
        if file and is_of_course:
            return _grade_by_stages(broker, file, problem, seed)
        if not problem:
            console.print_line(f"{BY_CHALLENGES} {TRY_COURSE}" if is_guessed else BY_CHALLENGES)
        _check_broker_version(broker)
        for number in numbers:
            _print_title(f"Reto {number}: {CHALLENGES[number].title} · semilla {seed}")
            page_file = RESULTS_FOLDER / f"reto{number}.html"
            if problem:
                result = ungraded_result(number, seed, problem)
            elif file:
                result = batch.run_job(broker, GradingJob(file, number, ""), seed, page_file)
            else:
                result = grade(broker, command, number, seed, page_file=page_file)
            if console.is_json_mode():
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
                if console.is_json_mode():
                    reason = f"no se juzgó, porque el programa no tomó nada de {QUEUE}"
                    for other in numbers[1:]:
                        console.print_json(ungraded_result(other, seed, reason).as_json())
                break
    if len(numbers) > 1:  # The last challenge may be the only one that went well.
        _print_summary(results)
    return _exit_code_for_verdicts({result.verdict for result in results})


def _explain_why_not_run(file: Path | None, command: list[str] | str, yes: bool) -> str:
    """Return why one program is not run, or "". Ask before one that the judge cannot guard."""
    last_word = Path(command[-1]) if isinstance(command, list) else None
    problem = known_problems.explain_why_cannot_run(last_word) if last_word else ""
    if problem or guard.is_guarded(command, file):
        return problem
    if last_word and (problem := address.explain_hard_coded_address(last_word)):
        return problem
    if yes or not (broker := guard.find_running_broker()):
        return ""
    question = (
        f"Tienes un broker en marcha en {broker}, y el juez no puede impedir que este programa lo"
        " use. Si lleva escrita esa dirección, puede vaciar tus colas. ¿Ejecutarlo?"
    )
    if questions.confirm(question):
        return ""
    return f"{guard.explain_unguarded(broker)}; si solo usa RABBITMQ_URL, basta con añadir --yes"


def _grade_by_stages(broker: DisposableBroker | str, file: Path, problem: str, seed: int) -> int:
    """Grade a course consumer by the stages of `build`, since no challenge suits it."""
    consumes = bool(source_code.CONSUMES.search(source_code.read_source(file)))
    job = GradingJob(file, 0, problem, course=True, calls_consume=consumes)
    console.print_line(f"{JUDGED_AS_COURSE_NOTICE} Con --no-course, lo califica con los retos.")
    result = batch.run_job(broker, job, seed)
    if console.is_json_mode():
        console.print_json(result.as_json())
    print_message_body(result.evidence.body)
    _print_warnings(result)
    label, colour = VERDICTS[result.verdict]
    console.print_line(f"\nPara ver cada etapa: python kit.py build {file} --course")
    console.print_line(f"{label}: {rows.summarize_result(result)}.", colour)
    return _exit_code_for_verdicts({result.verdict})


def _exit_code_for_verdicts(verdicts: set[Verdict]) -> int:
    if "invalid" in verdicts:
        return EXIT_CHECK_FAILED
    return EXIT_OK if verdicts == {"valid"} else EXIT_PARTLY


def _grade_folder(
    folder: Path,
    challenges: list[int] | None,
    seed: int,
    yes: bool,
    csv_file: Path | None,
    course: bool | None,
) -> int:
    """Grade every program in a folder. Print each row, and write it to the CSV file."""
    folder = Path(os.path.abspath(folder))
    found = jobs.find_jobs(folder, challenges, course)
    if not found:
        wrong_usage(f"en la carpeta {folder} no hay ningún programa")
    table = ResultsCsvWriter(csv_file, RESULTS_FOLDER)
    counts: Counter[str] = Counter()

    def announce(job: GradingJob) -> None:
        _print_title(f"{next(positions)} de {total}: {console.clean(job.file.relative_to(folder))}")
        _print_judging_mode(job)

    def report(path: Path, result: ChallengeResult, is_shared: bool) -> None:
        if is_shared:
            _print_title(f"Sin nota: {console.clean(path.relative_to(folder))}")
        counts[VERDICTS[result.verdict][0]] += 1
        _report_row(str(path.relative_to(folder)), result, table)

    total = sum(map(rows.is_announced, found))
    positions = count(1)
    chooser = rows.RowChooser(found)
    # The stages need the same broker as challenge 1, which does not kill it.
    numbers = {job.number or 1 for job in found if not job.skip_reason}
    with brokers.open_broker(yes, numbers) as broker, ExitStack() as stack:
        if any(job.number for job in found):  # the stages need no quorum queue
            _check_broker_version(broker)
        stack.enter_context(table)
        for _, group in groupby(found, key=lambda job: job.shared_row):
            _grade_group(broker, [*group], seed, chooser, announce, report)
    summary = ", ".join(f"{label}: {times}" for label, times in sorted(counts.items())) + "."
    if csv_file:
        summary += f" La tabla está en {csv_file}."
    console.print_line(f"\n{summary}")
    return EXIT_OK


def _grade_group(
    broker: DisposableBroker | str,
    group: list[GradingJob],
    seed: int,
    chooser: rows.RowChooser,
    announce: Callable[[GradingJob], None],
    report: Callable[[Path, ChallengeResult, bool], None],
) -> None:
    """Grade the jobs that may share a row, and report that row last, also after Ctrl-C."""
    rest = []
    files = []  # all but the modules
    try:
        # What is only named comes first, but a file comes after those that import it.
        for job in sorted(group, key=lambda job: (len(job.importers), rows.is_announced(job))):
            if is_announced := rows.is_announced(job):
                announce(job)
            result = _run_job_of_folder(broker, job, seed)
            place = chooser.choose(job, result)
            if place == "own":
                report(job.file, result, False)
            elif is_announced:
                console.print_line(f"  {NO_OWN_ROW[place]}")
            if place != "none":
                files.append(job.file)
            if place == "shared":
                rest.append((job.file, result))
    finally:
        if rest and (folder := group[0].shared_row):
            report(*rows.merge_rows(folder, rest, files), True)


def _run_job_of_folder(
    broker: DisposableBroker | str, job: GradingJob, seed: int
) -> ChallengeResult:
    """Nobody is asked, and --yes is no consent: the teacher has not read these programs."""
    is_unguarded = not job.skip_reason and job.file.name.lower().endswith(".java")
    if is_unguarded and (running := guard.find_running_broker()):
        job = job._replace(skip_reason=guard.explain_unguarded(running))
    return batch.run_job(broker, job, seed)


def _report_row(name: str, result: ChallengeResult, table: ResultsCsvWriter) -> None:
    label, colour = VERDICTS[result.verdict]
    sentence = rows.summarize_result(result)
    table.write_result(name, result, sentence)
    if console.is_json_mode():
        console.print_json({"file": name} | result.as_json())
    line = f"Reto {result.challenge}: {label}" if result.challenge else label
    console.print_line(f"  {line}: {console.clean(sentence)}" if sentence else f"  {line}", colour)
    _print_warnings(result)


def _print_judging_mode(job: GradingJob) -> None:
    """Print how a program of a folder is judged.

    Print nothing for a challenge, because the line of its verdict names it.
    """
    if job.course:
        console.print_line("  Por etapas, como un consumidor del curso; --no-course lo evita.")
    elif job.skip_reason == jobs.NO_CHALLENGE_REASON:
        console.print_line(f"  {TRY_COURSE}")
    elif not (job.number or job.skip_reason):
        console.print_line("  Por etapas, según lo que escribe en EFFECTS_FILE.")


def _print_warnings(result: ChallengeResult) -> None:
    for warning in result.warnings:
        console.print_line(f"  Aviso: {console.clean(warning)}.", "warn")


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
    _print_warnings(result)
    if result.hint:
        console.print_line("\n" + textwrap.fill(f"Pista: {result.hint}", WIDTH))
    label, colour = VERDICTS[result.verdict]
    line = f"\nVeredicto del reto {result.challenge}: {label}"
    console.print_line(f"{line}: {result.reason}." if result.reason else line, colour)


def _print_summary(results: list[ChallengeResult]) -> None:
    console.print_line("\nResumen:")
    for result in results:
        label, colour = VERDICTS[result.verdict]
        sentence = rows.summarize_result(result)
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
