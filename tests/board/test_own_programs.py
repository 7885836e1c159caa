"""The board draws programs that know nothing of the kit, on a real broker and in a real Chromium.

KIT_PICTURES=FOLDER saves a screenshot of each on three screens. --record writes
docs/img/tablero-propio.png and docs/img/tablero-curso.png.
"""

import json
import re
import sys

import pika
import pytest

from terminal.management import ALL_PERMISSIONS
from terminal.urls import BrokerUrl
from tests.support import course_project, handout_project
from tests.support.browser import (
    EMAIL,
    NEXT_FRAMES,
    PROJECTOR,
    box,
    check_layout,
    dot,
    expect,
    has_totals,
    inside,
    was_shown,
    watched_layout,
)
from tests.support.other_languages import node  # noqa: F401  (a fixture)
from tests.support.own_programs import TUTORIALS, Student
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.any_broker,
    pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated"),
]


@pytest.fixture
def student(kit, page):
    return Student(kit, page)


@pytest.fixture
def course(student):
    """Return a student whose programs are those of the course's typical project."""
    student.program = [sys.executable, course_project.__file__]
    return student


def consumers(page, text):
    return page.locator(".program").filter(has_text=text)


def record(request, page, name):
    """With --record, write a picture for docs/, without the address of the test's broker."""
    if request.config.getoption("--record"):
        expect(page.locator(".dot.done")).to_have_count(0)
        wait_until(lambda: not page.evaluate("document.getAnimations().length"), "the dots to rest")
        page.locator("#line").evaluate("line => line.textContent = 'RabbitMQ en vivo'")
        page.screenshot(path=ROOT / "docs" / "img" / name)


def test_tutorial_1_goes_through_the_default_exchange_and_the_kit_folds_away(kit, page):
    student = Student(kit, page, empty=False)
    student.start("receive", keys=1)
    for _ in range(2):
        student.run("send", "Hello World!")
    has_totals(box(page, "Consumidores de hello"), "2 recibidos")
    has_totals(box(page, "publicador 1"), "2 enviados, sin confirmación")
    expect(page.locator(".publisher")).to_have_count(1)
    expect(box(page, "Exchange predeterminado")).to_contain_text("última clave: hello")
    student.sees_matched("hello")
    expect(box(page, "email_queue")).to_be_hidden()
    student.look("tutorial-1")
    page.get_by_role("button", name="3 colas del kit sin uso").click()
    page.get_by_role("button", name="Más controles").click()
    expect(page.get_by_role("button", name="Arrancar email")).to_be_visible()
    expect(page.get_by_role("button", name="Cortar consumidor de hello")).to_be_visible()


@pytest.mark.heavy(reason="it follows a further tutorial in a browser")
def test_in_tutorial_2_two_workers_share_a_queue_and_equal_texts_are_no_duplicates(student, page):
    student.start("worker")
    student.start("worker")
    for _ in range(4):
        student.run("new_task", "Una tarea")
    has_totals(page.locator(".program"), "2 acks", "2 acks")
    student.sees_matched("task_queue")
    expect(page.locator("#risk-list li")).to_have_text([re.compile("confirm_delivery")])
    student.look("tutorial-2")


@pytest.mark.heavy(reason="it follows a further tutorial in a browser")
def test_in_tutorial_3_each_temporary_queue_gets_a_copy(student, page):
    student.start("subscribe", "logs", "fanout")
    student.start("subscribe", "logs", "fanout")
    expect(page.locator(".binding").filter(visible=True)).to_have_count(2)
    student.run("emit", "logs", "fanout", "", "info: Hola")
    expect(consumers(page, "info: Hola recibido")).to_have_count(2)
    expect(page.locator(".binding.lit")).to_have_count(2)
    expect(box(page, "Exchange logs")).to_contain_text("exchange fanout")
    student.sees_matched()
    student.look("tutorial-3")
    page.get_by_role("button", name="cola temporal 2").click()
    expect(page.get_by_role("button", name=re.compile("^amq.gen-"))).to_be_visible()


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_in_tutorial_4_a_key_lights_its_bindings_and_one_without_any_is_counted(student, page):
    student.start("subscribe", "direct_logs", "direct", "error", keys=1)
    student.start("subscribe", "direct_logs", "direct", "error", "info", "warning", keys=4)
    student.run("emit", "direct_logs", "direct", "debug", "Nadie lo quiere")
    expect(box(page, "Exchange direct_logs")).to_contain_text("1 sin cola")
    student.run("emit", "direct_logs", "direct", "error", "Se rompió")
    student.sees_matched("error", "error")
    student.run("emit", "direct_logs", "direct", "info", "Todo bien")
    student.sees_matched("info")
    has_totals(page.locator(".program"), "1 recibido", "2 recibidos")
    expect(box(page, "Exchange direct_logs")).to_contain_text("1 sin cola")
    expect(page.locator("#risks")).to_contain_text("mandatory=True")
    student.look("tutorial-4")


