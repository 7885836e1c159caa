"""Every question of the page, and every way of not saying yes, in Chromium and in Firefox.

The board and the broker are real. A question is opened with a button that stands in the worst
place: it has the key of the first answer, and that answer appears on top of it.

All predictions are asked by the same code. To save minutes, most of them get only the three keys.
With KIT_WAYS=all, every question gets every way.
"""

import os
import re
import shutil
from collections.abc import Callable
from contextlib import contextmanager
from dataclasses import dataclass

import pytest

from common.exchange import DEAD_LETTER_QUEUE, EXCHANGE
from ecomarket import CONSUMERS
from tests.support.board_process import Board
from tests.support.browser import PROJECTOR
from tests.support.firefox import firefox
from tests.support.kit import Kit
from tests.support.paths import ROOT
from tests.support.waiting import wait_until
from tools.brokers.private.node import new_node

pytestmark = pytest.mark.any_broker

BOARD = ROOT / "tools" / "board"
SECOND_BROWSER = pytest.mark.heavy(reason="it repeats every question in a second browser")
PREDICTION = "¿Qué pasará?"
WAITING = "analytics_queue"  # it has no consumer
# The same code asks all predictions, so only one of them is refused in every way.
WITH_EVERY_WAY = ("¿", '{do: "kill"')  # how the names of those questions begin
# Adds the button that opens the question, and records the page's requests.
PREPARE_PAGE = """
const [button, fetchFromBoard] = [document.createElement("button"), window.fetch];
Object.assign(button, {id: "opener", textContent: "Abrir"});
button.dataset.key = "1";
button.style.cssText = "position: fixed; z-index: 99; translate: -50% -50%";
document.body.prepend(button);
Object.assign(window, {sent: [], pending: 0, async fetch(address, options) {
    if (address !== "do") {
        return fetchFromBoard.call(window, address, options);
    }
    window.sent.push(JSON.parse(options.body));
    window.pending += 1;
    const response = await fetchFromBoard.call(window, address, options);
    const answer = await response.json();
    window.pending -= 1;
    return {ok: response.ok, json: () => answer};
}});
document.body.append(
    Object.assign(document.createElement("script"), {type: "module", src: "exposed.js"}));
"""
# The tests add this module to the page. In Firefox, their import() would start the page again.
EXPOSED = """
import {run} from "./board.js";
import {showModal} from "./dialog.js";
Object.assign(window, {run, showModal});
"""
IS_ASKING = "byId('question').open"
YES = "document.querySelector('#question .choices button')"
CANCEL = "document.querySelector('#question .cancel')"


class Classroom:
    """A board in front of a broker, and a browser with its page."""

    def __init__(self, kit, board, page, in_new_tab):
        self.kit, self.board, self.page, self._in_new_tab = kit, board, page, in_new_tab
        self._opening, self.spot = "", (0, 0)

    def load(self):
        self.page.goto(self.board.url)
        self.run("window.byId = (id) => document.getElementById(id)")
        self.wait("!byId('lessons-button').hidden && document.querySelector('.dot.held')")
        self.run(PREPARE_PAGE)
        self.wait("window.run")
        self.place_opener(self._opening, self.spot)

    def close_tab(self):
        self.page = self._in_new_tab(self.page)
        self.load()

    def place_opener(self, opening, spot):
        self._opening, self.spot = opening, spot
        self.run(
            f"byId('opener').onclick = () => {{ {opening} }};"
            f" Object.assign(byId('opener').style, {{left: '{spot[0]}px', top: '{spot[1]}px'}})"
        )

    def run(self, statements):
        self.page.evaluate(f"(() => {{ {statements} }})()")

    def focus_opener(self):
        self.run("byId('opener').focus()")
        self.page.keyboard.press("Tab")  # or the page takes the next key for part of a word
        self.run("byId('opener').focus()")

    def wait(self, condition):
        wait_until(
            lambda: self.page.evaluate(f"Boolean({condition})"),
            condition,
            lambda: self.page.evaluate("byId('line').textContent + byId('question').innerText"),
            timeout=120,  # a broker restarts on a busy machine
        )

    def open_question(self):
        self.run("byId('opener').click()")
        self.wait(IS_ASKING)

    def middle_of(self, element):
        box = self.page.evaluate(f"{element}.getBoundingClientRect().toJSON()")
        return round(box["x"] + box["width"] / 2), round(box["y"] + box["height"] / 2)

    def click_yes(self):
        self.wait(f"{IS_ASKING} && !{YES}.disabled")
        self.page.mouse.click(*self.middle_of(YES))

    def at_broker(self):
        """Return the ready messages and the consumers of each queue."""
        with self.kit.channel() as channel:
            found = [
                channel.queue_declare(queue, passive=True).method
                for queue in (*CONSUMERS.values(), DEAD_LETTER_QUEUE)
            ]
        return {each.queue: (each.message_count, each.consumer_count) for each in found}


