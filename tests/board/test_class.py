"""The board as a class uses it: a teacher presses the buttons of the page, in a real Chromium, and
real programs and a real broker do the rest.

With --record, the same run makes the screenshots of the pages: docs/img/tablero.png and
docs/img/tablero-reintento.png.
"""

import re

import pytest

from ecomarket import CONSUMERS
from terminal.console import clean
from tests.support.board_process import Board
from tests.support.browser import (
    EMAIL,
    PROJECTOR,
    box,
    comes_into,
    dot,
    expect,
    on_board,
    was_shown,
)
from tests.support.kit import Kit
from tests.support.paths import ROOT
from tests.support.waiting import wait_until
from tools.brokers.private.node import new_node

pytestmark = pytest.mark.any_broker

DELAYS = "1,2,4"  # as in the README
EVENTS = 400
RATE = 100  # events per second
HOSTILE = ["<b>Ana</b>", "\"Ana\" & 'Eva'</script>", "\u200fשלום\u200e", "👩‍🚀 Zoë", "ñ" * 200]

# As soon as there is a dot with each of these words in its name, all dots stand still.
HOLD = """argument.every((each) => document.querySelector(`.dot[aria-label*="${each}"]`))
    && Boolean(dots._moveAll = () => {})"""
COPIES_IN_STATE = """log.entries.map(({step}) => step)
    .filter((step) => step?.name === "Rita" && step.state === argument).map(({copy}) => copy)"""


@pytest.fixture(scope="module")
def classroom(server, tmp_path_factory):
    """Return a Kit and the Board in front of its broker, where nobody has declared anything."""
    folder = tmp_path_factory.mktemp("class")
    with new_node(folder / "node") as node:
        kit = Kit(node.url, folder / "state", DELAYS, node=node)
        board = Board(kit, empty=True)
        board.page.do(do="leave")  # «Tablero libre»
        yield kit, board
        kit.close()


@pytest.fixture
def wall(page, classroom):
    """Return the page of the board; at the end, no consumer and no message is left."""
    kit, board = classroom
    page.goto(board.url)
    expect(page.get_by_role("heading", name="user_events")).to_be_visible()
    yield page
    for program in on_board(page, "log.latest.scene.programs"):
        board.page.do(do="kill", program=program["id"])
    queues = on_board(page, "log.latest.scene.queues.flatMap((each) => [each, ...each.retries])")

    def is_empty() -> bool:
        for queue in queues:  # again and again: what waits for a retry moves on
            channel.queue_purge(queue["name"])
        return not on_board(page, "log.latest.copies.size")

    with kit.channel() as channel:
        wait_until(is_empty, "an empty page")


@pytest.fixture
def screenshot(wall, request):
    """Return a function that, with --record, writes a screenshot of the page once it has dots with
    these words in their names."""

    def take(name: str, *words: str) -> None:
        if request.config.getoption("--record"):
            wait_until(lambda: on_board(wall, HOLD, words), "the dots")
            wall.wait_for_timeout(600)  # what is on its way arrives
            wall.screenshot(path=ROOT / "docs" / "img" / name)
            on_board(wall, "delete dots._moveAll, dots._drawSoon()")

    return take


def press(page, name: str, answer: str = "") -> None:
    """answer: to the question that the page asks before."""
    page.get_by_role("button", name=name, exact=True).click()
    if answer:
        page.get_by_role("dialog").get_by_role("button", name=answer).click()


def fail(page, mode: str, consumer: str, answer: str) -> None:
    page.get_by_label("Fallo simulado").select_option(mode)
    page.get_by_label("Falla en").select_option(consumer)
    press(page, "Simular fallo", answer)


def test_the_demo_of_five_minutes(wall, screenshot):
    for consumer in ("email", "loyalty"):
        press(wall, f"Arrancar {consumer}")
        expect(wall.get_by_text(f"{consumer} está en marcha.")).to_be_visible()
    press(wall, "Publicar")
    for consumer in ("email", "loyalty"):
        was_shown(wall, f"Juan, .*, sin ack en {consumer}", f"Juan, .*, ack en {consumer}")
    expect(dot(wall, "Juan")).to_have_count(1)
    comes_into(wall, "Juan", "analytics_queue")  # where nobody listens
    expect(box(wall, EMAIL)).to_contain_text(re.compile(r"Juan \w+ procesado.*correo enviado"))
    screenshot("tablero.png", "listo en analytics_queue")


