"""The lessons as a class meets them, in Chromium: rehearsed, reloaded, and on a school's broker."""

import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from common.exchange import EXCHANGE
from ecomarket.events import decode
from terminal.urls import BrokerUrl
from tests.support.board_process import Board
from tests.support.browser import NEXT_FRAMES, PROJECTOR, SCREENS, check_layout, expect, on_board
from tests.support.kit import Kit
from tests.support.lesson_reader import LESSONS, WAIT_S, Reader
from tests.support.waiting import wait_until

CLASS = LESSONS["00-clase.ini"]
AGAIN = "Desde el principio"
OUTAGE = """[a]
haz =
    suscribir cupones -> cupones consumidores 1
    matar broker -> broker parado
    registrar -> broker parado, bandeja 1
    arrancar broker -> bandeja 0, email listos 1
    publicar
"""
# The board's «Arrancar el broker» begins only once this file exists.
SLOW_START = (
    "from tools.brokers.kinds.local import LocalBroker; from tools.system.wait import wait_until;"
    " start = LocalBroker.start; may_start = Path({!r}).exists;"
    " LocalBroker.start = lambda self: (wait_until(may_start, 120), start(self))"
)
NOTE_HINTS = """window.hints = new Set();
new MutationObserver(() => hints.add(document.getElementById("lesson-detour")?.textContent ?? ""))
    .observe(document, {childList: true, subtree: true, characterData: true})"""
# The names that go on in a second line at a place other than an underscore
BROKEN_NAMES = """() => [...document.querySelectorAll("#diagram :is(h3, .key)")].filter((name) => {
    const texts = document.createTreeWalker(name, NodeFilter.SHOW_TEXT);
    const range = document.createRange();
    while (texts.nextNode()) {
        for (const {index, 0: word} of texts.currentNode.data.matchAll(/\\p{L}+/gu)) {
            range.setStart(texts.currentNode, index);
            range.setEnd(texts.currentNode, index + word.length);
            if (range.getClientRects().length > 1) {
                return true;
            }
        }
    }
    return name.scrollWidth > name.clientWidth + 1;
}).map((name) => name.textContent)"""
INVENTED_USERS = "colas que no son del kit, porque están enlazadas con user_events: "


def at_school(page: Any, kit: Kit, more: str = "") -> Reader:
    """Return a reader of a board that has not started its broker."""
    kit = kit.using(management=kit.node.management_url)
    return Reader(page, kit, Board(kit, folder=kit.state / "no node", more=more))


def write_lesson(folder: Path, text: str) -> str:
    """Write a lesson, and return the line of Python that makes it the board's only one."""
    (folder / "mía.ini").write_text(f"[lección]\ntítulo = Mía\n{text}", encoding="utf-8")
    return f"from tools.lessons import parser; parser.FOLDER = Path({str(folder)!r})"


def store_rehearsal(kit: Kit) -> None:
    """Store that the class was left at step 6, and every other lesson up to step 2."""
    done = {name: [lesson.steps[0].title] for name, lesson in LESSONS.items()}
    done[CLASS.name] = [step.title for number, step in enumerate(CLASS.steps) if number != 5]
    kit.state.mkdir(exist_ok=True)
    positions = {CLASS.name: CLASS.steps[5].title}
    (kit.state / "lecciones.json").write_text(json.dumps(done | {"positions": positions}))


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.any_broker
def test_a_class_that_is_prepared_after_a_rehearsal_starts_at_step_one(kit: Kit, page: Any) -> None:
    store_rehearsal(kit)
    reader = at_school(page, kit)
    expect(page.locator("#begin")).to_have_text(f"Seguir en el paso 6 de «{CLASS.title}»")
    page.get_by_text("elegir un experimento").click()
    assert reader.press("Preparar la clase")
    page.goto("about:blank")
    assert reader.board.process.interrupt() == 0
    reader = at_school(page, kit)
    page.get_by_text("elegir un experimento").click()
    expect(page.get_by_role("button", name=AGAIN)).to_have_count(0)
    reader.press("Empezar la lección")
    reader.is_at(0)
    reader.do_task()
    assert kit.depth("analytics_queue") == 1


