"""What the page says about a message is what happened to it, on a real broker and in Chromium."""

import re

import pytest

from tests.support.browser import (
    EMAIL,
    box,
    comes_into,
    dot,
    expect,
    has_totals,
    inside,
    on_board,
    was_shown,
)
from tests.support.own_programs import Student
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.any_broker,
    pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated"),
]

DLQ = "dead_letter_queue"


@pytest.fixture
def student(kit, page):
    return Student(kit, page, empty=False)


def make_dead_letters(student, count):
    """Let email fail for good with some events, and stop it."""
    board, page = student.board, student.page
    board.page.agree(do="start", consumer="email")
    board.page.agree(do="fail", mode="permanent", consumer="email", count=count)
    expect(page.locator(".dot.dead")).to_have_count(count)
    programs = on_board(page, "log.latest.scene.programs")
    [email] = [program for program in programs if program["role"] == "consumer"]
    board.page.do(do="stop", program=email["id"])


def history(page):
    return page.locator("#life .what")


def save(student, folder):
    file = folder / "tablero.html"
    with student.page.expect_download() as download:
        student.page.locator("#save").dispatch_event("click")
    download.value.save_as(file)
    return file


def press_discard(page):
    page.get_by_role("button", name="Descartar mensajes fallidos").dispatch_event("click")
    expect(page.locator("#question h2")).to_have_text("¿Descartar?")


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_dead_letter_has_the_words_of_its_mode_and_a_cancelled_discard_changes_none(student):
    page = student.page
    make_dead_letters(student, 2)
    page.locator(".dot.dead").first.click()
    reason = page.locator("#life .news-line")
    expect(reason).to_contain_text("email falló: no tiene arreglo (simulado).")
    assert "falla siempre" not in str(on_board(page, "log.entries"))
    before = history(page).all_inner_texts()
    last = on_board(page, "log.last")

    press_discard(page)
    page.locator("#question .cancel").click()
    student.kit.wait_for_depth(DLQ, 2)
    student.board.page.agree(do="publish", level=3, count=1, nombre="Zoe")
    comes_into(page, "Zoe", "email_queue")  # so the page has all that came before
    expect(reason).to_contain_text("no tiene arreglo")
    expect(history(page)).to_have_text(before)
    steps = on_board(page, "log.between(argument, log.last).map(({step}) => step?.name)", last)
    assert set(steps) <= {None, "Zoe"}

    press_discard(page)
    page.get_by_role("button", name="Sí, borrarlos").click()
    expect(history(page)).to_have_text([*before, "sin ack", "borrado"])
    expect(page.locator(".dot.dead")).to_have_count(0)
    student.kit.wait_for_depth(DLQ, 0)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.parametrize("by_kit", [True, False])
def test_a_replayed_dead_letter_is_not_said_to_be_deleted(student, by_kit):
    page = student.page
    make_dead_letters(student, 1)
    if by_kit:
        student.board.page.agree(do="replay")
    else:
        with student.connect("rescate") as connection:
            channel = connection.channel()
            method, properties, body = channel.basic_get(DLQ)
            channel.basic_publish("", "email_queue", body, properties)
            channel.basic_ack(method.delivery_tag)
    was_shown(page, "en email_queue, reenviado")
    expect(page.locator(".dot:is(.dead, .held, .gone, .published)")).to_have_count(0)

    def waiting():
        return [
            each for each in dot(page, "Prueba").all() if inside(each, box(page, "email_queue"))
        ]

    wait_until(waiting, "the replay in its queue")
    waiting()[0].click()
    expect(page.locator("#life .steps")).to_contain_text(re.compile("mensaje fallido.*reenviado"))
    assert "borrado" not in history(page).all_inner_texts()
    expect(box(page, DLQ)).not_to_contain_text("borrado")


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_failed_message_without_an_id_is_not_counted_as_processed(student):
    student.board.page.agree(do="start", consumer="email")
    with student.connect("registro") as connection:
        for _ in range(2):
            connection.channel().basic_publish("user_events", "", b'{"user": "ana"}')
    student.kit.wait_for_depth(DLQ, 2)
    has_totals(box(student.page, EMAIL), "2 fallos")


def test_a_password_is_neither_on_the_wall_nor_in_the_saved_file(student, tmp_path):
    with student.connect("registro") as connection:
        channel = connection.channel()
        channel.queue_declare("altas", durable=True)
        channel.basic_publish("", "altas", b'{"user": "ana", "password": "gato-7351"}')
        channel.basic_publish("user_events", "", b'"clave=gato-7351"')
    was_shown(student.page, r'"user": "ana", "password": "\*\*\*"', r"clave=\*\*\*")
    assert "gato-7" not in str(student.page.evaluate("[...shown]"))
    assert "gato-7" not in save(student, tmp_path).read_text(encoding="utf-8")


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_stepping_through_a_saved_file_tells_one_publication_once(student, tmp_path):
    page = student.page
    student.board.page.agree(do="publish", level=3, count=1, nombre="Zoe")
    confirms = "log.entries.filter(({step}) => step?.why.includes('confirma a')).length"
    wait_until(lambda: on_board(page, confirms) == 3, "the confirm")
    page.goto(save(student, tmp_path).as_uri())

    def press(button):
        told = []
        for _ in range(5):
            page.locator(button).click()
            told += re.findall(
                "lo publica|pone una copia|confirma a|Todavía", page.inner_text("#news")
            )
        return told

    copies = ["pone una copia"] * 3
    assert press("#back") == [*copies, "lo publica", "Todavía"]
    assert press("#forward") == ["lo publica", *copies, "confirma a"]
    expect(page.locator(".dot.queued")).to_have_count(3)
