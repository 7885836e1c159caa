"""A teacher's lesson in Chromium: it does what its file says, and goes on where it was left."""

import json
import re
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from terminal.urls import BrokerUrl
from tests.support.board_process import Board
from tests.support.browser import SCREENS, check_layout, expect, on_board
from tests.support.lesson_reader import Reader
from tests.support.waiting import wait_until
from tools.board.scripts import STOP_TIMEOUT_S

pytestmark = pytest.mark.any_broker

QUESTIONS = "".join(f"[{n}]\npregunta = ¿Cuál es la {n}?\nidea = Secreto {n}.\n" for n in (1, 2, 3))
PREDICTION = """[a]
con = email, loyalty
pregunta = ¿Quién lo recibe?
opciones =
    Solo email
    * Los dos
haz =
    publicar -> email: ack, loyalty: ack
    parar email -> email consumidores 0
"""
CONSUMERS = """log.latest.scene.programs
    .filter(({role, gone}) => role === "consumer" && !gone).map(({queue}) => queue).sort()"""


@pytest.fixture
def start(kit, page, tmp_path):
    """Return a function that starts a board whose only lesson has this text."""
    kit = kit.using(management=kit.node.management_url)

    def start(text):
        (tmp_path / "mía.ini").write_text(f"[lección]\ntítulo = Mía\n{text}", encoding="utf-8")
        more = f"from tools.lessons import parser; parser.FOLDER = Path({str(tmp_path)!r})"
        return Reader(page, kit, Board(kit, folder=kit.state / "no node", more=more))

    return start


def resume(reader, label, step):
    reader.page.get_by_role("button", name="Lecciones").click()
    expect(reader.page.locator("#lessons strong")).to_have_text(label)
    reader.press(re.compile("^Mía"))
    reader.is_at(step)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_lesson_goes_on_at_the_skipped_step_and_where_it_was_left_the_second_time(start):
    reader = start(QUESTIONS)
    reader.press("Empezar la lección")
    for name in "Ver la respuesta", "Continuar", "Siguiente", "Ver la respuesta":
        reader.press(name)
        reader.panel()
    resume(reader, "✓ falta el paso 2", 1)
    for name in "Ver la respuesta", "Continuar", "Ver la respuesta":
        reader.press(name)
    resume(reader, "✓ hecho", 0)
    reader.press("Siguiente")
    assert reader.board.page.do(do="leave")[0] == 200
    reader.page.goto("about:blank")
    assert reader.board.process.interrupt() == 0
    reader = start(QUESTIONS)
    reader.page.get_by_text("elegir un experimento").click()
    reader.press("Mía ✓ paso 2 de 3")
    reader.is_at(1)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.parametrize("step", [0, 1])