@pytest.mark.heavy(reason="it follows a further tutorial in a browser, in JavaScript")
def test_tutorial_5_in_node_shows_which_patterns_match(student, page, node, request):  # noqa: F811
    student.program = ["node", str(TUTORIALS / "topics.js")]
    student.environment = {"NODE_PATH": str(node / "node_modules")}
    student.start("subscribe", "*.orange.*", keys=1)
    student.start("subscribe", "*.*.rabbit", "lazy.#", keys=3)
    student.run("emit", "lazy.orange.fox", "Un zorro")
    student.sees_matched("*.orange.*", "lazy.#")
    expect(consumers(page, "lazy.orange.fox recibido")).to_have_count(2)
    student.look("tutorial-5")
    record(request, page, "tablero-propio.png")


@pytest.mark.heavy(reason="it follows a further tutorial in a browser")
def test_in_tutorial_6_the_reply_is_seen_although_its_client_has_already_gone(student, page):
    student.start("rpc_server", keys=1)
    student.run("rpc_client", "12")
    expect(page.locator('[data-name="consumidor 1"]')).to_contain_text("144 recibido")
    expect(page.locator(".publisher")).to_contain_text(["también consume"] * 2)
    has_totals(box(page, "Consumidores de rpc_queue"), "1 ack")
    expect(page.locator(".key.lit")).to_have_text(["cola temporal 1"])
    assert "Nadie escucha" not in student.board.step(text="144", state="queued")["why"]
    check_layout(page, "tutorial-6", PROJECTOR)


@pytest.mark.heavy(reason="it follows a whole project in a browser")
def test_an_event_of_the_courses_project_is_followed_into_the_dead_letters(course, page, request):
    course.start("consume", "email_queue", "--fails", "always")
    course.start("consume", "loyalty_queue", "--fails", "2")
    course.start("consume", "analytics_queue")
    course.start("dead_letters")
    expect(box(page, "Exchange dead_letters")).to_contain_text("recibe lo rechazado")
    with watched_layout(page):
        course.run("publish", "Ana")
        for attempt, delay_ms in enumerate(course_project.DELAYS_MS, start=2):
            was_shown(page, f"Ana.*espera en email_queue.retry.{delay_ms}")
            if delay_ms == course_project.DELAYS_MS[-1]:
                expect(dot(page, "en consumidor")).to_have_count(0)
                record(request, page, "tablero-curso.png")
            was_shown(page, f"Ana.*sin ack en consumidor de email_queue, intento {attempt}")
        was_shown(page, "Ana.*mensaje fallido en dead_letter_queue")
        has_totals(page.locator(".program"), "1 ack", "4 fallos", "1 ack, 2 fallos", "1 ack")
        expect(page.get_by_text("recibió 1 fallido")).to_be_visible()
    has_totals(page.locator(".publisher"), "1 enviado, sin confirmación")
    expect(page.locator(".exchange h3")).to_have_text(["user_events", "dead_letters"])
    expect(page.locator("#risk-list li").filter(has_text="confirm_delivery")).to_have_count(1)
    assert not re.search("duplicado|otra copia", "".join(page.evaluate("[...shown]")))
    check_layout(page, "course", PROJECTOR)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_after_the_demo_one_button_lets_the_courses_project_run(kit, page):
    student = Student(kit, page, empty=False)
    student.program = [sys.executable, course_project.__file__]
    assert student.launch("consume", "email_queue").end() != 0
    expect(page.locator("#line")).to_contain_text(re.compile("^Pulsa «Liberar los nombres»"))
    details = page.get_by_text(re.compile("x-queue-type.*x-overflow.*--free en la carpeta del kit"))
    expect(details).to_be_hidden()
    check_layout(page, "name-taken", PROJECTOR)
    page.get_by_text("Ver los argumentos").click()
    expect(details).to_be_visible()
    free = page.get_by_role("button", name="Liberar los nombres")
    free.click()
    # The button goes with the first queue, but the counts start again only after the last one.
    expect(page.locator("#line")).to_contain_text("tu programa ya puede usar sus nombres")
    expect(free).to_be_hidden()
    student.start("consume", "email_queue")
    student.run("publish", "Ana")
    has_totals(box(page, EMAIL), "1 ack")
    expect(page.get_by_role("button", name="Arrancar email")).to_be_hidden()


