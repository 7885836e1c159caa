"""What the page says after «Reiniciar broker» agrees with the broker and with --report."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from ecomarket import CONSUMERS
from ecomarket.events import decode
from terminal.urls import BrokerUrl
from tests.support.board_process import Board
from tests.support.browser import PROJECTOR, box, check_layout, dot, expect
from tests.support.kit import Kit
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.also_on_rabbitmq("3.10", reason="its classic queues have another store"),
    pytest.mark.heavy("3.10", reason="CI runs it on 4.3"),
]

RESTART_TIMEOUT_MS = 240_000
MARKS = "marcas"  # a queue that is filled without the board, so that only a count shows it


@dataclass
class Teacher:
    """Somebody with classic queues, a terminal, and the free board."""

    kit: Kit
    page: Any
    board: Board | None = None

    def publish_in_a_terminal(self, level: int, count: int) -> None:
        depth = self.kit.depth("email_queue")
        flags = f"--level={level}", f"--count={count}", "--nombre=Ana", "--email=ana@eco.com"
        self.kit.run_ok("events_publisher_levels.py", *flags)
        self.kit.wait_for_depth("email_queue", depth + count)

    def open_the_board(self) -> None:
        self.board = Board(self.kit)
        self.ask_for(do="leave")  # «Tablero libre»
        self.page.goto(self.board.url)
        self.wait_for_a_count()

    def ask_for(self, **request: object) -> None:
        assert self.board and self.board.page.do(**request)[0] == 200

    def publish(self, level: int, count: int) -> None:
        depth = self.kit.depth("email_queue")
        self.ask_for(do="publish", level=level, count=count, nombre="Marta")
        self.kit.wait_for_depth("email_queue", depth + count)
        self.wait_for_a_count()

    def wait_for_a_count(self) -> None:
        """Wait for two, because the first may have begun earlier."""
        behind_the_board = BrokerUrl(self.kit.url).with_address(
            "127.0.0.1", self.kit.node.inner_port
        )
        unseen = self.kit.using(url=behind_the_board)
        for _ in range(2):
            unseen.publish(b"", queue=MARKS)
            expect(box(self.page, MARKS)).to_contain_text(f"{unseen.depth(MARKS)} listo")

    def restart(self, answer: str = "") -> None:
        self.page.get_by_role("button", name="Reiniciar broker").click()
        if answer:
            self.page.get_by_role("dialog").get_by_role("button", name=answer).click()
        state = self.page.locator("#broker-state")
        expect(state).to_contain_text("parado", timeout=RESTART_TIMEOUT_MS)
        expect(state).to_have_text("en marcha", timeout=RESTART_TIMEOUT_MS)
        self.wait_for_a_count()

    def sees_notes(self, queue: str, *notes: str) -> None:
        shown = box(self.page, queue).locator(".note > *").filter(visible=True)
        expect(shown).to_have_text(list(notes))

    def names_in(self, queue: str) -> list[str]:
        return [decode(body).nombre.split()[0] for _, body in self.kit.messages(queue)]


@pytest.fixture
def teacher(own_kit: Kit, page: Any) -> Iterator[Teacher]:
    kit = own_kit.using(queue_type="classic")
    kit.declare()
    with kit.channel() as channel:
        channel.queue_declare(MARKS, durable=True)
    teacher = Teacher(kit, page)
    yield teacher
    page.goto("about:blank")
    assert teacher.board and teacher.board.process.interrupt() == 0


@pytest.mark.heavy(reason="CI restarts the broker in lesson 3")
def test_who_predicts_that_level_2_stays_beside_an_older_event_is_right(teacher: Teacher) -> None:
    teacher.publish_in_a_terminal(level=1, count=1)
    teacher.open_the_board()
    teacher.publish(level=2, count=1)
    teacher.restart("Sigue ahí")
    expect(teacher.page.locator("#prediction")).to_contain_text("Así es. Sigue ahí")
    teacher.sees_notes("email_queue", "2 antes del reinicio, 1 después", "1 perdido")
    expect(dot(teacher.page, "Marta")).to_have_count(len(CONSUMERS))
    assert teacher.names_in("email_queue") == ["Marta"]


@pytest.mark.heavy(reason="it restarts the broker in a browser")
def test_a_board_with_quorum_settings_shows_the_losses_of_experiment_3(teacher: Teacher) -> None:
    teacher.kit = teacher.kit.using(queue_type="quorum")
    teacher.open_the_board()
    teacher.publish_in_a_terminal(level=1, count=5)
    teacher.publish_in_a_terminal(level=2, count=5)
    teacher.wait_for_a_count()
    teacher.ask_for(do="broker", act="restart")  # The experiment does that without the page.
    teacher.wait_for_a_count()
    for queue in CONSUMERS.values():
        teacher.sees_notes(queue, "10 antes del reinicio, 5 después", "5 perdidos")
    expect(teacher.page.get_by_text("es una cola clásica").first).to_be_visible()
    expect(dot(teacher.page, "Ana").first).to_be_visible()


@pytest.mark.heavy(reason="it restarts the broker in a browser")
def test_the_losses_include_the_events_that_are_older_than_the_board(teacher: Teacher) -> None:
    teacher.publish_in_a_terminal(level=1, count=3)
    teacher.publish_in_a_terminal(level=2, count=2)
    teacher.open_the_board()
    teacher.publish(level=2, count=2)
    teacher.publish(level=1, count=2)
    teacher.restart("Sigue ahí")
    teacher.sees_notes("email_queue", "9 antes del reinicio, 4 después", "5 perdidos")
    assert teacher.names_in("email_queue") == ["Ana", "Ana", "Marta", "Marta"]


@pytest.mark.heavy(reason="it restarts the broker in a browser")
def test_a_loss_stays_in_view_after_a_second_restart_a_publish_and_a_reload(
    teacher: Teacher,
) -> None:
    teacher.publish_in_a_terminal(level=1, count=3)
    teacher.publish_in_a_terminal(level=2, count=2)
    teacher.open_the_board()
    for _ in range(2):
        teacher.restart()
        teacher.sees_notes("email_queue", "5 antes del reinicio, 2 después", "3 perdidos")
        assert teacher.kit.depth("email_queue") == 2
    teacher.publish(level=2, count=1)
    teacher.page.reload()
    teacher.sees_notes("email_queue", "3 perdidos")


@pytest.mark.heavy(reason="it restarts the broker in a browser")
def test_a_queue_says_that_its_consumer_may_have_finished_a_lost_event(teacher: Teacher) -> None:
    page, count = teacher.page, 60  # They take a minute, which outlasts a slow stop.
    consumers = box(page, "Consumidores de loyalty_queue")
    teacher.open_the_board()
    page.get_by_role("button", name="Arrancar loyalty").click()
    page.get_by_role("button", name="Frenar loyalty").click()
    expect(consumers).to_contain_text("frenado")
    teacher.ask_for(do="publish", level=1, count=count, nombre="Marta")
    expect(consumers.locator(".outcomes")).to_have_attribute("title", re.compile("procesado"))
    teacher.restart("Se pierde")
    queue = box(page, "loyalty_queue")
    expect(queue.get_by_text("un consumidor pudo terminar alguno")).to_be_visible()
    assert teacher.kit.depth("loyalty_queue") == 0

    def processed() -> int:
        title = consumers.locator(".outcomes").last.get_attribute("title")
        return int(re.findall(r"(\d+) procesado", title)[0])

    wait_until(
        lambda: queue.locator(".note .lost").inner_text() == f"{count - processed()} perdidos",
        "each event to be processed or lost",
        lambda: f"{queue.inner_text()} {consumers.inner_text()}",
    )
    report = teacher.kit.report("loyalty_consumer_simple.py")
    assert report["accounts"] - processed() in (0, 1)
    expect(consumers.locator(".points")).to_have_text(f"{report['points']} puntos")
    expect(box(page, "email_queue")).not_to_contain_text("pudo terminar")
    check_layout(page, "held-and-lost", PROJECTOR)
