"""Two sign-ups of one user_id both count only if both are complete, and never for two names."""

import json
import random
import sqlite3
from contextlib import closing
from itertools import product

import pika
import pytest

import loyalty_consumer_simple as loyalty
from common.errors import PermanentError
from ecomarket import events
from ecomarket.formats.ids import new_id
from ecomarket.state.ledger import Ledger, ReusedUserId

ANA, LUIS = "ana@eco.example", "luis@eco.example"
COMPLETE = "event_type", "event_id"
# The fields that each form states
FORMS = COMPLETE, ("event_type", "message_id"), ("event_type",), ("event_id",), ()
EFFECT, DUPLICATE, DEAD_LETTER = "effect", "duplicate", "dead letter"


@pytest.fixture
def ledger():
    opened = Ledger(None, "loyalty")
    with closing(opened.db):
        yield opened


def sign_up(user_id, email: str, form: tuple = COMPLETE) -> events.Event:
    envelope = {"event_type": "UsuarioCreado", "event_id": new_id()}
    body = {"user_id": user_id, "email": email} | {f: envelope[f] for f in COMPLETE if f in form}
    properties = pika.BasicProperties(message_id=new_id() if "message_id" in form else None)
    return events.decode(json.dumps(body).encode(), properties)


def outcome(ledger, event) -> str:
    """Return what becomes of the event. knows() has to foresee it, or an e-mail leaves first."""
    is_known = ledger.knows(event)
    try:
        result = EFFECT if ledger.once(event, lambda *_: "hecho") else DUPLICATE
    except PermanentError as error:
        result = DEAD_LETTER if "user_id" in str(error) else "a dead letter without its cause"
    assert is_known == (result != EFFECT)
    return result


@pytest.mark.parametrize(
    "ids, email, otherwise",
    [
        (("{}", "{}"), ANA, DUPLICATE),
        (("{}", "{}"), ANA.upper(), DUPLICATE),
        (("{}", "{}"), LUIS, DEAD_LETTER),
        (("{}@tienda", "{}@tienda"), LUIS, DEAD_LETTER),
        (("Ana{}@Eco.example", "ana{}@eco.example"), ANA, DUPLICATE),
        (("íñigo{}@eco.example", "ÍÑIGO{}@eco.example"), LUIS, DUPLICATE),
    ],
)
def test_the_second_sign_up_of_a_user_counts_only_if_both_are_complete(
    ledger, ids, email, otherwise
):
    for number, forms in enumerate(product(FORMS, FORMS)):
        first = sign_up(ids[0].format(number), ANA, forms[0])
        second = sign_up(ids[1].format(number), email, forms[1])
        expected = EFFECT if forms == (COMPLETE, COMPLETE) else otherwise
        assert [outcome(ledger, first), outcome(ledger, second)] == [EFFECT, expected], forms
        again = DEAD_LETTER if expected == DEAD_LETTER else DUPLICATE
        assert [outcome(ledger, first), outcome(ledger, second)] == [DUPLICATE, again], forms


def test_neither_their_order_nor_a_redelivery_changes_the_effects_of_a_persons_events(ledger):
    draw = random.Random(0)
    for user_id in range(300):
        forms = draw.choices([COMPLETE, *FORMS], k=draw.randint(1, 5))
        deliveries = [sign_up(user_id, ANA, form) for form in forms] * 2
        draw.shuffle(deliveries)
        outcomes = [outcome(ledger, event) for event in deliveries]
        assert outcomes.count(EFFECT) == max(1, forms.count(COMPLETE)), forms
        assert DEAD_LETTER not in outcomes


def test_a_user_id_is_free_in_each_other_scope(ledger):
    for ledger.scope, email in ("sms", ANA), ("", LUIS), ("sms_queue", "eva@eco.example"):
        assert outcome(ledger, sign_up(1, email, ("event_id",))) == EFFECT
    with pytest.raises(ReusedUserId, match=r"descártalo.*otra vez desde 1.*un user_id propio"):
        ledger.once(sign_up(1, ANA), lambda *_: "hecho")


@pytest.mark.parametrize(
    "user_id, key",
    [
        ("7", "\n\n7\t4dc1b914cacb7cb8\t"),
        ("ana@eco.example", "\n\n\t625ce2dcff19a337\t"),
        ("Ana@Eco.example", "\n\n\tadc615975b276c46\t"),
        ("antigua@eco.example", "\n\n\t9110a28d8d8b631a\t"),
        ("@ana", "\n\n\t6a0bcd7f942405aa\t"),
    ],
)
def test_a_persons_row_of_format_12_counts_as_a_complete_sign_up(ledger, user_id, key):
    """30bb6887 has written these keys, for these ids and the address ANA."""
    ledger.db.execute("INSERT INTO done VALUES (?, 1800000000, -7)", [key])
    for form in FORMS[1:]:
        assert outcome(ledger, sign_up(user_id, ANA, form)) == DUPLICATE
    assert outcome(ledger, sign_up(user_id, ANA)) == EFFECT


def test_the_work_of_a_sign_up_does_not_grow_with_the_addresses_of_its_user(ledger):
    steps = []
    ledger.db.set_progress_handler(lambda: steps.append(None), 1)

    def steps_of(number: int) -> int:
        steps.clear()
        assert outcome(ledger, sign_up(1, f"ana{number}@eco.example")) == EFFECT
        return len(steps)

    counts = [steps_of(number) for number in range(200)]
    assert counts[-1] <= counts[2]


@pytest.mark.parametrize(
    "nombre, points",
    [("Íñigo Peña", 200), ("íñigo  PEÑA ", 200), ("I\u0301ñigo Peña", 200), ("Íñigo", 100)],
)
def test_loyalty_adds_points_only_to_an_account_with_the_same_name(nombre, points):
    with closing(sqlite3.connect(":memory:")) as db:
        db.executescript(loyalty.TABLES)
        loyalty.open_account(events.user_created("Íñigo Peña", ANA, user_id=1), db)
        second = events.user_created(nombre, ANA, user_id=1)
        if points == 100:
            with pytest.raises(PermanentError, match="otro nombre"):
                loyalty.open_account(second, db)
        else:
            loyalty.open_account(second, db)
        assert db.execute("SELECT * FROM accounts").fetchall() == [("1", "Íñigo Peña", points)]


def test_a_newcomer_with_a_used_user_id_is_a_dead_letter_until_the_id_is_corrected(kit, tmp_path):
    script, reader = "loyalty_consumer_simple.py", "dead_letter_consumer.py"
    kit.declare()
    for nombre, email in ("Ana", ANA), ("Luis", LUIS):
        kit.publish_event(events.user_created(nombre, email, "flat", user_id=1))
    kit.publish(b'{"user_id": 1, "event_id": "b", "email": "eva@eco.example"}')
    kit.call_ok(script, "--limit", "3")
    assert kit.report(script) == {"accounts": 1, "points": 100}

    file = tmp_path / "dead.jsonl"
    kit.call_ok(reader, "--export", str(file))
    lines = [json.loads(line) for line in file.read_bytes().splitlines()]
    assert [line["error_type"] for line in lines] == ["PermanentError", "ReusedUserId"]
    for user_id, line in enumerate(lines, 2):
        line["body_json"]["user_id"] = user_id
    file.write_text("\n".join(map(json.dumps, lines)))
    kit.call_ok(reader, "--replay", "--from", str(file))
    kit.call_ok(script, "--limit", "2")
    assert kit.report(script) == {"accounts": 3, "points": 300}