# ---------------------------------------------------------------- the ways of not saying yes


def pressing(key):
    def way(room):
        room.open_question()
        room.page.keyboard.press(key)
        room.wait(f"!{IS_ASKING}")

    return way


def clicking_cancel(room):
    room.open_question()
    room.page.mouse.click(*room.middle_of(CANCEL))
    room.wait(f"!{IS_ASKING}")


def clicking_outside(room):
    room.open_question()
    room.page.mouse.click(5, 300)


def pressing_control_and_the_number(room):
    room.open_question()
    room.page.keyboard.down("Control")
    room.page.keyboard.press("1")
    room.page.keyboard.up("Control")


def holding(key):
    def way(room):
        room.focus_opener()
        room.page.keyboard.down(key)
        room.wait(IS_ASKING)
        if key == "1":
            room.wait(f"!{YES}.disabled")  # the key is held for longer than a doubled one takes
        for _ in range(3):
            room.page.keyboard.down(key)
        room.page.keyboard.up(key)

    return way


def doubling_the_key(room):
    room.focus_opener()
    # The page's clock stands still, so the two presses are close together on any machine.
    room.run("const at = performance.now(); performance.now = () => at")
    room.page.keyboard.press("1")
    room.wait(IS_ASKING)
    room.page.keyboard.press("1")
    room.run("delete performance.now")


def doubling_the_click(room):
    room.page.mouse.dblclick(*room.spot)
    room.wait(IS_ASKING)


def holding_the_click(room):
    room.page.mouse.move(*room.spot)
    room.page.mouse.down()
    room.open_question()
    room.wait(f"!{YES}.disabled")
    room.page.mouse.up()


def answering_a_second_question(room):
    room.open_question()
    room.run("window.other = null; showModal('¿Otra?', '', ['Sí']).then((n) => window.other = n)")
    room.click_yes()
    room.wait("window.other === 0")


def closing_the_tab(room):
    room.open_question()
    room.close_tab()


WAYS = {
    "Escape": pressing("Escape"),
    "Enter": pressing("Enter"),
    "Space": pressing(" "),
    "Cancelar": clicking_cancel,
    "a click outside": clicking_outside,
    "Ctrl-1": pressing_control_and_the_number,
    "a held 1": holding("1"),
    "a held Enter": holding("Enter"),
    "a doubled 1": doubling_the_key,
    "a doubled click": doubling_the_click,
    "a held click": holding_the_click,
    "a second question": answering_a_second_question,
    "a closed tab": closing_the_tab,
}


# ---------------------------------------------------------------- the questions


@contextmanager
def nothing_else(kit):
    yield


def with_message_in(queue):
    @contextmanager
    def arranged(kit):
        depth = kit.depth(queue)
        kit.publish(b"of somebody else", queue=queue)
        kit.wait_for_depth(queue, depth + 1)
        yield

    return arranged


