"""The command: write a skeleton, check the stages, and remember how far each program has come."""

import json
from argparse import Namespace
from contextlib import suppress
from pathlib import Path
from typing import Any

from pika.exceptions import AMQPError

from terminal import cli, config, console
from terminal.config import ROOT
from terminal.problems import describe
from tools.brokers.discovery import NoBroker
from tools.commands import grade
from tools.judge import brokers, submission
from tools.judge.hints import REASONS
from tools.judge.stage_grading import judge
from tools.judge.stages import STAGES
from tools.system.files import write_private

SKELETONS = ROOT / "tools" / "templates" / "skeletons"


def run(arguments: Namespace) -> int:
    return main(arguments.file, arguments.program, arguments.hint, arguments.yes)


def main(file: Path | None, program: str | None, hints: int, yes: bool) -> int:
    command = _command(file, program)
    state_dir = config.load().state_dir
    with brokers.opened(yes, [1]) as broker:  # as for a challenge that kills no broker
        if isinstance(broker, str):
            console.print_line("Ninguna etapa necesita un broker propio: ahí valen las ocho.")
        try:
            result = judge(
                broker, command, None if program else file, _passed, state_dir / "etapa.html"
            )
        except (AMQPError, OSError) as error:
            raise NoBroker(
                f"El juez no pudo seguir ({describe(error)}): repite la orden."
            ) from None
    name = str(file.resolve()) if file else f"{Path.cwd()}: {program}"
    best, hints = _remember(state_dir / "etapas.json", name, result, hints)
    if "stage" in result:
        reason = REASONS[result["why"]]
        is_node = file.suffix in submission.NODE if file else "node" in str(program)
        write = reason.in_node if is_node and reason.in_node else reason.write
        result |= {"passed_before": best >= result["stage"], "hints": [reason.look, write][:hints]}
    (console.print_json if console.json_mode else _show)(result)
    return cli.EXIT_CHECK_FAILED if "stage" in result else cli.EXIT_OK


def _command(file: Path | None, program: str | None) -> list[str] | str:
    if file and file.is_dir():
        cli.wrong_usage(f"{file} es una carpeta: di un archivo, o usa grade para todos los suyos")
    if file and (not file.exists() or not file.stat().st_size):
        _write_skeleton(file)
    if program:
        return grade.split(program, "--program")
    if not file:
        cli.wrong_usage("di qué archivo, como mi_consumidor.py")
    try:
        return submission.command_for(file)
    except ValueError as why:
        cli.wrong_usage(str(why))


def _write_skeleton(file: Path) -> None:
    skeleton = SKELETONS / f"consumer{file.suffix.lower()}.txt"
    if not skeleton.exists():
        cli.wrong_usage(
            f"solo hay esqueleto para .py y .js: escribe tú {file.name}, como dice"
            " docs/construir.md"
        )
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(skeleton.read_bytes())
    except OSError as error:
        raise config.ConfigError(f"No se puede escribir {file}: {console.reason(error)}.") from None
    console.print_line(
        f"{file} es nuevo: ábrelo, escribe lo que falta y repite esta orden. Las"
        " etapas están en docs/construir.md."
    )


def _remember(file: Path, name: str, result: dict[str, Any], hints: int) -> tuple[int, int]:
    """Return the most stages that it has passed, and how many hints to show: one more each time
    that they are asked for at the same failure."""
    kept: dict[str, Any] = {}
    best, failure, shown = result["passed"], [result.get("stage"), result.get("why")], hints
    with suppress(OSError, ValueError, LookupError, TypeError):  # nothing yet, or damaged
        kept = dict(json.loads(file.read_bytes()))
        best = max(best, kept[name]["best"])
        if kept[name]["failure"] == failure:
            shown += kept[name]["hints"]
    kept[name] = {"best": best, "failure": failure, "hints": shown}
    try:
        write_private(file, json.dumps(kept))
    except config.KitError as error:  # the verdict holds all the same
        console.print_error(str(error))
    return best, shown if hints else 0


def _passed(number: int) -> None:
    console.print_line(f"✔ {number}. {STAGES[number - 1][0]}", "ok")


def _show(result: dict[str, Any]) -> None:
    if "stage" not in result:
        return console.print_line(
            "\nLas ocho etapas. El mismo servicio, sobre common/: al final de docs/construir.md.",
            "ok",
        )
    number = result["stage"]
    console.print_line(f"✘ {number}. {STAGES[number - 1][0]}", "error")
    console.print_line(f"\nNo pasa: {result['reason']}.")
    if result["passed_before"]:
        console.print_line(f"La etapa {number} ya la pasabas: la ha roto un cambio.", "warn")
    grade.show_story(result.get("event", ""), result)
    console.print_line("")
    for title, hint in zip(("Dónde mirar", "Qué escribir"), result["hints"]):
        for line in f"{title}: {hint}".splitlines():
            console.print_line(line)
    more = [" Con --hint, una pista.", " Otra vez con --hint, qué escribir.", ""]
    console.print_line(f"Etapas: {result['passed']} de {result['of']}.{more[len(result['hints'])]}")