@pytest.mark.any_broker
@pytest.mark.heavy(reason="it plays a lesson in a browser")
def test_wherever_a_lesson_offers_to_go_on_it_can_also_begin_again(kit: Kit, page: Any) -> None:
    store_rehearsal(kit)
    reader = at_school(page, kit)
    beside_blue_button = page.locator("#welcome .choices").get_by_role("button", name=AGAIN)

    def begins(button: Any, title: str) -> None:
        with page.expect_response("**/do"):
            button.click()
        expect(page.locator("#lesson-name")).to_have_text(title)
        reader.is_at(0)

    page.get_by_text("elegir un experimento").click()
    check_layout(page, "all-begun", PROJECTOR)
    begins(beside_blue_button, CLASS.title)
    reader.do_task()
    assert kit.depth("analytics_queue") == 1
    reader.open(CLASS.name, len(CLASS.steps) - 1)
    reader.press("Siguiente")
    expect(page.locator("#begin")).to_contain_text("Seguir con «1.")
    for screen in reversed(SCREENS):
        check_layout(page, "ending", screen)
    begins(beside_blue_button, LESSONS["01-dos-consumidores.ini"].title)
    assert kit.depth("analytics_queue") == 0
    page.get_by_role("button", name="Lecciones").click()
    title = LESSONS["12-demasiados.ini"].title
    begins(page.locator("#lessons li", has_text=title).get_by_role("button", name=AGAIN), title)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.any_broker
def test_a_reload_in_the_middle_of_a_step_shows_the_same_panel(kit: Kit, page: Any) -> None:
    reader = at_school(page, kit)

    def panel_after_reload() -> str:
        reader.panel()
        before: str = page.inner_text("#lesson")
        page.reload()
        reader.panel()
        assert page.inner_text("#lesson") == before
        return before

    reader.open("12-demasiados.ini", 1)
    assert "vuelve a estar vacía" in panel_after_reload() and kit.depth("email_queue") == 0
    reader.do_task()
    assert "Arrancar email" in reader.panel()["button"]
    assert "vacía" not in panel_after_reload() and kit.depth("email_queue") > 0


@pytest.fixture
def start_outage(own_kit: Kit, page: Any, tmp_path: Path) -> Callable[[], Reader]:
    """Return a function that plays OUTAGE until its subscriber has ended with the broker."""

    def start() -> Reader:
        reader = Reader(page, own_kit, Board(own_kit, more=write_lesson(tmp_path, OUTAGE)))
        reader.press("Empezar la lección")
        reader.do_task()
        reader.do_task()
        has_scripts = "log.latest.scene.programs.some(({ours}) => ours)"
        wait_until(lambda: not on_board(page, has_scripts), "the subscriber to end")
        return reader

    return start


def press_blue_button(reader: Reader, label: str) -> str:
    """Return the question that the board asks instead of acting, or ""."""
    assert label in reader.panel()["button"], reader.text()
    with reader.page.expect_response("**/do") as answer:
        reader.page.locator("#go").click()
    return str(answer.value.json().get("question", ""))


def bind_durable_queue(kit: Kit, name: str) -> None:
    with kit.channel() as channel:
        channel.exchange_declare(EXCHANGE, exchange_type="fanout", durable=True)
        channel.queue_declare(name, durable=True)
        channel.queue_bind(name, EXCHANGE)


@pytest.mark.heavy(reason="it plays a lesson in a browser")
def test_a_subscriber_that_ended_with_the_broker_is_no_stranger_until_one_takes_its_name(
    start_outage: Callable[[], Reader], own_kit: Kit
) -> None:
    reader = start_outage()
    assert press_blue_button(reader, "Registrar") == ""
    expect(reader.page.locator("#go")).to_contain_text("Arrancar el broker")
    reader.do_task()
    assert own_kit.depth("email_queue") == 1
    bind_durable_queue(own_kit, "cupones_queue")
    assert press_blue_button(reader, "Publicar").endswith(f"{INVENTED_USERS}cupones_queue.")
    assert own_kit.depth("cupones_queue") == 0


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.any_broker
def test_while_the_broker_is_down_the_question_names_the_strangers_queues_and_no_other(
    start_outage: Callable[[], Reader], own_kit: Kit
) -> None:
    bind_durable_queue(own_kit, "facturas")
    with own_kit.channel() as channel:  # Its program may declare it again before the event leaves.
        channel.queue_declare("avisos", exclusive=True)
        channel.queue_bind("avisos", EXCHANGE)
        reader = start_outage()
    assert press_blue_button(reader, "Registrar").endswith(f"{INVENTED_USERS}avisos, facturas.")