@pytest.mark.heavy(reason="it follows six consumers in a browser")
def test_the_handouts_six_consumers_reject_the_kits_format_and_one_click_mends_it(own_kit, page):
    student = Student(own_kit, page)
    address = BrokerUrl(student.url)
    manage = own_kit.node.management.request
    manage("PUT", "users/ecomarket_user", {"password": "ecomarket_password", "tags": ""})
    manage("PUT", f"permissions/{address.vhost}/ecomarket_user", ALL_PERMISSIONS)
    student.program = [sys.executable]
    for file in handout_project.write(own_kit.state / "curso", address.address[1], address.vhost):
        student.start(str(file))
    page.get_by_role("button", name="Más controles").click()
    page.get_by_role("button", name="Publicar").click()
    page.get_by_role("dialog").get_by_role("button", name="Sí").click()
    expect(page.locator("#format-hint")).to_contain_text("event_type")
    own_kit.wait_for_depth("dead_letter_queue", 6)
    page.get_by_role("button", name="Probar el formato del curso").click()
    has_totals(page.locator(".program"), *["1 ack, 1 fallo"] * 6)
    expect(page.locator("#format-hint")).to_be_hidden()

    page.get_by_role("button", name="Ver JSON").click()
    expect(page.locator("#event-body")).to_be_visible()
    body = json.loads(page.inner_text("#event-body pre"))
    assert (body["event_type"], body["id"]) == ("UsuarioCreado", body["user_id"])
    page.get_by_role("button", name="Cerrar").click()

    page.mouse.move(0, 0)
    with student.connect() as connection:
        for queue in "recommendations_queue", "analytics_queue":
            event = {"event_type": "UsuarioCreado", "nombre": "Eva"}
            connection.channel().basic_publish("", queue, json.dumps(event))
            expect(page.locator("#news")).to_contain_text(f"consumidor de {queue} da el ack")
            wait_until(lambda: inside(box(page, queue), page.locator("#diagram")), "it to show")
    tab_stops = page.locator(".consumers button").filter(visible=True)
    tops = tab_stops.evaluate_all("all => all.map(each => each.getBoundingClientRect().top)")
    assert len(tops) == 6 and tops == sorted(tops)


