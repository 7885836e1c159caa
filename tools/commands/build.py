"""`kit.py build`: check a student's consumer, stage by stage (docs/estudiantes/construir.md)."""

import math
from argparse import Namespace
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from pika.exceptions import AMQPError

from terminal import config, console
from terminal.exit_codes import EXIT_CHECK_FAILED, EXIT_OK, EXIT_PARTLY
from terminal.sentences.causes import describe
from terminal.usage import wrong_usage
from tools.brokers.kinds.base import NoBroker
from tools.judge import brokers
from tools.judge.display import JUDGED_AS_COURSE_NOTICE, print_evidence
from tools.judge.hand_in import run_command, source_code
from tools.judge.hand_in.modules import NODEJS_SUFFIXES
from tools.judge.results import BuildResult, StageFailure, StageResult
from tools.judge.stages import catalog, progress
from tools.judge.stages.grading import StageJudge, is_judged_as_course_consumer
from tools.judge.stages.skeleton import write_skeleton
from tools.system.wait import wait_until

ALL_PASSED = (
    "Tu programa pasa las ocho etapas.\n"
    "El mismo servicio, escrito con common/, está al final de docs/estudiantes/construir.md."
)
PARTLY_CHECKED = (
    "Tu programa pasa las {passed} etapas que el juez pudo comprobar por sus mensajes.\n"
    "Lo que necesitan las demás está en docs/estudiantes/construir.md."
)
UNCHANGED = "El programa no ha cambiado: este es su último resultado. Sin --hint, se comprueba."
BY_EFFECTS = "El juez le envía eventos con el formato del kit, y busca su efecto en EFFECTS_FILE."
TRY_COURSE = (
    "Si es un consumidor del proyecto del curso, que no escribe en EFFECTS_FILE, repite el comando"
    " con --course."
)
WATCHING = "Guarda el archivo para comprobarlo otra vez; Ctrl-C termina."
HINT_TITLES = "Dónde mirar", "Qué escribir"
# By the number of hints that are already shown
NEXT_HINT = " Con --hint, una pista.", " Otra vez con --hint, qué escribir.", ""
QUICK_IDLE_S = 2  # how long the first answer after a save waits for an idle program
SAVE_POLL_S = 0.2


class ProgramChanged(Exception):
    """The program was changed while it was being checked."""


@dataclass(frozen=True)
class StudentProgram:
    """The student's program to check, with the options that say how it is judged."""

    file: Path | None
    program: str | None
    state_dir: Path
    course: bool | None  # None if the user has not chosen

    @property
    def is_course_consumer(self) -> bool:
        return is_judged_as_course_consumer(None if self.program else self.file, self.course)

    @property
    def progress_key(self) -> str:
        """The program's key in the stored progress. Each judging mode has a separate key."""
        name = str(self.file.resolve()) if self.file else f"{Path.cwd()}: {self.program}"
        return name if self.course is None else f"{name} course={self.course}"

    @property
    def progress_file(self) -> Path:
        return self.state_dir / "etapas.json"

    @property
    def is_nodejs(self) -> bool:
        return self.file.suffix in NODEJS_SUFFIXES if self.file else "node" in str(self.program)

    def format_stage_title(self, stage: int) -> str:
        return f"{stage}. {catalog.stage_of(stage, self.is_course_consumer).title}"

    def hints_for_failure(self, failure: StageFailure) -> list[str]:
        in_skeleton = bool(self.file and source_code.defines_skeleton_functions(self.file))
        return catalog.format_hints(
            failure.why, failure.stage, self.is_nodejs, in_skeleton, self.is_course_consumer
        )

    def may_need_course_flag(self, failure: StageFailure) -> bool:
        """Return whether a correct course consumer would fail like this without --course."""
        if self.is_course_consumer:
            return False
        if self.file and source_code.is_for_build_command(self.file):
            return (failure.stage, failure.why) == (catalog.FIRST_EVENT_NUMBER, "no effect")
        return failure.stage == catalog.FIRST_EVENT_NUMBER or failure.why == "not its own"

    def fingerprint(self) -> str:
        """Return a text that changes with the program, or "" if its files are unknown."""
        return f"{source_code.fingerprint(self.file)} {self.program}" if self.file else ""


