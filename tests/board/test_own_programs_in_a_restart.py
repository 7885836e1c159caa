"""What the board shows of a student's programs when the broker forgets their things, in Chromium.

KIT_PICTURES=FOLDER saves a screenshot of each.
"""

import re

import pika
import pytest

from ecomarket.events import decode
from tests.support.board_process import Board
from tests.support.browser import PROJECTOR, box, check_layout, expect, has_totals
from tests.support.own_programs import Student
from tools.trace.state.copies import MAX_COPIES_PER_QUEUE

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

PERSISTENT = pika.BasicProperties(delivery_mode=2)


@pytest.fixture
def student(own_kit, page):
    return Student(own_kit, page, empty=False)


def restart_broker(student):
    student.kit.node.stop()
    expect(student.page.locator("#broker-state")).to_contain_text("parado")
    student.kit.node.start()
    expect(student.page.locator("#broker-state")).to_have_text("en marcha")


def send_seven(channel, exchange, key, properties=None):
    for number in range(7):
        channel.basic_publish(exchange, key, f"Pedido {number}", properties)


def assert_only_tienda_has_lost_seven(page, cause):
    expect(box(page, "pedidos").get_by_text("7 perdidos", exact=True)).to_be_visible()
    losses = page.locator("#risk-list li").filter(has_text="Hubo una pérdida")
    expect(losses).to_have_text([re.compile(f"^Hubo una pérdida: tienda {cause}")])
    expect(losses).not_to_contain_text("inocente")
    expect(page.locator("#risk-list")).to_contain_text(f"inocente {cause}")
    expect(page.locator(".dot.lost")).to_have_count(0)


@pytest.mark.only_on_rabbitmq("3.10", reason="4.3 keeps an exchange that is not durable")
def test_a_programs_messages_stay_under_it_when_a_restart_takes_its_exchange(student, page):
    with student.connect("pagos") as connection:
        channel = connection.channel()
        channel.exchange_declare("cobros", "fanout")
        channel.queue_declare("facturas", durable=True)
        channel.queue_bind("facturas", "cobros")
        send_seven(channel, "cobros", "", PERSISTENT)
    expect(box(page, "facturas")).to_contain_text("7 listos")
    restart_broker(student)
    with pytest.raises(pika.exceptions.ChannelClosedByBroker), student.kit.channel() as channel:
        channel.exchange_declare("cobros", passive=True)
    expect(box(page, "Exchange cobros").locator(".kind")).to_have_text("no existe")
    sent = f"{student.kit.depth('facturas')} enviados, sin confirmación"
    has_totals(box(page, "pagos"), sent)
    has_totals(page.locator("#publishers, .publisher"), sent)
    check_layout(page, "exchange-gone", PROJECTOR)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_loss_is_counted_in_its_queue_and_blamed_on_its_publisher_alone(student, page):
    with student.connect("tienda") as connection:
        channel = connection.channel()
        channel.queue_declare("pedidos", durable=True)
        send_seven(channel, "", "pedidos")
    with student.connect("inocente") as connection:
        channel = connection.channel()
        channel.queue_declare("saludos", durable=True)
        channel.basic_publish("", "saludos", "Hola")
        next(channel.consume("saludos", auto_ack=True))
    expect(box(page, "pedidos")).to_contain_text("7 listos")
    assert student.kit.depth("pedidos") == 7
    restart_broker(student)
    assert student.kit.depth("pedidos") == 0
    assert_only_tienda_has_lost_seven(page, "publica mensajes no persistentes")
    expect(box(page, "saludos")).not_to_contain_text("perdido")
    check_layout(page, "transient-loss", PROJECTOR)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_losses_include_the_messages_that_the_board_has_not_followed(own_kit, page):
    """One queue has too many, and the other has some that are older than the board."""
    with own_kit.channel() as channel:
        channel.queue_declare("antiguos", durable=True)
        send_seven(channel, "", "antiguos")
    student = Student(own_kit, page, empty=False)
    too_many = MAX_COPIES_PER_QUEUE + 50
    with student.connect("tienda") as connection:
        channel = connection.channel()
        channel.queue_declare("pedidos", durable=True)
        send_seven(channel, "", "antiguos")
        channel.confirm_delivery()  # so they come slowly enough to be followed
        for number in range(too_many):
            channel.basic_publish("", "pedidos", f"Otro pedido {number}")
    expect(box(page, "tienda")).to_contain_text(f"{too_many} confirmados")
    expect(box(page, "pedidos")).to_contain_text(f"{too_many} listos")
    # Only a count can show this message, and a count from after the burst is exact.
    with own_kit.channel() as channel:
        channel.basic_publish("", "antiguos", "Sin el tablero")
    expect(box(page, "antiguos")).to_contain_text("15 listos")
    restart_broker(student)
    assert own_kit.depth("antiguos") == own_kit.depth("pedidos") == 0
    expect(box(page, "antiguos").locator(".note > *")).to_have_text(
        ["15 antes del reinicio, 0 después", "15 perdidos"]
    )
    # Messages that are published before the board knows their queue are followed beyond the limit.
    bounds = [f"al menos {count}" for count in range(MAX_COPIES_PER_QUEUE, too_many + 1)]
    true_notes = re.compile(f"^({too_many}|{'|'.join(bounds)}) perdidos$")
    expect(box(page, "pedidos").locator(".note .lost")).to_have_text(true_notes)
    check_layout(page, "many-losses", PROJECTOR)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.also_on_rabbitmq("3.10", reason="its classic queues have another store")