@pytest.mark.any_broker
@pytest.mark.heavy(reason="it plays a lesson in a browser")
def test_on_a_schools_broker_lesson_10_fits_and_its_copied_line_leads_through_the_board(
    kit: Kit, page: Any
) -> None:
    reader = at_school(page, kit)
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    for name, step in ("02", 0), ("11", 0), ("10", 2), ("10", 1), ("10", 0):
        reader.open(next(each for each in LESSONS if each.startswith(name)), step)
        reader.look(f"school-{name}-{step}")
        expect(page.locator("#next")).to_be_in_viewport(ratio=1)
    page.get_by_role("button", name="Copiar la línea").click()
    expect(page.get_by_role("button", name="Línea copiada")).to_be_visible()
    variable, _, url = page.evaluate("navigator.clipboard.readText()").partition("=")
    assert variable == "RABBITMQ_URL" and BrokerUrl(url).port != BrokerUrl(kit.url).port
    reader.kit = reader.kit.using(url=url)
    reader.do_task()
    assert reader.panel()["done"] and kit.depth("broker_loop_queue") == 1
    expect(page.locator("#lesson-relay")).to_be_hidden()


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.any_broker
def test_the_way_to_the_next_step_stays_in_view_below_a_text_of_any_length(
    kit: Kit, page: Any, tmp_path: Path
) -> None:
    lesson = f"[a]\ncontexto = {'Una frase más. ' * 200}\npregunta = ¿Qué?\nidea = Eso.\n"
    reader = at_school(page, kit, write_lesson(tmp_path, lesson))
    reader.open("mía.ini")
    for screen in SCREENS[:2]:  # On a narrow one, the whole page scrolls.
        page.set_viewport_size(screen)
        expect(page.locator("#next")).to_be_in_viewport(ratio=1)
    reader.press("Ver la respuesta")


def hints_so_far(page: Any) -> list[str]:
    """Return every red sentence that the panel has had since NOTE_HINTS, however briefly."""
    return list(page.evaluate("[...hints].filter(Boolean)"))


@pytest.mark.also_on_rabbitmq("3.10", reason="its quorum queues lose unconfirmed events")
@pytest.mark.heavy(reason="it waits until a task is overdue, and restarts the broker")
def test_when_the_broker_keeps_eight_of_ten_events_lesson_3_offers_to_publish_again(
    own_kit: Kit, page: Any
) -> None:
    reader = Reader(page, own_kit, Board(own_kit))
    api, path = own_kit.node.management, f"policies/{own_kit.vhost}/eight"
    reader.open("03-reinicio.ini", 1)
    definition = {"max-length": 8, "overflow": "drop-head"}
    api.request("PUT", path, {"pattern": "^email_queue$", "definition": definition})
    reader.do_task()
    press_blue_button(reader, "Publicar 5 eventos")
    assert "Publicar 5 eventos" in reader.panel()["button"]
    expect(page.locator("#lesson-detour")).to_contain_text("sean 10 o más (ahora hay 8)")
    assert own_kit.depth("email_queue") == 8
    api.request("PUT", path, {"pattern": "^email_queue$", "definition": {"max-length": 100}})
    reader.do_task()
    reader.do_task()
    assert reader.panel()["done"] and own_kit.depth("email_queue") == 13


@pytest.mark.any_broker
@pytest.mark.heavy(reason="it plays a lesson in a browser")
def test_a_count_that_lasts_less_than_a_second_completes_its_task(
    kit: Kit, page: Any, tmp_path: Path
) -> None:
    lesson = "[a]\nhaz = ritmo 2 -> email listos 3\n  ritmo 2 -> email listos 6\n  ritmo 0\n"
    reader = at_school(page, kit, write_lesson(tmp_path, lesson))
    reader.open("mía.ini")
    press_blue_button(reader, "Publicar 2 por segundo")
    expect(page.locator("#go")).to_contain_text("Dejar de publicar")
    assert kit.depth("email_queue") >= 6


