"""The lessons as a class meets them, in Chromium: rehearsed, reloaded, and on a school's broker."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from common.exchange import EXCHANGE
from terminal.urls import BrokerUrl
from tests.support.board_process import Board
from tests.support.browser import PROJECTOR, SCREENS, check_layout, expect, on_board
from tests.support.kit import Kit
from tests.support.lesson_reader import LESSONS, Reader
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
    """Store that the class was played without step 6, and every other lesson up to step 2."""
    done = {name: [lesson.steps[0].title] for name, lesson in LESSONS.items()}
    done[CLASS.name] = [step.title for number, step in enumerate(CLASS.steps) if number != 5]
    kit.state.mkdir(exist_ok=True)
    (kit.state / "lecciones.json").write_text(json.dumps(done | {"positions": {CLASS.name: None}}))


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