def test_a_restart_is_told_as_far_as_the_counts_tell_it(own_kit, page):
    """Each queue holds messages from before the board. Its publisher is corrected afterwards."""
    kinds = {"nuevos": PERSISTENT, "dudosos": None, "olvidados": None}
    with own_kit.channel() as channel:
        for queue, properties in kinds.items():
            channel.queue_declare(queue, durable=True)
            send_seven(channel, "", queue, properties)
        send_seven(channel, "", "dudosos", PERSISTENT)
    student = Student(own_kit, page, empty=False)
    with student.connect("tienda") as connection:
        for number in range(3):
            connection.channel().basic_publish("", "nuevos", f"Nuevo {number}")
    with student.connect("caja") as connection:
        connection.channel().basic_publish("", "dudosos", "Duda", PERSISTENT)
    expect(box(page, "nuevos")).to_contain_text("10 listos")
    expect(box(page, "dudosos")).to_contain_text("15 listos")
    restart_broker(student)
    assert [own_kit.depth(queue) for queue in kinds] == [7, 8, 0]
    for queue, notes in {
        "nuevos": ["10 antes del reinicio, 7 después", "3 perdidos"],
        "dudosos": ["15 antes del reinicio, 8 después", "7 perdidos", "no se sabe cuáles"],
        "olvidados": ["7 antes del reinicio, 0 después", "7 perdidos"],
    }.items():
        expect(box(page, queue).locator(".note > *").filter(visible=True)).to_have_text(notes)
    check_layout(page, "counts-of-a-restart", PROJECTOR)
    with student.connect("tienda") as connection:
        connection.channel().basic_publish("", "nuevos", "Corregido", PERSISTENT)
    expect(box(page, "nuevos")).to_contain_text("8 listos")
    expect(box(page, "nuevos").get_by_text("3 perdidos", exact=True)).to_be_visible()
    expect(page.locator("#risk-list li").filter(has_text="Hubo una pérdida")).to_contain_text(
        "el anterior tienda publica mensajes no persistentes"
    )


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.also_on_rabbitmq("3.10", reason="its classic queues have another store")
def test_who_predicts_that_level_1_is_lost_behind_an_older_event_is_right(own_kit, page):
    kit = own_kit.using(queue_type="classic")
    kit.declare()
    kit.run_ok("events_publisher_levels.py", "--level=3", "--nombre=Ana", "--email=ana@eco.com")
    board = Board(kit)
    board.page.do(do="leave")  # «Tablero libre»
    page.goto(board.url)
    expect(box(page, "email_queue")).to_contain_text("1 listo")
    assert board.page.do(do="publish", level=1, count=1, nombre="Juan")[0] == 200
    expect(box(page, "email_queue")).to_contain_text("2 listos")
    page.get_by_role("button", name="Reiniciar broker").click()
    page.get_by_role("dialog").get_by_role("button", name="Se pierde").click()
    expect(page.locator("#prediction")).to_contain_text("Así es. Se pierde.", timeout=120_000)
    expect(box(page, "email_queue").get_by_text("1 perdido", exact=True)).to_be_visible()
    assert [decode(body).nombre for _, body in kit.messages("email_queue")] == ["Ana"]
    page.goto("about:blank")
    assert board.process.interrupt() == 0


