"""What the free board says beside a student's programs is what the broker or --report says."""

import shutil
import sys

import pika
import pytest

from tests.support.browser import EMAIL, PROJECTOR, box, check_layout, dot, expect, has_totals
from tests.support.own_programs import Student
from tests.support.paths import ROOT
from tests.support.running import Running
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.also_on_rabbitmq("3.10", reason="its listings and its counts come at other times"),
    pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated"),
]

LOYALTY = "Consumidores de loyalty_queue"
PROJECT = ROOT / "soluciones" / "proyecto"
# What each box of the diagram says. The totals are in titles, and a saved page has no buttons.
BOXES = """() => [...document.querySelectorAll("#diagram :is(.queue, .consumers, .publisher)")]
    .filter((box) => box.checkVisibility())
    .map((box) => [box.ariaLabel, ...[...box.querySelectorAll(
        "h3, .count, .note > *, .arrivals, .waits, .points, .nobody > p, .outcomes")]
        .filter((part) => part.checkVisibility())
        .map((part) => part.matches(".outcomes") ? part.title : part.textContent)
        .filter(Boolean)])
    .sort()"""


@pytest.fixture
def student(kit, page):
    return Student(kit, page, empty=False)


def start(student, consumer):
    student.board.page.agree(do="start", consumer=consumer)


def publish(student, count):
    student.board.page.agree(do="publish", level=3, count=count, nombre="Ana")


def listen(connection, queue):
    channel = connection.channel()
    channel.queue_declare(queue, durable=True)
    channel.queue_bind(queue, "user_events")
    channel.basic_consume(queue, lambda *_: None)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.parametrize("name", ["", "cupones"])
def test_what_a_consumer_holds_of_its_exclusive_queue_is_lost_with_its_connection(student, name):
    page = student.page
    channel = student.connect("tienda").channel()
    queue = channel.queue_declare(name, exclusive=True).method.queue
    channel.queue_bind(queue, "user_events")
    channel.basic_consume(queue, lambda *_: None)
    expect(box(page, queue)).to_be_visible()
    publish(student, 10)
    expect(box(page, f"Consumidores de {queue}")).to_contain_text("10 sin ack")
    page.get_by_role("button", name="Más controles").click()
    page.get_by_role("button", name="Cortar tienda").click()
    expect(page.get_by_role("dialog")).to_contain_text("10 mensajes sin ack")
    assert "amq.gen" not in page.get_by_role("dialog").inner_text()
    page.get_by_role("dialog").get_by_role("button", name="Se pierde").click()
    expect(page.locator("#line")).to_contain_text("se pierde lo que tenía sin ack")
    expect(page.locator("#prediction")).to_contain_text("Así es")
    expect(box(page, queue).get_by_text("10 perdidos", exact=True)).to_be_visible()
    listed = student.kit.node.management.live_queues(student.kit.vhost)
    assert queue not in [each["name"] for each in listed]


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_the_points_include_those_of_a_loyalty_in_a_terminal(student):
    page, kit = student.page, student.kit
    start(student, "loyalty")
    publish(student, 3)
    has_totals(box(page, LOYALTY), "3 procesados")
    expect(box(page, LOYALTY).locator(".points")).to_have_text("300 puntos")
    page.get_by_role("button", name="Parar loyalty").click()
    wait_until(lambda: not kit.consumers("loyalty_queue"), "loyalty to stop")
    publish(student, 20)
    kit.run_ok("loyalty_consumer_simple.py", "--limit", "20", RABBITMQ_URL=student.url)
    assert kit.report("loyalty_consumer_simple.py")["points"] == 2300
    expect(box(page, LOYALTY).get_by_text("2300 puntos")).to_be_visible()


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_two_consumers_of_one_queue_show_both_totals_beside_a_students_queues(student):
    page = student.page
    with student.connect("tienda") as connection:
        for queue in "cupones", "facturas", "envíos":
            listen(connection, queue)
            expect(box(page, queue)).to_be_visible()
        for consumer in "email", "email", "loyalty", "analytics":
            start(student, consumer)
        publish(student, 20)
        has_totals(box(page, EMAIL), "10 procesados", "10 procesados")
        assert student.kit.report("email_consumer_simple.py")["emails"] == 20
        expect(page.locator("#diagram")).to_have_attribute("data-density", "densest")
        expect(box(page, EMAIL).locator(".outcomes")).to_contain_text(["10", "10"])
        check_layout(page, "two-totals", PROJECTOR)
        for totals in box(page, EMAIL).locator(".outcomes").all():
            assert totals.locator("li").first.bounding_box()["x"] >= totals.bounding_box()["x"] - 1


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_the_backlog_of_a_killed_consumer_stays_in_view_when_a_students_program_starts(student):
    page = student.page
    start(student, "analytics")
    page.get_by_role("button", name="Matar analytics").click()
    expect(box(page, "Consumidores de analytics_queue")).to_contain_text("no está en marcha")
    publish(student, 5)
    expect(box(page, "analytics_queue")).to_contain_text("5 listos")
    with student.connect("tienda") as connection:
        listen(connection, "cupones")
        expect(page.get_by_role("button", name="2 colas del kit sin uso")).to_be_visible()
        expect(box(page, "analytics_queue").get_by_text("5 listos")).to_be_visible()
    assert student.kit.depth("analytics_queue") == 5


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_queue_says_that_an_unconfirmed_event_is_missing_and_keeps_the_confirmed_one(student):
    """The broker refuses a false user_id. As in docs/facts.md, broker 25, no queue gets it."""
    page, kit = student.page, student.kit
    with student.connect("tienda") as connection:
        channel = connection.channel()
        channel.queue_declare("pedidos", durable=True, arguments={"x-queue-type": "quorum"})
        expect(box(page, "pedidos")).to_be_visible()
        channel.confirm_delivery()
        channel.basic_publish("", "pedidos", "Marta")
        expect(dot(page, "Marta")).to_be_visible()
        refused, accepted = connection.channel(), connection.channel()
        refused.basic_publish("", "pedidos", "Nuria", pika.BasicProperties(user_id="nadie"))
        accepted.basic_publish("", "pedidos", "Pablo")
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="user_id"):
            wait_until(connection.process_data_events, "the refusal")
        missing = box(page, "pedidos").locator(".note .lacking")
        expect(missing).to_be_visible()
    expect(missing).to_have_text("falta 1")
    expect(dot(page, "Pablo|Nuria")).to_have_count(0)
    expect(box(page, "pedidos").get_by_text("no se sabe cuál", exact=True)).to_be_visible()
    expect(box(page, "pedidos")).to_contain_text(f"{kit.depth('pedidos')} listos")
    expect(dot(page, "Marta.*listo")).to_be_visible()
    check_layout(page, "one-is-missing", PROJECTOR)
    assert [body for _, body in kit.messages("pedidos")] == [b"Marta", b"Pablo"]


