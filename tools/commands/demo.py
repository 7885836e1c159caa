"""`kit.py demo`: the class in five acts, played by the real scripts, every step checked."""

import json
import sys
import tempfile
from argparse import Namespace
from pathlib import Path

from terminal import config, console, questions
from admin.queues import status
from common.connection import connect
from terminal.broker.greeting import read_greeting
from terminal.config import ScriptSettings
from terminal.exit_codes import EXIT_CHECK_FAILED, EXIT_OK
from tools.brokers import discovery
from tools.brokers.demo_queues import EMAIL
from tools.commands.demo_runner import DemoRunner, DemoScript

DELAYS = "1,2,4"
TRIES = 4  # the first attempt and one after each delay
CONSUMERS = ("email_consumer_simple", "loyalty_consumer_simple", "analytics_consumer")
OUTCOME = " · intento "  # in the line that a consumer prints for each event
NOTHING = "(?!)"  # matches no line


def run(arguments: Namespace) -> int:
    return main(arguments.yes, arguments.full)


def main(yes: bool, full: bool) -> int:
    """Play the acts; at a terminal Enter leads from one to the next, with `yes` nothing does."""
    pauses = not yes and questions.at_terminal() and sys.stdout.isatty()
    config.load().require("event_format", "management_url")  # The scripts of its acts read these.
    discovery.stop_it_on_signals()
    with (
        discovery.find_or_start(yes, DELAYS) as url,
        tempfile.TemporaryDirectory(prefix="kit-demo-", ignore_cleanup_errors=True) as folder,
    ):
        settings = config.load({"RABBITMQ_URL": url})
        queue_type = choose_queue_type(settings)
        with DemoRunner(url, Path(folder), DELAYS, queue_type, full, pauses) as runner:
            run_all(runner, settings)
        if runner.has_failed:
            with connect(settings):  # raises if the reason is that the broker has gone
                pass
    console.print_line("")
    if runner.has_failed:
        console.print_line(
            "La demo espera los scripts y la topología originales. Si has editado alguno, o"
            f" {config.TOPOLOGY_FILE}, ejecútala en una copia nueva del kit."
        )
        console.print_line(
            "La demo no salió como se esperaba. Se ha parado en la línea con ✘.", "error"
        )
        return EXIT_CHECK_FAILED
    console.print_line("Todo salió como se esperaba. No queda nada en marcha.", "ok")
    return EXIT_OK


def choose_queue_type(settings: ScriptSettings) -> str:
    greeting = read_greeting(settings.urls[0], settings.ca_file)
    if not greeting.is_too_old_for_quorum:
        return "quorum"
    way_out = "la demo usa colas clásicas; para los scripts, pon QUEUE_TYPE=classic en .env"
    console.print_line(greeting.explain_too_old(way_out), "warn")
    return "classic"


def run_all(runner: DemoRunner, settings: ScriptSettings) -> None:
    consumers = one_event(runner, settings)
    retries(runner, settings)
    dead_letter(runner, settings)
    repair(runner, settings)
    consumers += [permanent(runner, settings)]
    for consumer in consumers:
        runner.stop_script(consumer)


def one_event(runner: DemoRunner, settings: ScriptSettings) -> list[DemoScript]:
    runner.begin_act(
        "Un evento, dos consumidores",
        "el id. Los dos reciben el mismo evento, cada uno en su cola.",
    )
    email = start_consumer(runner, settings, 0, OUTCOME)
    # Only what it does for this event: those of the next acts are about the consumer email.
    loyalty = start_consumer(runner, settings, 1, "para Ana ·")
    runner.run_script(
        "events_publisher_levels",
        "--level",
        "1",
        "--nombre",
        "Ana",
        "--email",
        EMAIL,
        words=" · id ",
    )
    runner.check_eventually_equal(
        "email lo recibió",
        True,
        lambda: f"correo enviado a {EMAIL}" in email.output_text(),
        shown=False,
    )
    runner.check_eventually_equal(
        "loyalty lo recibió",
        True,
        lambda: "lealtad activada para Ana" in loyalty.output_text(),
        shown=False,
    )
    runner.check_equal(
        "un evento publicado, dos trabajos hechos: 1 correo y 1 cuenta con puntos",
        (1, 1),
        effects(runner)[:2],
    )
    return [email, loyalty]