@pytest.mark.heavy(reason="it starts the broker twice")
@pytest.mark.also_on_rabbitmq("3.10", reason="its classic queues have another store")
def test_what_has_survived_a_restart_is_on_disk_when_the_broker_is_killed(student, page):
    """A frozen broker reads nothing, so the kill loses exactly what is published to it."""
    kit = student.kit

    def send(channel, queue, *names):
        for name in names:
            channel.basic_publish("", queue, name, PERSISTENT)

    def has_notes(queue, *notes):
        expect(box(page, queue).locator(".note > *").filter(visible=True)).to_have_text(notes)

    with student.connect("tienda") as connection:
        channel = connection.channel()
        for queue in "pedidos", "avisos":
            channel.queue_declare(queue, durable=True)
        send_seven(channel, "", "pedidos")
        send(channel, "pedidos", "Ana", "Luis")
    expect(box(page, "pedidos")).to_contain_text("9 listos")
    kit.wait_for_depth("pedidos", 9)
    restart_broker(student)
    has_notes("pedidos", "9 antes del reinicio, 2 después", "7 perdidos")

    connection = student.connect("tienda")
    channel, confirming = connection.channel(), connection.channel()
    confirming.confirm_delivery()
    send(channel, "avisos", "Iván")
    kit.wait_for_depth("avisos", 1)
    send(confirming, "avisos", "Marta")  # Its confirm has the earlier one written too.
    expect(box(page, "avisos")).to_contain_text("2 listos")
    kit.node.freeze()
    send(channel, "pedidos", "Eva", "Juan", "Sol")
    send(channel, "avisos", "Noa")
    student.board.step(text="Noa", state="queued")
    kit.node.kill()
    expect(page.locator("#broker-state")).to_contain_text("parado")
    kit.node.start()

    has_notes("pedidos", "5 antes del reinicio, 2 después", "10 perdidos")
    has_notes("avisos", "3 antes del reinicio, 2 después", "1 perdido", "no se sabe cuál")
    expect(page.locator(".dot .name")).to_have_text([re.compile("Ana|Luis|Marta")] * 3)
    check_layout(page, "survivors-of-two-restarts", PROJECTOR)
    for queue, names in {"pedidos": ["Ana", "Luis"], "avisos": ["Iván", "Marta"]}.items():
        expect(box(page, queue)).to_contain_text("2 listos")
        assert [body.decode() for _, body in kit.messages(queue)] == names


@pytest.mark.heavy(reason="it restarts the broker once more")
@pytest.mark.only_on_rabbitmq("3.10", reason="4.3 refuses a shared queue that is not durable")
def test_a_queue_that_a_restart_takes_stays_drawn_with_its_losses(student, page):
    with student.connect("tienda") as connection:
        channel = connection.channel()
        channel.queue_declare("pedidos")
        send_seven(channel, "", "pedidos", PERSISTENT)
    with student.connect("inocente") as connection:
        connection.channel().queue_declare("pedidos")
    expect(box(page, "pedidos")).to_contain_text("7 listos")
    restart_broker(student)
    assert_only_tienda_has_lost_seven(page, "declara pedidos")
    expect(box(page, "pedidos")).to_contain_text("la cola ya no existe")
    check_layout(page, "queue-gone", PROJECTOR)
    with pytest.raises(pika.exceptions.ChannelClosedByBroker), student.kit.channel() as channel:
        channel.queue_declare("pedidos", passive=True)