@pytest.mark.heavy(reason="it runs the kit's example and then a whole project")
@pytest.mark.skipif(not PROJECT.exists(), reason="this kit has no folder soluciones")
def test_a_saved_page_has_the_live_pages_boxes_after_the_names_were_freed(student, tmp_path):
    page, kit = student.page, student.kit
    for consumer in "email", "loyalty", "analytics":
        start(student, consumer)
    publish(student, 2)
    student.board.page.agree(do="fail", mode="malformed", count=1)
    expect(box(page, "dead_letter_queue")).to_contain_text("3 mensajes fallidos")
    student.board.page.agree(do="free")

    folder = shutil.copytree(PROJECT, tmp_path / "proyecto")
    source = (folder / "rabbit.py").read_text("utf-8")
    (folder / "rabbit.py").write_text(source.replace("delay_s * 1000", "delay_s * 25"), "utf-8")

    def launch(*words):
        environment = kit.environment(RABBITMQ_URL=student.url)
        kit.started.append(Running([sys.executable, *words], environment, folder))
        return kit.started[-1]

    assert launch("setup_queues.py").end() == 0
    for script in "email_consumer_simple", "loyalty_consumer_simple", "analytics_consumer":
        launch(f"{script}.py").wait_for("escucha")
    expect(page.locator(".program:not(.gone)")).to_have_count(3)
    assert launch("simulate_fail_publisher.py", "--count", "3").end() == 0
    kit.wait_for_depth("dead_letter_queue", 9)
    expect(box(page, "dead_letter_queue")).to_contain_text("9 mensajes fallidos")
    expect(page.locator(".dot:not(.dead)")).to_have_count(0)

    saved = check_saved_boxes(page, tmp_path)
    expect(box(saved, "dead_letter_queue")).to_contain_text("9 mensajes fallidos")


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_saved_page_has_no_box_of_the_kit_beside_a_program_with_its_own_names(student, tmp_path):
    student.board.page.agree(do="free")
    with student.connect("tienda") as connection:
        channel = connection.channel()
        channel.queue_declare("pedidos", durable=True)
        channel.basic_publish("", "pedidos", "Marta")  # The board has yet to list the queue.
        expect(dot(student.page, "Marta.*listo")).to_be_visible()
        expect(box(student.page, "pedidos")).to_contain_text("1 listo")
        expect(box(check_saved_boxes(student.page, tmp_path), "pedidos")).to_contain_text("1 listo")


def check_saved_boxes(page, tmp_path):
    """Return the saved page, once its boxes are those of the live one."""
    saved = page.context.new_page()

    def is_saved_as_shown():
        with page.expect_download() as download:
            page.get_by_role("link", name="Guardar").click()
        download.value.save_as(tmp_path / "tablero.html")
        saved.goto((tmp_path / "tablero.html").as_uri())
        expect(saved.locator("#diagram .queue").filter(visible=True).first).to_be_visible()
        return saved.evaluate(BOXES) == page.evaluate(BOXES)

    wait_until(
        is_saved_as_shown,
        "the same boxes",
        lambda: f"{saved.evaluate(BOXES)}\n{page.evaluate(BOXES)}",
    )
    return saved