def retries(runner: DemoRunner, settings: ScriptSettings) -> None:
    runner.begin_act(
        "Un consumidor falla y lo vuelve a intentar",
        "el retardo crece, 1, 2 y 4 s. Por defecto son 5, 30 y 120 s.",
    )
    runner.run_script(
        "simulate_fail_publisher",
        "--consumer",
        "email",
        "--mode",
        "flaky",
        "--times",
        str(TRIES),
        words=" · id ",
    )
    runner.check_eventually_equal(
        "email falló cuatro veces; el evento espera en dead_letter_queue",
        1,
        lambda: depth(settings, "dead_letter_queue"),
    )
    runner.check_equal(
        "loyalty ya lo procesó: el fallo de email no le afecta", (1, 2), effects(runner)[:2]
    )


def dead_letter(runner: DemoRunner, settings: ScriptSettings) -> None:
    runner.begin_act(
        "El mensaje fallido, con su historial",
        "quién falló, por qué, y cuánto esperó entre un intento y otro.",
    )
    view = runner.start_script("dead_letter_consumer", "--full", words="^(?!Mirando)")
    runner.check_eventually_equal(
        "la vista lo enseña, con sus cuatro intentos",
        TRIES,
        lambda: sum("✘ intento" in line for line in view.lines),
        shown=False,
    )
    runner.stop_script(view)
    runner.check_eventually_equal(
        "mirarlo no lo quita de la cola", 1, lambda: depth(settings, "dead_letter_queue")
    )


def repair(runner: DemoRunner, settings: ScriptSettings) -> None:
    runner.begin_act(
        "Arreglado el fallo, se reenvía el mensaje",
        "el mismo id. Vuelve solo a email, y esta vez sale bien.",
    )
    runner.run_script("dead_letter_consumer", "--replay", words=" · id ")
    runner.check_eventually_equal(
        "el correo está enviado, y loyalty no repitió su trabajo",
        (2, 2),
        lambda: effects(runner)[:2],
    )
    runner.check_eventually_equal(
        "dead_letter_queue queda vacía", 0, lambda: depth(settings, "dead_letter_queue")
    )


def permanent(runner: DemoRunner, settings: ScriptSettings) -> DemoScript:
    runner.begin_act(
        "Lo que no tiene arreglo no se reintenta",
        "intento 1, y ya es un mensaje fallido. 3 eventos × 3 consumidores = 9.",
    )
    analytics = start_consumer(runner, settings, 2, NOTHING)
    runner.run_script(
        "simulate_fail_publisher", "--mode", "permanent", "--count", "3", words=NOTHING
    )
    runner.check_eventually_equal(
        "hay nueve", 9, lambda: depth(settings, "dead_letter_queue"), shown=False
    )
    runner.run_script("dead_letter_consumer", "--summary")
    runner.check_eventually_equal(
        "siguen en la cola: contarlos no los quita", 9, lambda: depth(settings, "dead_letter_queue")
    )
    runner.run_script("dead_letter_consumer", "--discard", "--yes", words=NOTHING)
    runner.check_eventually_equal(
        "descartados: dead_letter_queue queda vacía",
        0,
        lambda: depth(settings, "dead_letter_queue"),
    )
    # analytics counted the event of act 2, which waited in its queue, and none of these.
    runner.check_equal("ninguno hizo su trabajo con ellos", (2, 2, 1), effects(runner), shown=False)
    return analytics


def start_consumer(
    runner: DemoRunner, settings: ScriptSettings, number: int, words: str
) -> DemoScript:
    script = runner.start_script(CONSUMERS[number], words=words)
    queue = f"{script.name.split('_')[0]}_queue"
    runner.check_eventually_equal(
        f"{queue} tiene un consumidor", 1, lambda: consumers_of(settings, queue), shown=False
    )
    return script


def effects(runner: DemoRunner) -> tuple[int, int, int]:
    """(e-mails, accounts, analysed events) on disk, from each consumer's own --report."""
    email, loyalty, analytics = (
        json.loads(runner.capture_script_output(name, "--report", "--json")) for name in CONSUMERS
    )
    return email["emails"], loyalty["accounts"], analytics["events"]


def depth(settings: ScriptSettings, queue: str) -> int | None:
    """Messages ready in a queue; None if the queue does not exist."""
    return _counts(settings, queue)[0]


def consumers_of(settings: ScriptSettings, queue: str) -> int | None:
    return _counts(settings, queue)[1]


def _counts(settings: ScriptSettings, queue: str) -> tuple[int | None, int | None]:
    with connect(settings) as opened:
        return status.depth(opened, queue) or (None, None)