@pytest.mark.also_on_rabbitmq("3.10", reason="it kills the broker")
@pytest.mark.heavy(reason="it kills the broker in a lesson, and waits for its start")
def test_an_event_in_the_outbox_completes_the_task_that_follows_the_kill_of_the_broker(
    own_kit: Kit, page: Any, tmp_path: Path
) -> None:
    lesson = """[a]
haz =
    matar broker -> broker parado
    registrar nombre=Luis -> bandeja 1
    arrancar broker -> bandeja 0, email listos 1
"""
    page.add_init_script(NOTE_HINTS)
    reader = Reader(page, own_kit, Board(own_kit, more=write_lesson(tmp_path, lesson)))
    reader.open("mía.ini")
    reader.do_task()
    press_blue_button(reader, "Registrar a Luis")
    assert "Arrancar el broker" in reader.panel()["button"] and not own_kit.node.running
    expect(page.locator("#outbox")).to_contain_text("Luis")
    reader.do_task()
    assert reader.panel()["done"] and hints_so_far(page) == []
    assert [decode(body).nombre for _, body in own_kit.messages("email_queue")] == ["Luis"]


@pytest.mark.also_on_rabbitmq("3.10", reason="it kills the broker")
@pytest.mark.heavy(reason="its broker takes over 20 s to start")
def test_lesson_15_waits_for_a_broker_that_starts_slowly(
    own_kit: Kit, page: Any, tmp_path: Path
) -> None:
    may_start = tmp_path / "may start"
    page.add_init_script(NOTE_HINTS)
    reader = Reader(page, own_kit, Board(own_kit, more=SLOW_START.format(str(may_start))))
    reader.open("15-bandeja.ini", 1)
    reader.do_task()
    reader.do_task()
    page.locator("#go").click()
    expect(page.locator("#go")).to_contain_text(
        re.compile(r"broker arranque… (2[2-9]|[3-8]\d) s"), timeout=WAIT_S * 1000 / 2
    )
    assert not own_kit.node.running
    may_start.touch()
    assert reader.panel()["done"] and hints_so_far(page) == []
    own_kit.wait_for_depth("loyalty_queue", 1)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.also_on_rabbitmq("3.10", reason="the page follows a dead letter")
def test_a_reloaded_panel_offers_the_replay_once_the_page_has_read_the_log(
    kit: Kit, page: Any
) -> None:
    reader = at_school(page, kit)
    reader.open("08-reenviar.ini", 1)
    reader.do_task()
    streams: list[Any] = []  # Holding it back is as good as the long log of an earlier lesson.
    page.route("**/log?*", lambda route: streams.append(route))
    page.add_init_script(NOTE_HINTS)
    page.reload()
    wait_until(lambda: page.title() and streams, "the page to ask for the log")
    beginning = json.dumps([{"scene": reader.board.scene(lambda _: True)}])
    streams[0].fulfill(content_type="text/event-stream", body=f"retry: 50\ndata: {beginning}\n\n")
    expect(page.locator("#dead-acts button").first).to_have_attribute("aria-disabled", "true")
    for _ in range(2):  # The panel has shown one answer by the time that it gets the next.
        page.wait_for_event("response", lambda response: response.url.endswith("/lesson"))
    assert "de nuevo" not in page.inner_text("#go") and kit.depth("dead_letter_queue") == 1
    wait_until(lambda: page.title() and streams[1:], "the page to ask for the rest")
    streams[1].continue_()
    assert "Reenviar los mensajes fallidos" in reader.panel()["button"]
    assert hints_so_far(page) == []
    kit.run_ok("dead_letter_consumer.py", "--discard", "--yes")
    expect(page.locator("#lesson-detour")).to_have_text("No hay mensajes fallidos.")
    assert "Empezar el paso de nuevo" in reader.panel()["button"]


