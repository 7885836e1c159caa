"""Play every lesson to its end in a real Firefox, on a projector."""

import json
import re

import pytest

from tests.support.board_process import Board
from tests.support.browser import MISPLACED, PROJECTOR, SMALLEST_PX, UNREADABLE
from tests.support.firefox import firefox
from tests.support.kit import Kit
from tests.support.lesson_reader import LESSONS, PANEL, PICTURES, WAIT_S, Reader
from tests.support.mail_server import MailServer
from tests.support.waiting import wait_until
from tools.brokers.private.node import new_node

pytestmark = [
    pytest.mark.heavy(reason="it repeats every lesson in a second browser"),
    pytest.mark.only_on_rabbitmq("4.3", reason="one step needs it, and Chromium plays on 3.10 too"),
]

# The middle of the button with this text, if it can be pressed.
BUTTON = """(label) => {
    const box = [...(document.querySelector("dialog[open]") ?? document).querySelectorAll("button")]
        .find((each) => each.checkVisibility() && !each.disabled && each.innerText.includes(label))
        ?.getBoundingClientRect();
    return box && [box.x + box.width / 2, box.y + box.height / 2];
}"""


class FirefoxReader(Reader):
    """The page of Firefox has no locators, so this reader finds each button by its text."""

    def wait_for(self, expression, what):
        found = []

        def is_there():
            found[:] = [self.page.evaluate(expression)]
            return found[0]

        wait_until(is_there, what, self.text, timeout=WAIT_S)
        return found[0]

    def press(self, name):
        self.page.mouse.click(*self.wait_for(f"({BUTTON})({json.dumps(name)})", name))

    def open(self, name, step=0):
        self.board.page.agree(do="lesson", lesson=name, step=step)
        self.page.goto(self.board.url)
        self.is_at(step)

    def panel(self):
        by_id = "(id) => document.getElementById(id)"
        return self.wait_for(f"((byId) => ({PANEL})())({by_id})", "the panel")

    def look(self, name, screen=PROJECTOR):
        def misplaced():
            return self.page.evaluate(f"({MISPLACED})()")

        wait_until(lambda: not misplaced(), f"room in {name}", lambda: str(misplaced()))
        assert self.page.evaluate(f"({UNREADABLE})({SMALLEST_PX})") == []
        assert self.page.inner_text("#lesson-detour") == ""

    def press_task_button(self, label):
        self.press(label)
        if "Descartar" in label:
            self.press("Sí, borrarlos")


@pytest.fixture(scope="module")
def classroom(server, tmp_path_factory):
    folder = tmp_path_factory.mktemp("lessons")
    with new_node(folder / "node") as node, firefox(tmp_path_factory.mktemp("firefox")) as page:
        kit = Kit(node.url, folder / "state", "5,30,120", node=node)
        yield page, kit, Board(kit)
        kit.close()


@pytest.fixture
def reader(classroom):
    _, kit, _ = classroom
    before = len(kit.started)
    yield FirefoxReader(*classroom)
    for running in kit.started[before:]:
        running.kill()


@pytest.mark.parametrize("lesson", LESSONS.values(), ids=LESSONS)
def test_a_lesson_is_played_to_its_end(reader, lesson, smtp_python, tmp_path):
    page = reader.page
    reader.open(lesson.name)
    with MailServer(smtp_python, tmp_path / "mail") as reader.mail:
        for number, step in enumerate(lesson.steps):
            reader.is_at(number)
            name = f"{lesson.name[:2]}-{number:02}"
            assert reader.play_step(name)
            panel = reader.panel()
            assert panel["done"] == ("✓ hecho" if step.tasks else "")
            for pattern in PICTURES.get(name, ()):
                wait_until(
                    lambda: re.search(pattern, page.inner_text("#diagram")), pattern, reader.text
                )
            reader.look(name)
            reader.press(panel["button"])
    wait_until(lambda: "Lo que has aprendido" in page.inner_text("#welcome"), "the summary")
