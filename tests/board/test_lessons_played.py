"""Play every lesson to its end in a real Chromium, following only the instructions on the page.

KIT_PICTURES=FOLDER saves a screenshot of each task, and of each step's end on three screens.
--record writes docs/img/leccion.png.
"""

import re

import pytest

from tests.support.board_process import Board
from tests.support.browser import (
    dot,
    expect,
    has_totals,
    on_board,
)
from tests.support.kit import Kit
from tests.support.lesson_reader import LESSONS, PICTURES, SETTLED, WAIT_S, Reader
from tests.support.mail_server import MailServer
from tests.support.paths import ROOT
from tests.support.waiting import wait_until
from tools.brokers.private.node import new_node

# The class, and the experiments that show what a version of RabbitMQ may change
ON_EVERY_VERSION = ("00", "02", "03", "04", "10")
IN_CI = "02", "03", "07", "13"
# The binding keys that must be highlighted at the end of a step, from top to bottom
MATCHED_KEYS = {
    "14-00": ["pago.hecho"],
    "14-01": ["usuario.creado", "usuario.#"],
    "14-02": ["usuario.#"],
}


# What the marked line of code must say at the end of a step
CAPTIONS = {
    "05-01": "sin más reintentos, lo aparta",
    "08-01": "lo aparta como fallido",
    "10-01": "lo rechaza, y el broker lo aparta",
}
# Every consumer of a lesson passes through the board, so this sentence must not even flash.
WATCH_FOR_OUTSIDE_CONSUMER = """new MutationObserver(() => {
    if (document.body?.textContent.includes("su consumidor no pasa por el tablero")) {
        sessionStorage.outsideConsumer = document.getElementById("diagram").innerText;
    }
}).observe(document, {childList: true, subtree: true})"""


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


def lesson_parameter(name):
    if name.startswith(ON_EVERY_VERSION):
        reason = "what it shows depends on the version"
        marks = [
            pytest.mark.also_on_rabbitmq("3.10", reason=reason),
            pytest.mark.heavy("3.10", reason="it repeats a whole lesson"),
        ]
    else:
        marks = [pytest.mark.any_broker]
    if not name.startswith(IN_CI):
        marks.append(pytest.mark.heavy(reason="CI plays other lessons"))
    return pytest.param(LESSONS[name], id=name, marks=marks)


def test_two_clicks_lead_to_the_first_event(reader, request):
    page = reader.page
    expect(page.get_by_role("dialog").get_by_role("button")).to_have_text(
        ["Empezar la lección", "Tablero libre"]
    )
    assert reader.press("Empezar la lección") is None
    reader.do_task()
    reader.kit.wait_for_depth("analytics_queue", 1)
    expect(page.get_by_text("lealtad activada para Ana")).to_be_visible()
    expect(page.get_by_text("100 puntos")).to_be_visible()
    expect(page.locator("#code .marked")).to_contain_text("basic_ack")
    for button, has_mark in ("#back", False), ("#live", True):
        page.locator(button).dispatch_event("click")
        expect(page.locator("#code .captioned .caption")).to_be_visible(visible=has_mark)
    if request.config.getoption("--record"):
        page.get_by_role("button", name="Los dos").click()
        page.screenshot(path=ROOT / "docs" / "img" / "leccion.png")
    expect(page.get_by_text("Cuenta el caso")).to_be_hidden()
    page.get_by_role("button", name="Notas").click()
    expect(page.get_by_text("Cuenta el caso")).to_be_visible()


