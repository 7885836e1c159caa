"""Play every lesson to its end in a real Chromium, following only the instructions on the page.

KIT_PICTURES=FOLDER saves a screenshot of each task. --record writes docs/img/leccion.png.
"""

import os
import shlex
import time

import pytest

from tests.support.board_process import Board
from tests.support.browser import expect
from tests.support.kit import Kit
from tests.support.mail_server import MailServer
from tests.support.paths import ROOT
from tests.support.waiting import wait_until
from tools.brokers.node import new_node
from tools.lessons import parser
from tools.lessons.player import TASK_TIMEOUT_S

LESSONS = {lesson.name: lesson for lesson in map(parser.read, parser.files())}
WAIT_S = 120  # a broker restarts on a busy machine
STRIP = """() => {
    const strip = byId("lesson");
    return !strip.inert && ["title", "task", "text", "done"].map((name) => byId(`lesson-${name}`))
        .map((part) => part.hidden ? "" : (part.firstElementChild ?? part).textContent);
}"""
FITS = """() => [document.documentElement, byId("diagram")]
    .every((part) => part.scrollHeight <= part.clientHeight + 1)
    && [...byId("lesson").querySelectorAll("h2, p, button, code")]
    .every((part) => parseFloat(getComputedStyle(part).fontSize) >= 20)"""


class Reader:
    def __init__(self, page, kit, board):
        self.page, self.kit, self.board = page, kit, board
        self.terminal = self.mail = None
        page.goto(board.url)

    def press(self, name):
        """Press a button, and confirm what it deletes. Return the question, if there was one."""
        with self.page.expect_response("**/do", timeout=WAIT_S * 1000) as answer:
            self.page.get_by_role("button", name=name).click()
        if question := answer.value.json().get("question"):
            self.press("Sí, vaciarlas")
        return question

    def open(self, name, step=0):
        assert self.board.page.do(do="lesson", lesson=name, step=step, sure=True)[0] == 200
        self.page.reload()
        self.is_at(step)

    def is_at(self, step):
        wait_until(
            lambda: (self.strip() or [""])[0].startswith(f"{step + 1} de"), "the step", self.text
        )

    def strip(self):
        return self.page.evaluate(STRIP)

    def text(self):
        return self.page.inner_text("body") + (self.terminal.text() if self.terminal else "")

    def play_step(self, name=""):
        while not self.page.locator("#next.pointed").count():
            self.look(name)
            if not self.do_task():
                return
        self.look(name)

    def look(self, name):
        if folder := os.environ.get("KIT_PICTURES"):
            self.page.wait_for_timeout(1500)  # the dots arrive
            self.page.screenshot(path=f"{folder}/{name[:2]}-{len(os.listdir(folder)):03}.png")
        expect(self.page.locator("#lesson-detour")).to_be_empty()
        if not self.terminal:  # its queue may be a row more
            wait_until(lambda: self.page.evaluate(FITS), "all to fit on the wall", self.text)

    def do_task(self):
        """Perform the current task. Return False if its program says it needs a newer broker."""
        wait_until(self.strip, "the strip")
        before = self.strip()
        instruction = before[1]
        if "Escribe" in instruction:
            if not self.type(self.page.inner_text("#lesson code")):
                return False
        elif "Ctrl-C" in instruction:
            assert self.terminal.interrupt() == 0
        elif "ritmo" in instruction:
            self.page.get_by_label("Ritmo").fill(instruction.split()[-1][:-1].replace(",", "."))
        else:
            self.page.wait_for_timeout(500)  # so no two are a double click
            self.page.locator(".pointed").click()
            if "Descartar" in instruction:
                self.press("Sí, borrarlos")
            if "quorum" in before[2] and "Publicar" in instruction:
                self.press_again_if_asked(instruction)
        wait_until(
            lambda: (
                (now := self.strip())
                and (now[1] != instruction or (not instruction and now != before))
            ),
            f"the end of {before}",
            self.text,
            timeout=WAIT_S,
        )
        return True

    def press_again_if_asked(self, instruction):
        """A quorum queue of 3.10 may lose what has no confirm (docs/facts.md, broker 25)."""
        ends_at = time.monotonic() + TASK_TIMEOUT_S
        asked = self.page.locator("#lesson-task").filter(has_text=instruction)
        wait_until(
            lambda: not asked.count() or time.monotonic() > ends_at,
            "the events, or the strip to point at the button again",
        )
        if asked.count() and "3.10." in self.kit.node.ctl("version"):
            self.page.locator(".pointed").click()

    def type(self, command):
        if command.startswith("docker"):
            self.mail.start()
            self.press("Ya está")
            return True
        _, *words = shlex.split(command)
        self.terminal = self.kit.start(
            *(self.mail.url if word.startswith("smtp:") else word for word in words)
        )
        return "consumer" in words[0] or not (self.terminal.end() and "4.3" in self.terminal.text())


@pytest.fixture(scope="module")
def classroom(server, tmp_path_factory):
    """Return a Kit with the default retry delays, and its Board."""
    folder = tmp_path_factory.mktemp("lessons")
    with new_node(folder / "node") as node:
        kit = Kit(node.url, folder / "state", "5,30,120", node=node)
        yield kit, Board(kit)
        kit.close()