@contextmanager
def with_neighbour(kit):
    with kit.channel() as channel:  # the board asks once about each name, so the broker invents one
        channel.queue_bind(channel.queue_declare("", exclusive=True).method.queue, EXCHANGE)
        yield


def email_is_gone(room, before):
    return room.kit.consumers("email_queue") == 0


def an_event_arrived(room, before):
    return room.kit.depth(WAITING) == before[WAITING][0] + 1


def the_broker_showed(outcome):
    """The page gives this verdict on a prediction when the trace has shown it."""
    return lambda room, before: outcome in room.page.evaluate("byId('prediction').innerText")


def is_empty(queue):
    return lambda room, before: room.kit.depth(queue) == 0


@dataclass
class Question:
    opening: str  # the JavaScript that opens it
    has_acted: Callable  # (Classroom, the queues before) -> whether the yes has had its effect
    arranged: Callable = nothing_else


def clicking(label):
    return f"document.querySelector('[aria-label=\"{label}\"]').click()"


def failing(mode, has_acted=an_event_arrived):
    return Question(f"byId('fail').mode.value = '{mode}'; byId('fail').requestSubmit()", has_acted)


# By the title that the board sends, or for a prediction by its `before` in questions.js.
QUESTIONS = {
    '{do: "fail", mode: "transient"}': failing("transient"),
    '{do: "fail", mode: "flaky", times: undefined}': failing("flaky"),
    '{do: "fail", mode: "permanent"}': failing("permanent"),
    '{do: "fail", mode: "malformed"}': failing("malformed"),
    '{do: "fail", mode: "crash"}': failing("crash"),
    '{do: "fail", mode: "slow"}': failing("slow"),
    '{do: "fail", mode: "unroutable"}': failing("unroutable", the_broker_showed("No se lo queda")),
    "¿Descartar?": Question(
        clicking("Descartar mensajes fallidos"),
        is_empty(DEAD_LETTER_QUEUE),
        with_message_in(DEAD_LETTER_QUEUE),
    ),
    "¿Publicar usuarios inventados?": Question(
        "byId('publish').requestSubmit()", an_event_arrived, with_neighbour
    ),
    "¿Vaciar las colas?": Question(
        "run({do: 'lesson', lesson: '02-no-estaba.ini'}, 'Lección')",
        is_empty(WAITING),
        with_message_in(WAITING),
    ),
    "¿Liberar los nombres?": Question(
        "run({do: 'free'}, 'Liberar los nombres')", is_empty(WAITING), with_message_in(WAITING)
    ),
    '{do: "kill"}': Question(clicking("Matar email"), email_is_gone),
    '{do: "cut"}': Question(clicking("Cortar email"), email_is_gone),
    '{do: "stop"}': Question(clicking("Parar email"), email_is_gone),
    '{do: "broker", act: "restart"}': Question(
        clicking("Reiniciar broker"), the_broker_showed("Sigue ahí")
    ),
}


def test_every_question_of_the_page_is_in_the_table():
    python = "".join(file.read_text("utf-8") for file in BOARD.glob("*.py"))
    scripts = {file.name: file.read_text("utf-8") for file in (BOARD / "page").glob("*.js")}
    titles = re.findall(r'\btitle="(.*?)"', python)
    predictions = re.findall(r"^ +before: (\{.*?\})", scripts["questions.js"], re.MULTILINE)
    assert sorted(titles + predictions) == sorted(QUESTIONS)
    # There is no other way of asking.
    assert len(re.findall(r"consent\.create_confirmation_prompt\(", python)) == len(titles)
    assert len(re.findall(r"(?<!class )ConfirmationRequired\(", python)) == 1
    assert scripts["questions.js"].count(" answers: ") == len(predictions)
    assert sorted(
        (name, call)
        for name, text in scripts.items()
        for call in re.findall(r"(?<!function )\b(showModal|confirm|prompt)\(", text)
    ) == [
        ("board.js", "showModal"),  # what the board asks
        ("buttons.js", "showModal"),  # It shows the body of an event, and asks nothing.
        ("dialog.js", "showModal"),
        ("prediction.js", "showModal"),
        ("welcome.js", "showModal"),  # a menu, whose buttons are asked about like all others
    ]