@pytest.mark.parametrize("lesson", [lesson_parameter(name) for name in LESSONS])
def test_a_lesson_is_played_to_its_end_and_can_be_read_on_every_screen(
    reader, lesson, smtp_python, tmp_path
):
    reader.page.add_init_script(WATCH_FOR_OUTSIDE_CONSUMER)
    reader.open(lesson.name)
    expect(reader.page.locator("#lesson-name")).to_have_text(lesson.title)
    with MailServer(smtp_python, tmp_path / "mail") as reader.mail:
        for number, step in enumerate(lesson.steps):
            reader.is_at(number)
            name = f"{lesson.name[:2]}-{number:02}"
            if step.choices.texts:
                reader.look_on_all_screens(f"{name}-start")
                expect(reader.page.locator("#flowchart :is(.good, .bad)")).to_have_count(0)
                reader.page.locator("#lesson-choices button").first.click()
            if not reader.play_step(f"{name}-task"):
                assert "4.3" in step.context and reader.kit.node.ctl("version") < "4.3"
                reader.press("Siguiente")
                continue
            panel = reader.panel()
            assert [panel["question"], panel["text"]] == [
                " ".join(text.replace("`", "").split()) for text in (step.question, step.conclusion)
            ]
            assert panel["done"] == ("✓ hecho" if step.tasks else "")
            assert ("Acertaste" in panel["verdict"]) == (step.choices.right == 0)
            if name in CAPTIONS:
                expect(reader.page.locator("#code .captioned")).to_contain_text(CAPTIONS[name])
            reader.sees(step, *PICTURES.get(name, ()))
            if name in SETTLED:
                has_totals(reader.page.locator(".consumers"), *SETTLED[name])
            if step.tasks:
                reader.sees_highlighted(MATCHED_KEYS.get(name, []))
            reader.look_on_all_screens(f"{name}-end")
            assert reader.press(panel["button"]) is None  # all that it deletes is its own
    expect(reader.page.get_by_role("dialog")).to_contain_text("Lo que has aprendido")
    reader.look_on_all_screens(f"{lesson.name[:2]}-summary")
    is_last = lesson.name == max(LESSONS)
    expect(reader.page.get_by_role("dialog")).to_contain_text(
        "kit.py build" if is_last else "Seguir con «"
    )
    assert reader.page.evaluate("sessionStorage.outsideConsumer") is None
    assert not (reader.kit.state / "users.db").exists()  # that file is the student's
    assert lesson.name in (reader.kit.state / "lecciones.json").read_text()
    if not is_last:
        assert reader.press(re.compile("^Seguir con")) is None  # nor does the next one ask


@pytest.mark.heavy(reason="it plays a lesson again, with a wrong turn")
@pytest.mark.any_broker
def test_who_fails_everybody_is_told_so_and_a_terminal_completes_the_step(reader):
    reader.open("05-reintento.ini")
    hint = reader.page.get_by_text("Lo has publicado para todos; repítelo solo para email.")
    reader.kit.run_ok("simulate_fail_publisher.py")
    expect(hint).to_be_visible()
    reader.kit.wait_for_depth("dead_letter_queue", 2)
    assert not reader.panel()["done"]
    reader.kit.run_ok("simulate_fail_publisher.py", "--mode=flaky", "--times=2", "--consumer=email")
    expect(reader.page.get_by_text("✓ hecho")).to_be_visible()
    expect(hint).to_be_hidden()


@pytest.mark.heavy(reason="it plays a lesson again, with a wrong turn")
@pytest.mark.any_broker
def test_who_stops_instead_of_killing_is_told_so_and_can_repeat(reader):
    reader.open("09-sin-ack.ini")
    reader.do_task()
    reader.page.get_by_role("button", name="Más controles").click()
    reader.press("Parar email")
    expect(reader.page.get_by_text("Has pulsado «Parar» de email")).to_be_visible()
    reader.page.get_by_role("button", name="Más controles").click()
    reader.kit.publish_event()  # the lesson did not publish this one, so it must ask
    assert "2 en loyalty_queue" in reader.press("Repetir")
    assert reader.panel()["button"] == "Publicar un evento"
    reader.play_step()
    assert reader.panel()["done"] == "✓ hecho"


@pytest.mark.heavy(reason="it plays the lesson on mail again, without a server")
@pytest.mark.any_broker
def test_who_has_no_mail_server_is_told_so_and_then_to_stop_its_consumer(
    reader, smtp_python, tmp_path
):
    page, hint = reader.page, reader.page.locator("#lesson-detour")
    reader.open("11-correo.ini")
    with MailServer(smtp_python, tmp_path / "mail") as reader.mail:
        reader.do_task()
        reader.do_task()
        reader.press("Ya está")  # although the server is not running
        assert "arreglada" not in reader.panel()["text"]
        reader.press("Reenviar los mensajes fallidos")
        expect(page.locator("#code .captioned")).to_contain_text("pide un reintento")
        assert "No hay más reintentos" not in page.inner_text("#diagram")
        expect(hint).to_contain_text(
            re.compile("no está arreglada.*«Siguiente»"), timeout=WAIT_S * 1000
        )
        assert dot(page, "mensaje fallido").count() == 1  # the hint has waited for the picture
        expect(page.locator("#code .captioned")).to_contain_text("sin más reintentos")
        assert "mailpit" in reader.panel()["command"]
        reader.do_task()  # now the server starts
        expect(hint).to_be_empty()
        reader.do_task()
        assert "Ctrl-C" in reader.panel()["instruction"] and len(reader.mail.messages()) == 1
        reader.open("12-demasiados.ini")
        expect(hint).to_contain_text("Hay otro email en una terminal")
        assert reader.terminal.interrupt() == 0
        expect(hint).to_be_empty()
    expect(page.locator("#go")).to_contain_text("Publicar 3 por segundo")


