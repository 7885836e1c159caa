"""`kit.py build`: check a student's own consumer, stage by stage (docs/construir.md)."""

from argparse import Namespace
from pathlib import Path

from pika.exceptions import AMQPError

from terminal import cli, config, console
from terminal.problems import describe
from tools.brokers.base import NoBroker
from tools.judge import brokers, progress, submission
from tools.judge.display import print_evidence
from tools.judge.hints import REASONS
from tools.judge.results import BuildResult, StageFailure
from tools.judge.skeleton import write_skeleton
from tools.judge.stage_grading import check_stages
from tools.judge.stages import STAGES

ALL_PASSED = "Las ocho etapas. El mismo servicio, sobre common/: al final de docs/construir.md."
HINT_TITLES = "Dónde mirar", "Qué escribir"
# By the number of hints that are already shown
NEXT_HINT = " Con --hint, una pista.", " Otra vez con --hint, qué escribir.", ""


def run(arguments: Namespace) -> int:
    return main(arguments.file, arguments.program, arguments.hint, arguments.yes)


def main(file: Path | None, program: str | None, new_hints: int, yes: bool) -> int:
    if file:
        _create_if_empty(file)
    command = _parse_command(file, program)
    state_dir = config.load().state_dir
    result = _check(command, None if program else file, state_dir / "etapa.html", yes)
    name = str(file.resolve()) if file else f"{Path.cwd()}: {program}"
    stored = progress.update(state_dir / "etapas.json", name, result, new_hints)
    failure = result.failure
    if not failure:
        if console.json_mode:
            console.print_json(result.as_json())
        else:
            console.print_line(f"\n{ALL_PASSED}", "ok")
        return cli.EXIT_OK
    is_node = file.suffix in submission.NODE if file else "node" in str(program)
    hints = REASONS[failure.why].hints(is_node)[: stored.hints] if new_hints else []
    passed_before = stored.best >= failure.stage
    if console.json_mode:
        console.print_json(result.as_json() | {"passed_before": passed_before, "hints": hints})
    else:
        _print_failure(failure, passed_before, hints)
        console.print_line(f"Etapas: {result.passed} de {result.total}.{NEXT_HINT[len(hints)]}")
    return cli.EXIT_CHECK_FAILED


def _create_if_empty(file: Path) -> None:
    if file.is_dir():
        cli.wrong_usage(f"{file} es una carpeta: di un archivo, o usa grade para todos los suyos")
    if not file.exists() or not file.stat().st_size:
        write_skeleton(file)
        console.print_line(
            f"{file} es nuevo: ábrelo, escribe lo que falta y repite esta orden. Las"
            " etapas están en docs/construir.md."
        )


def _parse_command(file: Path | None, program: str | None) -> list[str] | str:
    try:
        if program:
            return submission.split_command(program, "--program")
        if file:
            return submission.command_for(file)
    except ValueError as error:
        cli.wrong_usage(str(error))
    cli.wrong_usage("di qué archivo, como mi_consumidor.py")


def _check(command: list[str] | str, file: Path | None, page_file: Path, yes: bool) -> BuildResult:
    # The stages need the same broker as challenge 1, which does not kill it.
    with brokers.opened(yes, [1]) as broker:
        if isinstance(broker, str):
            console.print_line("Ninguna etapa necesita un broker propio: ahí valen las ocho.")
        try:
            return check_stages(broker, command, file, _print_passed, page_file)
        except (AMQPError, OSError) as error:
            raise NoBroker(
                f"El juez no pudo seguir ({describe(error)}): repite la orden."
            ) from None


def _print_passed(number: int) -> None:
    console.print_line(f"✔ {number}. {STAGES[number - 1].title}", "ok")


def _print_failure(failure: StageFailure, passed_before: bool, hints: list[str]) -> None:
    console.print_line(f"✘ {failure.stage}. {STAGES[failure.stage - 1].title}", "error")
    console.print_line(f"\nNo pasa: {failure.reason}.")
    if passed_before:
        console.print_line(f"La etapa {failure.stage} ya la pasabas: la ha roto un cambio.", "warn")
    if failure.evidence:
        print_evidence(failure.evidence)
    console.print_line("")
    for title, hint in zip(HINT_TITLES, hints):
        for line in f"{title}: {hint}".splitlines():
            console.print_line(line)