@pytest.fixture
def reader(page, classroom):
    kit, _ = classroom
    before = len(kit.started)
    yield Reader(page, *classroom)
    for running in kit.started[before:]:
        running.kill()


def test_two_clicks_lead_to_the_first_event(reader, request):
    page = reader.page
    expect(page.get_by_role("dialog").get_by_role("button")).to_have_text(
        ["Empezar la lección", "Tablero libre"]
    )
    assert reader.press("Empezar la lección") is None
    reader.do_task()
    reader.kit.wait_for_depth("analytics_queue", 1)
    if request.config.getoption("--record"):
        page.wait_for_timeout(1500)  # the dots arrive
        page.screenshot(path=ROOT / "docs" / "img" / "leccion.png")
    expect(page.get_by_text("Cuenta el caso")).to_be_hidden()
    page.get_by_role("button", name="Notas").click()
    expect(page.get_by_text("Cuenta el caso")).to_be_visible()


@pytest.mark.parametrize("lesson", LESSONS.values(), ids=LESSONS)
def test_a_lesson_is_played_to_its_end_from_its_strip(reader, lesson, smtp_python, tmp_path):
    reader.open(lesson.name)
    with MailServer(smtp_python, tmp_path / "mail") as reader.mail:
        for number, step in enumerate(lesson.steps):
            reader.is_at(number)
            reader.play_step(lesson.name)
            if skipped := reader.strip()[1]:
                assert "4.3" in step.question and reader.kit.node.ctl("version") < "4.3", skipped
            else:
                assert reader.strip()[2:] == [
                    step.conclusion.replace("`", ""),
                    "✓ hecho" * bool(step.tasks),
                ]
            reader.press("Siguiente")
    expect(reader.page.get_by_role("button", name=lesson.title)).to_be_visible()
    assert lesson.name in (reader.kit.state / "lecciones.json").read_text()


@pytest.mark.any_broker
def test_who_fails_everybody_is_told_so_and_a_terminal_completes_the_step(reader):
    reader.open("05-reintento.ini")
    hint = reader.page.get_by_text("Lo has publicado para todos; repítelo solo para email.")
    reader.kit.run_ok("simulate_fail_publisher.py")
    expect(hint).to_be_visible()
    reader.kit.wait_for_depth("dead_letter_queue", 2)
    assert not reader.strip()[3]
    reader.kit.run_ok("simulate_fail_publisher.py", "--mode=flaky", "--times=2", "--consumer=email")
    expect(reader.page.get_by_text("✓ hecho")).to_be_visible()
    expect(hint).to_be_hidden()


@pytest.mark.any_broker
def test_who_stops_instead_of_killing_is_told_so_and_can_repeat(reader):
    reader.open("09-sin-ack.ini")
    reader.do_task()
    reader.press("Parar email")
    expect(reader.page.get_by_text("Has pulsado «Parar» de email")).to_be_visible()
    assert "1 en loyalty_queue" in reader.press("Repetir")
    expect(reader.page.get_by_text("1/3 Pulsa «Publicar»")).to_be_visible()
    reader.play_step()
    assert reader.strip()[3] == "✓ hecho"


@pytest.mark.any_broker
def test_preparing_the_class_says_what_it_deletes_and_does_nothing_without_a_yes(reader):
    kit, page = reader.kit, reader.page
    reader.open("01-dos-consumidores.ini")
    reader.do_task()
    kit.start_consumer("email")
    page.get_by_role("button", name="Lecciones").click()
    page.get_by_role("button", name="Preparar la clase").click()
    expect(page.get_by_role("dialog")).to_contain_text("1 en analytics_queue. Detén tú")
    page.get_by_role("button", name="Cancelar").click()
    assert kit.depth("analytics_queue") == 1
    page.get_by_role("button", name="Lecciones").click()
    reader.press("Preparar la clase")
    assert kit.depth("analytics_queue") == kit.depth("loyalty_queue.retry.4s") == 0
    wait_until(
        lambda: not page.evaluate("log.latest.scene.programs.some(({ours}) => ours)"),
        "the board's consumers to end",
    )


def test_who_leaves_among_classic_queues_gets_the_usual_ones_back(reader):
    reader.open("03-reinicio.ini")
    reader.press("Salir")
    reader.kit.publish_event()
    reader.kit.run_ok("loyalty_consumer_simple.py", "--limit", "1")
    reader.kit.wait_for_depth("loyalty_queue", 0)


@pytest.mark.any_broker
@pytest.mark.parametrize("waiting", [0, 1])
def test_a_board_that_ends_among_classic_queues_replaces_them_only_if_they_are_empty(kit, waiting):
    kit = kit.using(management=kit.node.management_url)
    board = Board(kit, folder=kit.state / "no node")
    assert board.page.do(do="lesson", lesson="03-reinicio.ini")[0] == 200
    for _ in range(waiting):
        kit.publish_event()
    assert board.process.interrupt() == 0
    assert kit.depth("email_queue") == waiting
    assert ("--reset --force" in board.process.text()) == bool(waiting)
    assert kit.call("setup_queues.py", "--check").returncode == (1 if waiting else 0)
