"""`kit.py smoke`: test a broker in seconds, without touching anything of other people's."""

from argparse import Namespace
from dataclasses import asdict, replace

from terminal import config, console
from admin.queues.findings import FAILED, NOT_CHECKED, OK, WARNING, print_finding
from terminal.exit_codes import (
    EXIT_BAD_CONFIG,
    EXIT_CHECK_FAILED,
    EXIT_NO_BROKER,
    EXIT_OK,
    EXIT_PARTLY,
)
from tools.smoke.checks import SmokeTest, StepResult


def run(arguments: Namespace) -> int:
    settings = config.load(vars(arguments))
    steps: list[StepResult] = []
    for step in SmokeTest(settings, arguments.prefix, arguments.timeout):
        print_step(step, advised={earlier.finding.advice for earlier in steps})
        steps.append(step)
    code, sentence = exit_code_and_summary(steps)
    console.print_line(sentence, "ok" if code == EXIT_OK else "error")
    return code


def print_step(step: StepResult, advised: set[str]) -> None:
    """A person reads each advice once. A line of JSON may be read alone, so it keeps its own."""
    finding = replace(step.finding, advice="") if step.finding.advice in advised else step.finding
    if console.is_json_mode():
        fields = {"step": step.name, "ms": step.ms, **asdict(step.finding)}
        if step.greeting:
            fields |= {"product": step.greeting.product, "version": step.greeting.version}
        console.print_json(fields)
    elif step.ms is None:
        print_finding(finding, step.title)
    else:
        print_finding(finding, f"{step.title} ({step.ms} ms)")


def exit_code_and_summary(steps: list[StepResult]) -> tuple[int, str]:
    findings = [step.finding for step in steps]
    statuses = [finding.status for finding in findings]
    codes = {finding.code for finding in findings}
    if not any(step.name == "connect" and step.finding.status == OK for step in steps):
        if "login" in codes:
            return EXIT_BAD_CONFIG, "El broker no deja entrar: no se ha probado nada."
        if "limit" in codes:
            return (
                EXIT_CHECK_FAILED,
                "El broker no admite otra conexión: no se ha probado nada.",
            )
        return EXIT_NO_BROKER, "No responde ningún broker: no se ha probado nada."
    if FAILED in statuses:
        return EXIT_CHECK_FAILED, f"Hay fallos: {statuses.count(FAILED)} (líneas con ✘)."
    if "own_names" in codes:
        return EXIT_PARTLY, "El broker deja entrar, pero no se ha podido probar si funciona."
    sentence = "El mensaje de prueba hizo todo el recorrido."
    if WARNING in statuses:
        sentence += f" Avisos: {statuses.count(WARNING)} (líneas con !)."
    if NOT_CHECKED in statuses:
        sentence += f" Sin comprobar: {statuses.count(NOT_CHECKED)} (líneas con ?)."
    return EXIT_OK, sentence