@pytest.mark.any_broker
@pytest.mark.heavy(reason="it starts two boards")
def test_a_board_that_was_closed_in_lesson_13_names_it_and_goes_on_there(
    kit: Kit, page: Any
) -> None:
    store_rehearsal(kit)
    lesson = LESSONS["13-nuevo-suscriptor.ini"]
    reader = at_school(page, kit)
    reader.open(lesson.name, 1)
    before = reader.panel()
    page.goto("about:blank")
    assert reader.board.process.interrupt() == 0
    reader = at_school(page, kit)
    label = f"Seguir en el paso 2 de «{lesson.title}»"
    expect(page.locator("#begin")).to_have_text(label)
    for screen in reversed(SCREENS):
        check_layout(page, "interrupted", screen)
    reader.press(label)
    reader.is_at(1)
    assert reader.panel() == before and kit.consumers("email_queue") == 1


@pytest.mark.any_broker
@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_copy_of_a_lesson_is_listed_last_and_an_interrupted_one_stays_so_with_an_error(
    kit: Kit, tmp_path: Path
) -> None:
    more = write_lesson(tmp_path, "[a]\n")
    (tmp_path / "mía.ini").copy(tmp_path / "mía - copia.ini")
    (tmp_path / "otra.ini").write_text("[a]\n[b]\n")
    board = Board(kit, folder=kit.state / "no node", more=more)
    lessons = json.loads(board.page.ask("GET", "lesson?list")[1])["lessons"]
    assert [(lesson["name"], lesson["title"]) for lesson in lessons] == [
        ("mía.ini", "Mía"),
        ("otra.ini", "otra"),
        ("mía - copia.ini", "Mía (mía - copia.ini)"),
    ]
    board.page.reply(do="lesson", lesson="otra.ini")
    for name in "mía - copia.ini", "otra.ini":
        (tmp_path / name).write_text("[a]\npregunat = ¿Qué?\n", encoding="utf-8")
    _, interrupted, copy = json.loads(board.page.ask("GET", "lesson?list")[1])["lessons"]
    assert "otra.ini" in interrupted["problem"] and interrupted["is_interrupted"]
    assert "copia" in copy["problem"] and not copy["is_interrupted"]


@pytest.mark.any_broker
@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_step_of_text_stops_the_publisher_of_the_step_before_and_keeps_its_consumer(
    kit: Kit, tmp_path: Path
) -> None:
    lesson = "[a]\ncon = loyalty\nhaz = ritmo 2 -> email listos 999\n[b]\nidea = Eso.\n"
    board = Board(kit, folder=kit.state / "no node", more=write_lesson(tmp_path, lesson))
    board.page.agree(do="lesson", lesson="mía.ini")
    board.page.agree(do="rate", rate=2)

    def roles(scene: dict) -> list[str]:
        return [each["role"] for each in scene["programs"] if each["ours"] and not each["gone"]]

    publishing = board.scene(lambda scene: "publisher" in roles(scene))
    board.page.agree(do="lesson", lesson="mía.ini", step=1)
    board.scene(lambda scene: scene["n"] > publishing["n"] and roles(scene) == ["consumer"])
    assert kit.consumers("loyalty_queue") == 1


@pytest.mark.any_broker
@pytest.mark.heavy(reason="it plays a lesson in a browser")
def test_closing_more_controls_leaves_nothing_of_a_queue_that_the_step_does_not_show(
    kit: Kit, page: Any
) -> None:
    with kit.channel() as channel:
        channel.queue_declare("ventas", durable=True)
    kit.publish(b"", queue="ventas")
    reader = at_school(page, kit)
    page.set_viewport_size(SCREENS[1])
    reader.open(CLASS.name)
    page.get_by_role("button", name="Más controles").click()
    page.get_by_text("+1", exact=True).scroll_into_view_if_needed()
    page.get_by_role("button", name="Más controles").click()
    expect(page.locator(".counter")).to_have_count(0)
    expect(page.locator("#publishers")).to_be_in_viewport(ratio=1)


@pytest.mark.any_broker
@pytest.mark.heavy(reason="it plays a lesson in a browser")
def test_with_more_controls_the_names_of_lessons_10_and_14_can_be_read_on_every_screen(
    own_kit: Kit, page: Any
) -> None:
    reader = Reader(page, own_kit, Board(own_kit))
    for name in "10-tres-maneras.ini", "14-claves.ini":
        reader.open(name)
        reader.do_task()
        page.get_by_role("button", name="Más controles").click()
        for screen in SCREENS:
            page.set_viewport_size(screen)
            page.evaluate(NEXT_FRAMES)
            assert page.evaluate(BROKEN_NAMES) == [], screen