@pytest.mark.heavy(reason="it follows the course's project again, with more delays")
def test_six_delays_fit_and_a_missing_dead_letter_exchange_is_a_loss(course, page):
    delays_ms = ["100", "200", "300", "400", "500", "600"]
    course.start("consume", "email_queue", "--fails", "always", "--delays", *delays_ms)
    for queue in course_project.QUEUES[1:]:
        course.start("consume", queue)
    expect(box(page, "Exchange dead_letters")).to_contain_text("no existe")
    with watched_layout(page):
        course.run("publish", "Ana")
        was_shown(page, "Ana.*perdido")
        expect(box(page, "email_queue").locator(".waits")).to_have_text(["1 vez"] * 6)
        expect(page.locator("#risk-list li").first).to_contain_text("Hubo una pérdida")
        course.start("dead_letters")
        expect(box(page, "Exchange dead_letters")).to_contain_text("exchange fanout")
    check_layout(page, "six-delays", PROJECTOR)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_three_exchanges_eight_queues_and_eight_programs_fit_on_a_projector(student, page):
    with student.connect("tienda") as shop:
        channel = shop.channel()
        for name, kind in ("avisos", "topic"), ("pagos", "direct"), ("rechazos", "fanout"):
            channel.exchange_declare(name, kind)
        channel.exchange_bind("pagos", "avisos", "pago.#")
        bindings = {
            "altas": [("avisos", "usuario.creado")],
            "auditoría": [("avisos", "usuario.#"), ("pagos", "pago.fallido")],
            "bajas": [("avisos", "usuario.borrado")],
            "correos": [("avisos", "*.creado")],
            "envíos": [("pagos", "pago.hecho")],
            "facturas": [("pagos", "pago.hecho")],
            "fraude": [("pagos", "pago.fallido")],
            "revisar": [("rechazos", "")],
        }
        for queue, keys in bindings.items():
            arguments = {"x-dead-letter-exchange": "rechazos"} if queue == "facturas" else None
            channel.queue_declare(queue, durable=True, arguments=arguments)
            for exchange, key in keys:
                channel.queue_bind(queue, exchange, key)
        programs = {queue: student.connect().channel() for queue in list(bindings)[:-1]}
        for queue, program in programs.items():
            program.basic_consume(queue, lambda own, method, *_: own.basic_reject(1, False))
        expect(page.locator(".key")).to_have_count(9)
        channel.basic_publish("avisos", "pago.hecho", "Pedido 7")
        expect(dot(page, "sin ack")).to_have_count(2)
        programs["facturas"].connection.process_data_events(1)
        expect(dot(page, "mensaje fallido en revisar")).to_be_visible()
        lit = page.locator(".key.lit").all_inner_texts()
        assert sorted(lit) == ["pago.#", "pago.hecho", "pago.hecho"]
        expect(page.locator("#arrows .line.fails.lit")).to_have_count(1)
        expect(box(page, "Exchange pagos")).to_contain_text("desde avisos")
        check_layout(page, "eight", PROJECTOR)
        assert page.eval_on_selector("#diagram", "own => own.scrollHeight <= own.clientHeight + 1")
        for program in programs.values():
            program.connection.close()


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_messages_that_arrive_together_are_each_counted_and_the_last_one_lights(student, page):
    student.start("subscribe", "logs", "direct", "a", "b", keys=2)
    with student.connect() as connection:
        channel = connection.channel()
        channel.tx_select()  # the board learns of all three at the commit
        for key in "aab":
            channel.basic_publish("logs", key, "Igual")
        channel.tx_commit()
    has_totals(consumers(page, "consumidor 1"), "3 recibidos")
    has_totals(page.locator(".publisher"), "3 en transacciones")
    student.sees_matched("b")


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_publishing_says_that_a_consumer_listens_to_another_exchange(kit, page):
    student = Student(kit, page, empty=False)
    student.start("subscribe", "registros", "fanout")
    expect(box(page, "Exchange registros")).to_be_visible()
    expect(page.locator(".binding").filter(visible=True)).to_have_count(1)
    assert student.board.page.agree(do="publish", level=2, count=1, nombre="Ana").endswith(
        "«Publicar» solo envía a user_events, y cola temporal 1 está enlazada con registros."
    )


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_the_list_of_risks_leads_to_a_lesson_and_is_part_of_the_saved_page(student, page, tmp_path):
    student.run("send", "Hello World!")
    expect(page.locator("#risk-list li")).to_have_count(2)
    file = tmp_path / "tablero.html"
    file.write_bytes(student.board.page.ask("GET", "saved.html")[1])
    requests = []
    page.route("**/do", lambda route: requests.append(route), times=1)  # the board has to wait
    page.get_by_role("button", name="Verlo en el experimento 4").click()
    expect(page.locator("#preparing")).to_contain_text("4. El broker se cae mientras publicas")
    expect(page.get_by_role("button", name="Guardar")).to_be_hidden()
    wait_until(lambda: page.title() and requests, "the request")  # a call lets Playwright notice it
    requests[0].continue_()
    expect(page.locator("#lesson-number")).to_contain_text("Paso 1")
    expect(page.locator("#preparing")).to_be_hidden()
    expect(box(page, "hello")).to_be_hidden()  # a lesson keeps its own picture
    assert student.kit.depth("hello") == 1
    page.goto(file.as_uri())
    expect(page.locator("#risks")).to_contain_text("delivery_mode=2")
    expect(page.get_by_text("Verlo en el experimento 3")).to_be_visible()
    expect(dot(page, "Hello World!")).to_be_visible()


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_in_a_lesson_the_kits_publisher_does_not_count_another_programs_messages(student, page):
    student.run("send", "Hello World!")
    page.get_by_role("button", name="Verlo en el experimento 4").click()
    expect(page.locator("#lesson-number")).to_contain_text("Paso 1")
    with student.connect("pagos") as connection:
        connection.channel().basic_publish("user_events", "", "Pago")
    was_shown(page, "Pago.*email")
    page.evaluate(NEXT_FRAMES)
    expect(page.locator("#publisher-programs")).to_contain_text("pagos")
    has_totals(page.locator("#publishers"))


@pytest.mark.heavy(reason="it draws 500 queues in a browser")
def test_a_refusal_is_explained_and_500_queues_leave_the_page_usable(kit, page):
    student = Student(kit, page, empty=False)
    with student.connect("mío.py") as connection:
        with pytest.raises(pika.exceptions.ChannelClosedByBroker):
            connection.channel().exchange_declare("user_events", "topic", durable=True)
        expect(page.locator("#line")).to_contain_text("«user_events» ya existe con type = «fanout»")
        channel = connection.channel()
        for number in range(500):
            channel.queue_declare(f"cola.{number:03}", exclusive=True)
        channel.basic_publish("", "cola.040", "Hola")
        wait_until(lambda: page.locator(".queue").count() >= 50, "the rows")
        page.get_by_role("button", name="Pausa").click()
        expect(page.get_by_role("button", name="Seguir")).to_be_visible()
        assert page.eval_on_selector("#diagram", "own => own.scrollHeight > own.clientHeight")