@pytest.mark.heavy(reason="it plays a step of a lesson again, with a reload")
@pytest.mark.any_broker
def test_the_words_wait_for_the_picture_and_a_guess_outlives_a_reload(reader):
    page = reader.page
    reader.open("08-reenviar.ini", 1)
    page.get_by_role("button", name="Sale bien").click()
    page.reload()
    reader.do_task()
    assert dot(page, "mensaje fallido").count() == 1  # at the moment that the panel goes on
    reader.do_task()
    assert "Dijiste «Sale bien»" in reader.panel()["verdict"]
    assert reader.press("Anterior") is None  # all that it deletes is its own
    reader.is_at(0)
    assert reader.kit.depth("dead_letter_queue") == 0


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.any_broker
def test_a_command_is_copied_and_a_key_reaches_a_button_that_is_put_away(reader):
    page = reader.page
    reader.open("02-no-estaba.ini")
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    page.get_by_role("button", name="Copiar el comando").click()
    expect(page.get_by_role("button", name="Copiado")).to_be_visible()
    assert page.evaluate("navigator.clipboard.readText()") == reader.panel()["command"]
    has_caught_up = "log.last >= (await (await fetch('lesson')).json()).since"
    wait_until(lambda: on_board(page, has_caught_up), "the reloaded page to have read the log")
    button_of_key = page.locator(':not([inert] *, [hidden])[data-key="a"]').first
    expect(button_of_key).to_have_attribute("aria-label", "Arrancar loyalty")  # It is drawn later.
    page.keyboard.press("a")
    expect(page.get_by_role("button", name="Arrancar loyalty")).to_be_focused()


@pytest.mark.heavy(reason="it kills the broker in a lesson, and waits for its start")
@pytest.mark.any_broker
def test_after_the_broker_is_killed_the_next_button_starts_it(reader):
    reader.open("03-reinicio.ini", 1)
    reader.do_task()
    reader.do_task()
    assert reader.board.page.do(do="broker", act="kill")[0] == 200
    expect(reader.page.locator("#lesson-detour")).to_contain_text("El broker está parado")
    with reader.page.expect_response("**/do", timeout=WAIT_S * 1000):
        reader.page.locator("#go").click()
        expect(reader.page.locator("#go")).to_contain_text("Esperando a que el broker arranque")
    expect(reader.page.locator("#lesson-detour")).to_be_empty()


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.any_broker
def test_preparing_the_class_says_what_it_deletes_and_does_nothing_without_a_yes(reader):
    kit, page = reader.kit, reader.page
    reader.open("01-dos-consumidores.ini")
    reader.do_task()
    kit.start_consumer("email")
    page.get_by_role("button", name="Lecciones").click()
    page.get_by_role("button", name="Preparar la clase").click()
    expect(page.get_by_role("dialog")).to_contain_text(re.compile("1 en analytics_queue.*Detén tú"))
    page.get_by_role("button", name="Cancelar").click()
    assert kit.depth("analytics_queue") == 1
    page.get_by_role("button", name="Lecciones").click()
    reader.press("Preparar la clase")
    assert kit.depth("analytics_queue") == kit.depth("loyalty_queue.retry.4s") == 0
    wait_until(
        lambda: not on_board(page, "log.latest.scene.programs.some(({ours}) => ours)"),
        "the board's consumers to end",
    )


@pytest.mark.heavy(reason="it plays a lesson with 5000 events")
@pytest.mark.any_broker
def test_a_teachers_lesson_shows_its_warning_and_plays_with_5000_events(kit, page, tmp_path):
    (tmp_path / "mía.ini").write_text(
        "[lección]\ntítulo = Mía\n[Muchos]\nhaz = publicar cuántos=5000 -> email listos 5000\n"
        "[Tu cola]\nhaz = publicar -> mi_cola listos 1\n",
        encoding="utf-8",
    )
    kit = kit.using(management=kit.node.management_url)
    more = f"from tools.lessons import parser; parser.FOLDER = Path({str(tmp_path)!r})"
    reader = Reader(page, kit, Board(kit, folder=kit.state / "no node", more=more))
    page.get_by_text("elegir un experimento").click()
    expect(page.get_by_role("listitem")).to_contain_text("Aviso: línea 6, la cola «mi_cola»")
    reader.look_on_all_screens("warning")
    reader.press("Mía")
    reader.do_task()
    assert reader.panel()["done"] and kit.depth("email_queue") == 5000


@pytest.mark.heavy(reason="it replaces all queues twice under a lesson")
def test_who_leaves_among_classic_queues_gets_the_usual_ones_back(reader):
    reader.open("03-reinicio.ini")
    reader.page.get_by_role("button", name="Más controles").click()
    reader.press("Salir")
    reader.kit.publish_event()
    reader.kit.run_ok("loyalty_consumer_simple.py", "--limit", "1")
    reader.kit.wait_for_depth("loyalty_queue", 0)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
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