def run(arguments: Namespace) -> int:
    return main(
        arguments.file,
        arguments.program,
        arguments.hint,
        arguments.yes,
        arguments.watch,
        arguments.course,
    )


def main(
    file: Path | None,
    program: str | None,
    new_hints: int,
    yes: bool,
    watch: bool = False,
    course: bool | None = None,
) -> int:
    if watch and not file:
        wrong_usage("di qué archivo vigila --watch, como mi_consumidor.py")
    if file:
        _write_skeleton_if_empty(file)
    command = _resolve_program_command(file, program)
    build = StudentProgram(file, program, config.load().state_dir, course)
    fingerprint = build.fingerprint()
    stored = progress.load_cached_failure(build.progress_file, build.progress_key, fingerprint)
    if stored and new_hints and not watch:
        _print_judging_mode(build)
        console.print_line(UNCHANGED)
        return _store_and_print_result(build, stored, new_hints, fingerprint)
    with _open_judge_broker(yes) as url:
        page_file = build.state_dir / "etapa.html"
        judge = StageJudge(url, command, None if program else file, page_file, course=course)
        if watch:
            _check_on_each_save(build, judge, new_hints)
        _print_judging_mode(build)
        result = judge.check_all_stages(partial(_print_stage_result, build))
    return _store_and_print_result(build, result, new_hints, fingerprint)


def _write_skeleton_if_empty(file: Path) -> None:
    if file.is_dir():
        wrong_usage(f"{file} es una carpeta: di un archivo, o usa grade para todos los suyos")
    if not file.exists() or not file.stat().st_size:
        write_skeleton(file)
        console.print_line(
            f"{file} es nuevo: ábrelo, escribe lo que falta y repite este comando. Las"
            " etapas están en docs/estudiantes/construir.md."
        )


def _resolve_program_command(file: Path | None, program: str | None) -> list[str] | str:
    try:
        if program:
            return run_command.split_command(program, "--program")
        if file:
            return run_command.build_run_command(file)
    except ValueError as error:
        wrong_usage(str(error))
    wrong_usage("di qué archivo, como mi_consumidor.py")


@contextmanager
def _open_judge_broker(yes: bool) -> Iterator[str]:
    """Yield the URL of the judge's broker. Raises NoBroker if it fails meanwhile."""
    # The stages need the same broker as challenge 1, which does not kill it.
    with brokers.open_broker(yes, [1]) as broker:
        if isinstance(broker, str):
            console.print_line("Ninguna etapa necesita un broker propio: ahí valen las ocho.")
        try:
            yield broker if isinstance(broker, str) else broker.url
        except (AMQPError, OSError) as error:
            raise NoBroker(
                f"El juez no pudo seguir ({describe(error)}): repite el comando."
            ) from None


def _check_on_each_save(build: StudentProgram, judge: StageJudge, hints: int) -> None:
    """Check the program after each save, until Ctrl-C."""
    failing = 0
    while True:
        fingerprint = build.fingerprint()

        def raise_if_program_changed() -> None:
            if build.fingerprint() != fingerprint:
                raise ProgramChanged

        with suppress(ProgramChanged):
            watched = replace(judge, on_poll=raise_if_program_changed)
            if failing:
                _recheck_failed_stage(watched, failing)
            _print_judging_mode(build)
            result = watched.check_all_stages(partial(_print_stage_result, build))
            failing = result.failure.stage if result.failure else 0
            _store_and_print_result(build, result, hints, fingerprint)
            console.print_line(f"\n{WATCHING}")
            wait_until(lambda: build.fingerprint() != fingerprint, math.inf, SAVE_POLL_S)
        console.print_line(f"\n{console.clock()} {build.file} ha cambiado.")