def test_the_blue_button_of_a_new_board_goes_on_at_the_step_that_was_left(start, step):
    reader = start(QUESTIONS)
    reader.open("mía.ini", step)
    reader.page.goto("about:blank")
    assert reader.board.process.interrupt() == 0
    reader = start(QUESTIONS)
    reader.press(f"Seguir en el paso {step + 1} de «Mía»")
    reader.is_at(step)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_after_the_end_of_a_lesson_the_blue_button_offers_no_step_that_was_skipped(
    start: Callable[[str], Reader],
) -> None:
    reader = start(QUESTIONS)
    for name in "Empezar la lección", "Ver la respuesta", "Continuar", "Siguiente":
        reader.press(name)
        reader.panel()
    reader.press("Siguiente")
    reader.press("Tablero libre")
    reader.page.get_by_role("button", name="Lecciones").click()
    expect(reader.page.locator("#lessons strong")).to_have_text("✓ falta el paso 2")
    reader.press("Empezar la lección")
    reader.is_at(0)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_on_somebody_elses_broker_the_panel_gives_the_line_that_a_command_needs(start):
    command = "python events_publisher_levels.py --level 3 --nombre Ana --email ana@eco.com"
    reader = start(f"[a]\nhaz = $ {command} -> 1 evento\n")
    reader.press("Empezar la lección")
    reader.panel()
    port = re.search(r"RABBITMQ_URL=\S+:(\d+)/", reader.page.inner_text("#lesson-setting"))[1]
    reader.look_on_all_screens("relay-line")
    reader.kit = reader.kit.using(
        url=BrokerUrl(reader.kit.url).with_address("127.0.0.1", int(port))
    )
    reader.do_task()
    assert reader.panel()["done"] and reader.kit.depth("email_queue") == 1


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_on_somebody_elses_broker_the_panel_says_that_it_cannot_restart_it(start):
    reader = start(f"[a]\nhaz = reiniciar -> broker reiniciado\n{QUESTIONS}")
    page = reader.page
    reader.press("Empezar la lección")
    reader.panel()
    page.locator("#go").click()
    expect(page.locator("#lesson-detour")).to_contain_text("no puede pararlo ni arrancarlo")
    assert "Esperando" not in reader.text() and not reader.panel()["button"]
    assert reader.kit.depth("email_queue") == 0  # It still answers.
    reader.press("Siguiente")
    reader.is_at(1)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_misspelt_note_behind_a_space_is_named_and_stays_off_the_wall(start):
    reader = start(
        "[a]\npregunta = ¿Cuántos?\n nota = Son tres.\n"
        "colas = quorum\n has = publicar -> 1 evento\n"
    )
    page = reader.page
    page.get_by_text("elegir un experimento").click()
    expect(page.locator("#lessons .warning")).to_contain_text(["línea 5, «nota»", "línea 7, «has»"])
    reader.press("Mía")
    assert reader.panel()["question"] == "¿Cuántos?" and "Son tres" not in reader.text()
    reader.do_task()
    assert reader.kit.depth("email_queue") == 1


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_stuck_consumer_whose_connection_was_cut_is_there_at_once_in_the_next_step(start):
    reader = start(
        "[a]\ncon = email atascado\nhaz =\n publicar -> email sin-ack 1\n"
        " cortar email -> email: recibe vuelve\n"
        "[b]\ncon = email atascado\nhaz = acelerar email -> email: ack\n"
    )
    reader.press("Empezar la lección")
    reader.play_step()
    pressed_at = time.monotonic()
    reader.press("Continuar")
    assert time.monotonic() - pressed_at < STOP_TIMEOUT_S
    reader.is_at(1)
    expect(reader.page.locator("#diagram")).not_to_contain_text("sin conexión")
    reader.play_step()
    reader.kit.wait_for_depth("email_queue", 0)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_the_consumers_the_name_and_the_number_of_events_are_those_of_the_file(start):
    reader = start("[a]\ncon = email loyalty\nhaz = publicar cuántos=3 nombre=Juan -> 3 eventos\n")
    page = reader.page
    reader.press("Empezar la lección")
    assert not reader.panel()["done"]
    wait_until(
        lambda: on_board(page, CONSUMERS) == ["email_queue", "loyalty_queue"], "both consumers"
    )
    with page.expect_request("**/do") as request:
        reader.do_task()
    assert "nombres" not in json.loads(request.value.post_data)
    assert reader.panel()["done"]
    reader.kit.wait_for_depth("analytics_queue", 3)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_consumer_in_a_terminal_stands_for_only_one_of_those_that_a_step_lists(start):
    reader = start("[a]\ncon = email, email\nhaz = publicar -> email: ack\n")
    notice = reader.board.scene(lambda scene: "RABBITMQ_URL=" in scene["notice"])["notice"]
    reader.kit.using(url=notice.partition("RABBITMQ_URL=")[2]).start_consumer("email")
    reader.board.scene(lambda scene: any(each["queue"] for each in scene["programs"]))
    reader.press("Empezar la lección")
    wait_until(lambda: on_board(reader.page, CONSUMERS) == ["email_queue"] * 2, "two consumers")


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_prediction_stands_once_the_step_has_begun_and_a_late_one_is_not_praised(start):
    reader = start(PREDICTION)
    right = reader.page.get_by_role("button", name="Los dos")
    reader.press("Empezar la lección")
    right.click()
    reader.page.get_by_role("button", name="Solo email").click()
    reader.do_task()
    reader.page.reload()
    reader.panel()
    right.click(force=True)
    reader.look("ruled-out")
    reader.do_task()
    assert reader.panel()["verdict"] == "Dijiste «Solo email». La respuesta es «Los dos»."
    reader.press("Repetir")
    reader.do_task()
    right.click()
    reader.do_task()
    assert reader.panel()["verdict"] == "Dijiste «Los dos». La respuesta es «Los dos»."


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.parametrize("how", ["1", "Enter", "click"])
def test_a_doubled_press_of_continue_keeps_the_next_answer_hidden(start, how):
    reader = start(QUESTIONS)
    page = reader.page
    reader.press("Empezar la lección")
    reader.press("Ver la respuesta")
    assert reader.panel()["button"] == "Continuar"
    # The page's clock stands still, so the second press is a repeat on a slow machine too.
    page.evaluate("() => { const now = performance.now(); performance.now = () => now; }")
    for label in "Continuar", "Ver la respuesta":
        expect(page.locator("#lesson:not([inert]) #go")).to_contain_text(label)
        if how == "click":
            page.locator("#go").click(force=True)
        else:
            page.locator("#go").press(how)
    page.evaluate("delete performance.now")
    panel = reader.panel()
    assert (panel["number"], panel["button"]) == ("Paso 2 de 3", "Ver la respuesta")
    assert "Secreto 2" not in reader.text()
    page.keyboard.press("1")
    expect(page.get_by_text("Secreto 2")).to_be_visible()


def test_the_list_names_a_word_without_effect_and_is_closed_without_leaving_the_step(start):
    reader = start(QUESTIONS + "con = email\n")
    page = reader.page
    reader.open("mía.ini", 1)
    page.get_by_role("button", name="Lecciones").click()
    expect(page.locator("#lessons")).to_contain_text("Aviso: línea 12, «con» solo sirve")
    for screen in SCREENS:
        check_layout(page, "list", screen)
    page.get_by_role("button", name="Cerrar").click()
    expect(page.get_by_role("dialog")).to_be_hidden()
    reader.is_at(1)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_an_error_in_the_first_lesson_is_in_view_and_no_other_lesson_takes_its_place(
    start: Callable[[str], Reader], tmp_path: Path
) -> None:
    (tmp_path / "otra.ini").write_text(QUESTIONS, encoding="utf-8")
    reader = start("[a]\npregunat = ¿Qué?\n")
    page = reader.page
    expect(page.get_by_text(re.compile("mía.ini, línea 4.*«pregunat»"))).to_be_in_viewport(ratio=1)
    expect(page.get_by_role("dialog").get_by_role("button")).to_have_text(["Tablero libre"])
    check_layout(page, "error", SCREENS[-1])
    (tmp_path / "mía.ini").write_text("[a]\npregunta = ¿Qué?\n", encoding="utf-8")
    (tmp_path / "otra.ini").write_text("hola", encoding="utf-8")
    page.reload()
    reader.press("Empezar la lección")
    assert reader.panel()["question"] == "¿Qué?"