@pytest.mark.heavy(reason="it follows in a browser what lesson 6 shows too")
def test_what_a_killed_consumer_had_is_in_its_queue_again_and_the_page_says_why(wall):
    press(wall, "Arrancar email")
    expect(box(wall, EMAIL).get_by_role("heading", name="email", exact=True)).to_be_visible()
    fail(wall, "slow", "email", "En email, sin ack.")
    was_shown(wall, "Así es. En email, sin ack.Por qué: email lo tiene, sin ack: hasta el ack,")
    comes_into(wall, "sin ack en email", EMAIL)
    press(wall, "Matar email", "Se pierde.")
    comes_into(wall, "listo en email_queue, reentregado", "email_queue")
    expect(wall.locator("#prediction")).to_contain_text(
        "No: ha pasado otra cosa. Vuelve a email_queue, y se entrega otra vez."
    )
    expect(wall.locator("#prediction")).to_contain_text(
        "Por qué: email murió antes del ack: el broker lo devuelve a email_queue."
    )
    press(wall, "Arrancar email")
    comes_into(wall, "sin ack en email, reentregado", EMAIL)
    was_shown(wall, "email lo recibe otra vez .reentregado., porque el proceso anterior murió")


@pytest.mark.heavy(reason="it follows in a browser what the lessons 5 and 8 show too")
def test_a_message_that_fails_waits_dies_and_is_replayed(wall, screenshot):
    press(wall, "Arrancar email")
    expect(box(wall, EMAIL).get_by_role("heading", name="email", exact=True)).to_be_visible()
    fail(wall, "permanent", "email", "Lo aparta sin más intentos en dead_letter_queue.")
    comes_into(wall, "mensaje fallido", "dead_letter_queue")
    fail(wall, "transient", "email", "Lo deja esperar en una cola de reintento.")
    was_shown(wall, "Así es. Lo deja esperar")
    press(wall, "Cerrar")
    screenshot("tablero-reintento.png", "espera en email_queue.retry.4s", "mensaje fallido en")
    was_shown(
        wall,
        *(rf"espera en email_queue.retry.{delay}s" for delay in DELAYS.split(",")),
        "email falló 4 veces: es un fallo simulado. No hay más reintentos",
    )
    expect(dot(wall, "mensaje fallido")).to_have_count(2)
    press(wall, "Reenviar mensajes fallidos")
    was_shown(wall, "sin ack en email, reenviado", "lo reenvía a email_queue")


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_names_stay_text(wall):
    for name in HOSTILE:
        wall.get_by_label("Nombre").fill(name)
        press(wall, "Publicar")
        shown = clean(name)  # without what would reorder the text around it
        expect(wall.locator("#dots").get_by_label(f"{shown},")).to_have_count(3)
        expect(wall.locator("#news")).to_contain_text(shown)
    assert wall.locator("#dots :is(b, script), #news :is(b, script)").count() == 0
    assert wall.evaluate("document.body.scrollWidth") <= PROJECTOR["width"]


@pytest.mark.heavy(reason="it keeps a browser and the board busy with a stream of events")
def test_at_100_events_a_second_the_page_gets_every_copy_and_its_ack(wall, classroom):
    """benchmarks/board_latency.py measures how long they take to reach the screen."""
    kit, board = classroom
    for consumer in CONSUMERS:
        assert board.page.do(do="start", consumer=consumer)[0] == 200
    wall.evaluate("noting.disconnect()")
    kit.run_ok(
        "events_publisher_levels.py",
        "--level=3",
        f"--count={EVENTS}",
        f"--rate={RATE}",
        "--nombre=Rita",
        "--email=rita@eco.com",
    )

    def copies(state: str) -> set[str]:
        return set(on_board(wall, COPIES_IN_STATE, state))

    wait_until(lambda: len(copies("done")) == EVENTS * len(CONSUMERS), "the ack of every copy")
    assert copies("published") == copies("done")
    expect(dot(wall, "Rita")).to_have_count(0)
