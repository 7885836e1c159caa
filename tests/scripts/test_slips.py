"""A beginner's slips: the screen leads to the line or the cause, and no event is lost."""

import json
import re

import pytest

from common import exchange
from tests.support.edited_kit import LOYALTY, EditedKit
from tests.support.kit import failed_headers
from tests.support.signups import (
    JUAN,
    SERVICE,
    request,
    start_service,
    stored_users,
    waiting_events,
)
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.any_broker]

EMAIL, ANALYTICS = "email_consumer_simple.py", "analytics_consumer.py"
PUBLISHER, SIMULATOR = "events_publisher_levels.py", "simulate_fail_publisher.py"
SETUP, DEAD = "setup_queues.py", "dead_letter_consumer.py"
USER = "--nombre", "Ana", "--email", "ana@eco.com"
ARGUMENTS = {
    PUBLISHER: ("--level", "1", *USER),
    SIMULATOR: (),
    SETUP: (),
    DEAD: ("--replay",),
}
ACK = "consumer.basic_ack(delivery, line)"
BIND = "channel.queue_bind(QUEUE, EXCHANGE, routing_key=key)"
SUGGESTS_ACK = "Did you mean '.basic_ack'"
LINE = None  # The screen names the file and the line of the edit.
# The script, a text of it, the edit, the exit code, and what the screen says
SLIPS = [
    (LOYALTY, "{event.nombre}", "{event.data['puntos']}", 0, LINE),
    (LOYALTY, "INSERT INTO accounts", "INSERT INTO acounts", 0, LINE),
    (LOYALTY, "open_account(event, db)", "open_account(event)", 0, "takes 1 positional"),
    (LOYALTY, "delivery, open_account)", "delivery, open_account())", 0, LINE),
    (LOYALTY, ACK, "consumer.basic_akc(delivery, line)", 1, SUGGESTS_ACK),
    (LOYALTY, ACK, "consumer.basic_nack(delivery)", 1, "consumer.retry(delivery, error)"),
    (LOYALTY, ACK, "consumer.basic_reject(delivery)", 1, "consumer.dead_letter(delivery, error)"),
    (LOYALTY, ACK, "consumer.basic_ack(delivery_tag=1)", 1, ACK),
    (LOYALTY, "prefetch_count=options.prefetch", "auto_ack=True", 1, "quita auto_ack"),
    (LOYALTY, "INTEGER NOT NULL)", "INTEGER NOT NULL,)", 1, 'near ")": syntax error'),
    (EMAIL, 'f"correo enviado a {event.email}"', '"correo " + 1', 0, LINE),
    (EMAIL, "import Mailer", "import Mailler", 1, LINE),
    (EMAIL, "def report(db):", "def report(db) ", 1, LINE),
    (EMAIL, BIND, "channel.queue_bind(QUEUE, EXCHANG)", 1, LINE),
    (EMAIL, BIND, "open('colas.txt')", 1, LINE),
    (EMAIL, BIND, "channel.queue_bind(EXCHANGE, QUEUE)", 78, "corrige su nombre"),
    (ANALYTICS, '"@")[2]', '"@")[3]', 0, LINE),
    (ANALYTICS, "EXCHANGE, EXCHANGE_TYPE, d", 'EXCHANGE, "topic", d', 78, "Un exchange no cambia"),
    (ANALYTICS, "QUEUE, durable=True", "QUEUE, durable=False", 78, "dale otro nombre"),
    (ANALYTICS, ACK, "pass", 1, "llama a basic_ack"),
    (ANALYTICS, "def count(", "async def count(", 1, "async def"),
    (PUBLISHER, "email, options.format)", "email, telefono=options.telefono)", 1, LINE),
    (PUBLISHER, "email, options.format)", "email, foto=open('foto.txt').read())", 1, LINE),
    (PUBLISHER, "email, options.format)", "email, 'flat', timestamp=1)", 1, "dale otro nombre"),
    (PUBLISHER, "body=encode(event)", "body=event.data", 1, "basic_publish("),
    (PUBLISHER, "routing_key=key", "routing_key=None", 1, "routing_key"),
    (PUBLISHER, "exchange=EXCHANGE", "exchange='user_event'", 3, "no exchange 'user_event'"),
    (SIMULATOR, "number % len(NAMES)", "number + 0", 1, LINE),
    (SIMULATOR, "else encode(event)", "else event.data", 1, "body must be bytes"),
    (SETUP, "in CONSUMERS.values()", "in CONSUMERS.value()", 1, LINE),
    (SETUP, "exchange.work_arguments(settings)", "{'x-max-length': 5}", 78, "deshaz el cambio"),
    (DEAD, "not found.source_queue", "not found.cola", 1, LINE),
    (DEAD, "publish_copy(found, body)", "publish_copy(body)", 1, LINE),
]


def names_line(text: str, file: str, line: int) -> bool:
    return bool(re.search(rf"{file}\"?, l[ií]nea? {line}\b", text))


@pytest.mark.heavy(reason="its cases take many seconds together")
@pytest.mark.parametrize("script, old, new, code, words", SLIPS, ids=[slip[2] for slip in SLIPS])
def test_a_slip_is_shown_and_loses_no_event(kit, tmp_path, script, old, new, code, words):
    kit = kit.using(delays="300")
    kit.declare()
    kit.publish_event()
    kit.publish_event(queue="dead_letter_queue", headers=failed_headers(None, KeyError(), None))
    edited = EditedKit(kit, tmp_path)
    line = edited.line_with(script, old)
    edited.edit(script, old, new)
    arguments = ARGUMENTS.get(script, ("--limit", "1", "--idle-timeout", "5"))
    printed = edited.run(script, *arguments, code=code)
    assert words in printed if words else names_line(printed, script, line), printed
    assert "esta versión" not in printed and "--reset" not in printed
    queues = [queue.name for queue in exchange.topology(kit.settings)]
    wait_until(lambda: sum(map(kit.depth, queues)) == 4, "three copies and the dead letter")


@pytest.mark.parametrize(
    "old, new, status, stored",
    [
        ("event.nombre, event.email", "event.name, event.email", 500, 0),
        ("INTO outbox VALUES (?, ?)", "INTO outbox VALUES (?)", 500, 0),
        ("SELECT event_id, body", "SELECT id, body", 201, 1),
    ],
)
def test_a_slip_in_the_service_names_its_line(kit, tmp_path, old, new, status, stored):
    edited = EditedKit(kit, tmp_path)
    line = edited.line_with(SERVICE, old)
    edited.edit(SERVICE, old, new)
    service = start_service(kit, script=str(edited.folder / SERVICE))
    assert request(service.port, "POST", "/users", json.dumps(JUAN))[0] == status
    wait_until(lambda: names_line(service.text(), SERVICE, line), "the line", service.text)
    assert len(stored_users(kit)) == len(waiting_events(kit)) == stored