def _recheck_failed_stage(judge: StageJudge, stage: int) -> None:
    """Check the stage that was failing, and quickly if nothing in it has to wait for a delay."""
    is_slow = catalog.stage_of(stage).waits_for_retries
    result = judge.check_stage(stage, math.inf if is_slow else QUICK_IDLE_S)
    if result.failure:
        console.print_line(
            f"De momento, la etapa {stage} no pasa: {result.failure.reason}.", "warn"
        )
    elif not (result.undecided or result.unchecked):
        console.print_line(f"La etapa {stage} ya pasa.", "ok")
    console.print_line("Ahora, todas por orden:")


def _store_and_print_result(
    build: StudentProgram, result: BuildResult, new_hints: int, fingerprint: str
) -> int:
    """Store and print a result, and return the exit code.

    The verdict comes last, because the evidence and a hint may be longer than the screen.
    """
    fields = result.as_json() | {"course": build.is_course_consumer}
    code = EXIT_OK
    if result.undecided:
        code = EXIT_PARTLY
        _print_warnings(result)
        console.print_line(f"\nSin resultado: {result.undecided_reason}.", "warn")
    else:
        stored = progress.save_result(
            build.progress_file, build.progress_key, result, new_hints, fingerprint
        )
        if failure := result.failure:
            code = EXIT_CHECK_FAILED
            passed_before = stored.best >= failure.stage
            hints = build.hints_for_failure(failure)[: stored.hints] if new_hints else []
            fields |= {"passed_before": passed_before, "hints": hints}
            if not console.is_json_mode():
                _print_evidence_and_hints(build, failure, hints)
                _print_warnings(result)
                _print_failure(build, failure, passed_before)
                console.print_line(
                    f"Etapas: {result.passed} de {result.total}.{NEXT_HINT[len(hints)]}"
                )
        elif result.unchecked:
            code = EXIT_PARTLY
            _print_warnings(result)
            console.print_line(f"\n{PARTLY_CHECKED.format(passed=result.passed)}", "warn")
        elif not console.is_json_mode():
            _print_warnings(result)
            console.print_line(f"\n{ALL_PASSED}", "ok")
    if console.is_json_mode():
        console.print_json(fields)
    return code


def _print_judging_mode(build: StudentProgram) -> None:
    if build.is_course_consumer:
        console.print_line(
            f"{JUDGED_AS_COURSE_NOTICE} Con --no-course, busca los efectos en EFFECTS_FILE."
        )
    else:
        console.print_line(f"{BY_EFFECTS} Con --course, lo trata como un consumidor del curso.")


def _print_stage_result(build: StudentProgram, number: int, result: StageResult) -> None:
    if result.unchecked:
        console.print_line(
            f"· {build.format_stage_title(number)}\n     Sin comprobar: {result.unchecked}."
        )
    elif not (result.failure or result.undecided):
        console.print_line(f"✔ {build.format_stage_title(number)}", "ok")


def _print_evidence_and_hints(
    build: StudentProgram, failure: StageFailure, hints: list[str]
) -> None:
    console.print_line(f"✘ {build.format_stage_title(failure.stage)}", "error")
    if failure.evidence:
        print_evidence(failure.evidence)
    if hints:
        console.print_line("")
    for title, hint in zip(HINT_TITLES, hints):
        for line in f"{title}: {hint}".splitlines():
            console.print_line(line)


def _print_warnings(result: BuildResult) -> None:
    if result.warnings and not console.is_json_mode():
        console.print_line("")
        for warning in result.warnings:
            console.print_line(f"Aviso: {console.clean(warning)}.", "warn")


def _print_failure(build: StudentProgram, failure: StageFailure, passed_before: bool) -> None:
    console.print_line(f"\nNo pasa la etapa {failure.stage}: {failure.reason}.", "error")
    if build.may_need_course_flag(failure):
        console.print_line(TRY_COURSE, "warn")
    if passed_before:
        console.print_line(f"La etapa {failure.stage} ya la pasabas: la ha roto un cambio.", "warn")