@pytest.fixture(scope="module")
def board(server, tmp_path_factory):
    folder = tmp_path_factory.mktemp("questions")
    with new_node(folder / "node", stock=True) as node:
        kit = Kit(node.url, folder / "state", node=node)
        page = shutil.copytree(BOARD / "page", folder / "page")
        (page / "exposed.js").write_text(EXPOSED, encoding="utf-8")
        # Nothing is moving when these tests ask, so the board need not wait for its trace.
        more = "from tools.board import losses, server; losses.TRACE_CATCH_UP_S = 0"
        yield kit, Board(kit, more=f"{more}; server.PAGE_DIR = Path({str(page)!r})")
        kit.close()


@pytest.fixture(scope="module", params=["chromium", pytest.param("firefox", marks=SECOND_BROWSER)])
def room(request, board, browser, tmp_path_factory):
    if request.param == "firefox":
        with firefox(tmp_path_factory.mktemp("firefox")) as page:
            yield Classroom(*board, page, lambda page: page.in_new_tab())
        return

    def in_new_tab(page):
        page.close()
        return context.new_page()

    with browser.new_context(viewport=PROJECTOR) as context:
        yield Classroom(*board, context.new_page(), in_new_tab)


def hold_an_event(room):
    """Have a consumer that holds an event for good, and a copy of it that waits in a queue."""
    if room.kit.consumers("email_queue") == 0:
        room.board.page.agree(do="prepare")
        room.board.page.agree(do="start", consumer="email", pace="stuck")
        room.board.page.agree(do="publish", level=3, nombre="Ana")
    room.load()


def question_parameter(name):
    heavy = pytest.mark.heavy(reason="it repeats the refusals in the dialog of «¿Descartar?»")
    return pytest.param(name, marks=[] if name == "¿Descartar?" else [heavy])


@pytest.mark.parametrize("name", [question_parameter(name) for name in QUESTIONS])
def test_only_choosing_the_answer_changes_anything(room, name):
    question = QUESTIONS[name]
    every_way = os.environ.get("KIT_WAYS") == "all" or name.startswith(WITH_EVERY_WAY)
    hold_an_event(room)
    with question.arranged(room.kit):
        if name == "¿Descartar?":  # its button does nothing until the page shows one
            room.wait("document.querySelector('.dot.dead')")
        before = room.at_broker()
        room.place_opener(question.opening, (0, 0))
        room.open_question()
        title = room.page.evaluate("document.querySelector('#question h2').textContent")
        assert title == (PREDICTION if name.startswith("{") else name)
        assert room.page.evaluate(f"document.activeElement === {CANCEL}")
        room.place_opener(question.opening, room.middle_of(YES))
        room.page.keyboard.press("Escape")
        room.run("sent.length = 0")

        for way in WAYS if every_way else ("Escape", "Enter", "Space"):
            room.wait(f"!{IS_ASKING}")
            WAYS[way](room)
            room.wait("!pending")
            if room.page.evaluate(IS_ASKING):
                room.page.keyboard.press("Escape")
            sent = room.page.evaluate("sent")
            assert [order for order in sent if title == PREDICTION or "sure" in order] == [], way
            wait_until(lambda: room.at_broker() == before, f"no change after {way}", room.at_broker)

        room.open_question()
        room.run("sent.length = 0")
        room.click_yes()
        room.wait("sent.length && !pending")
        wait_until(lambda: question.has_acted(room, before), "the effect of the yes")
    if "restart" in name:  # the stuck consumer does not connect again
        room.board.page.agree(do="prepare")
