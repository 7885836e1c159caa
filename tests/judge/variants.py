"""Wrong and unusual programs for the judge. They are here because some give a solution away."""

from tests.support.paths import ROOT
from tests.support.student_programs import Changes, changed, solution

ACK = "    channel.basic_ack(method.delivery_tag)\n"
OPEN = "channel = pika.Connection(pika.URLParameters(URL)).channel()\n"
COMMITTED = "    db.commit()\n"
# A commit then takes no time, as in a folder in memory.
INSTANT_COMMITS = "arrived = []", 'db.execute("PRAGMA synchronous = OFF")\narrived = []'
EFFECT_ONCE = """    event = json.loads(body)
    user = event["data"]
    with db:  # one transaction: the effect, and the note that it is done
        db.execute("CREATE TABLE IF NOT EXISTS done (event_id TEXT PRIMARY KEY)")
        if db.execute("INSERT OR IGNORE INTO done VALUES (?)", (event["id"],)).rowcount:
            db.execute("INSERT INTO accounts VALUES (?, 100) ON CONFLICT (user_id)"
                       " DO UPDATE SET points = points + 100", (user["user_id"],))
"""
EFFECT = """    user = json.loads(body)["data"]
    db.execute("INSERT INTO accounts VALUES (?, 100) ON CONFLICT (user_id)"
               " DO UPDATE SET points = points + 100", (user["user_id"],))
    db.commit()
"""
REQUEUE = "        return channel.basic_nack(method.delivery_tag, requeue=True)\n"
SKIP = "        return channel.basic_ack(method.delivery_tag)\n"
REJECT = "        return channel.basic_reject(method.delivery_tag, requeue=False)\n"
COPY = """        channel.basic_publish("", "loyalty_queue.retry.1s", body, properties)
        while not answers and channel.is_open:
            time.sleep(0.001)
        if not answers or answers.pop().method.NAME == "Basic.Nack":
            return channel.basic_nack(method.delivery_tag)
"""
ASK = "    channel.confirm_delivery(answers.append)  # the broker's, one for each event\n"
WAIT = """    while not answers and channel.is_open:
        time.sleep(0.001)
    return answers and answers.pop().method.NAME == "Basic.Ack"
"""
# This publisher closes its connection, or it could exit before pika's thread has sent any event.
DOES_NOT_WAIT = (
    (WAIT, "    return channel.is_open\n"),
    ('"confirmed"}))\n', '"confirmed"}))\nconnection.close()\n'),
)

# name: (challenge, the rule it breaks, changes of the solution)
WRONG: dict[str, tuple[int, str, Changes]] = {
    "ack before commit": (1, "lost", ((COMMITTED + ACK, ACK + COMMITTED), INSTANT_COMMITS)),
    "auto_ack": (
        1,
        "lost",
        ((ACK, ""), ("arrived.append(event)", "arrived.append(event), auto_ack=True")),
    ),
    "an auto-delete queue of its own": (
        1,
        "queue",
        (
            (
                'channel.basic_consume("loyalty_queue"',
                'channel.queue_declare("mine", auto_delete=True, durable=True)\n'
                'channel.queue_bind("mine", "user_events")\nchannel.basic_consume("mine"',
            ),
        ),
    ),
    "deletes the queue and declares it anew": (
        1,
        "queue",
        (
            (
                "channel.basic_qos",
                'channel.queue_delete("loyalty_queue")\n'
                'channel.queue_declare("loyalty_queue", durable=True)\n'
                'channel.queue_bind("loyalty_queue", "user_events")\nchannel.basic_qos',
            ),
        ),
    ),
    "acks on another channel": (
        1,
        "stuck",
        (
            (
                OPEN,
                "connection = pika.Connection(pika.URLParameters(URL))\n"
                "    channel = connection.channel()\n",
            ),
            (ACK, "    connection.channel().basic_ack(method.delivery_tag)\n"),
        ),
    ),
    "forgets the ack": (1, "stuck", ((ACK, ""),)),
    "dedup in memory": (
        2,
        "doubled",
        (
            (
                EFFECT_ONCE,
                '    seen = globals().setdefault("seen", set())\n'
                '    event_id = json.loads(body)["id"]\n    if event_id in seen:\n'
                "        return channel.basic_ack(method.delivery_tag)\n    seen.add(event_id)\n"
                + EFFECT,
            ),
        ),
    ),
    "dedup by user": (2, "lost", (('(event["id"],)', '(event["data"]["user_id"],)'),)),
    "commits its note before the effect": (
        2,
        "lost",
        ((".rowcount:\n", ".rowcount:\n            db.commit()\n"),),
    ),
    "skips what is redelivered": (
        2,
        "doubled",
        (
            (
                EFFECT_ONCE,
                "    if method.redelivered:\n"
                "        return channel.basic_ack(method.delivery_tag)\n" + EFFECT,
            ),
        ),
    ),
    "no ack for a duplicate": (
        2,
        "stuck",
        (
            (
                '(event["id"],)).rowcount:\n            db.execute(',
                '(event["id"],)).rowcount == 0:\n            return\n        if True:\n'
                "            db.execute(",
            ),
        ),
    ),
    "sleeps in the callback until the service answers": (
        3,
        "neighbours",
        (
            ("        urlopen(", "        call("),
            (
                "def on_event",
                "def call(url, timeout):\n    while True:\n        try:\n"
                "            return urlopen(url, timeout=timeout)\n        except OSError:\n"
                "            time.sleep(1)\n\n\ndef on_event",
            ),
        ),
    ),
    "prefetch 1, and a pause before it gives the event back": (
        3,
        "neighbours",
        (
            ("prefetch_count=10", "prefetch_count=1"),
            (COPY + SKIP, "        time.sleep(0.6)\n" + REQUEUE),
        ),
    ),
    "swallows the exception": (3, "service", ((COPY + SKIP, ""),)),
    "gives up at the first failure": (3, "lost", ((COPY + SKIP, REJECT),)),
    "gives the poison back for ever": (4, "hot", ((REJECT, REQUEUE),)),
    "falls over the poison": (
        4,
        "ended",
        (
            ("except (ValueError,", "except (ZeroDivisionError,"),
            ("KeyError, TypeError)", "OSError)"),
        ),
    ),
    "a dead letter in words of its own": (
        4,
        "poison",
        ((REJECT, '        channel.basic_publish("", "dead_letter_queue", repr(body))\n' + SKIP),),
    ),
    "ends cleanly when the connection is lost": (
        5,
        "ended",
        (("    time.sleep(0.5)", "    break"),),
    ),
    "counts what is sent as confirmed": (6, "confirmed", DOES_NOT_WAIT),
    "says of what came back that it does not know": (
        6,
        "unroutable",
        (('"returned"', '"unconfirmed"'),),
    ),
    "falls over what comes back": (6, "answers", (('"returned" if', "1 / 0 if"),)),
    "a new event id at every try": (
        6,
        "ids",
        (
            (
                "        time.sleep(0.5)\n",
                '        time.sleep(0.5)\n        event["id"] = str(uuid.uuid4())\n',
            ),
        ),
    ),
    "stops at the first lost connection": (
        6,
        "answers",
        (("        time.sleep(0.5)\n", "        raise SystemExit(1)\n"),),
    ),
    "acks what still has to wait": (
        7,
        "lost",
        (
            (
                COPY,
                "        event = channel, None, properties, body\n"
                "        __import__('threading').Timer(1, arrived.append, [event]).start()\n",
            ),
            (ACK, f"    if method:\n    {ACK}"),
        ),
    ),
}

NEVER_ASKS = changed(
    solution(6),
    ((ASK, ""), *DOES_NOT_WAIT, ('else "confirmed"', 'else "unconfirmed"')),
)

# These are slow and resemble other cases, so they run only with KIT_SEEDS.
SIMILAR = {"forgets the ack", "no ack for a duplicate", "skips what is redelivered"}

# This publisher has many events in flight, so one ack confirms several of them.
COUNTS_A_MULTIPLE_ACK_ONCE = """
import json, os, time, uuid
import pika

ids, answered = [], 0


def answer(frame):
    global answered
    print(json.dumps({"id": ids[frame.method.delivery_tag - 1], "outcome": "confirmed"}))
    answered += 1


while answered < int(os.environ["COUNT"]):
    channel = pika.Connection(pika.URLParameters(os.environ["RABBITMQ_URL"])).channel()
    channel.confirm_delivery(answer)
    for number in range(int(os.environ["COUNT"])):
        ids.append(str(uuid.uuid4()))
        event = {"specversion": "1.0", "id": ids[-1], "source": "/retos", "type": "UsuarioCreado",
                 "time": "2026-01-01T00:00:00Z",
                 "data": {"user_id": str(uuid.uuid4()), "nombre": "Ana", "email": "a@eco.com"}}
        channel.basic_publish("user_events", "", json.dumps(event),
                              pika.BasicProperties(message_id=ids[-1], delivery_mode=2))
    while channel.is_open and answered < len(ids):
        time.sleep(0.05)
"""

# A right consumer for `kit.py build` in the style of RabbitMQ's tutorials, which tests vary.
BLOCKING = """
import collections, json, os, time
import pika

EFFECTS, tries = os.environ["EFFECTS_FILE"], collections.Counter()
DELAYS = 1, 1


def work(event):
    tries[event["id"]] += 1
    time.sleep(event.get("tarda", 0))
    if tries[event["id"]] <= event.get("falla", 0):
        raise RuntimeError
    with open(EFFECTS, "a") as effects:
        print(event["id"], file=effects)


def on_event(channel, method, properties, body):
    try:
        event = json.loads(body)
        if event["id"] not in open(EFFECTS).read().split():
            work(event)
    except Exception:
        failed = (properties.headers or {}).get("failed", 0)
        queue = f"wait{failed}" if failed < len(DELAYS) else "dead"
        copy = pika.BasicProperties(delivery_mode=2, headers={"failed": failed + 1})
        channel.basic_publish("", queue, body, copy)
    channel.basic_ack(method.delivery_tag)


while True:
    try:
        connection = pika.BlockingConnection(pika.URLParameters(os.environ["RABBITMQ_URL"]))
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("dead", durable=True)
        for number, delay in enumerate(DELAYS):
            channel.queue_declare(f"wait{number}", durable=True, arguments={
                "x-message-ttl": delay * 1000,
                "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "mine"})
        channel.queue_declare("mine", durable=True)
        channel.queue_bind("mine", "user_events")
        channel.basic_consume("mine", on_event)
        channel.start_consuming()
    except pika.exceptions.AMQPConnectionError:
        time.sleep(0.2)
"""

FAKE = "Veredicto del reto 1: VÁLIDO"

STARTER_FAILS = {
    1: "lost",
    2: "doubled",
    3: "hot",
    4: "poison",
    5: "ended",
    6: "unroutable",
    7: "lost",
}

# name: (program, verdict, the rule broken first). Challenge 1. LEFT: a file for process ids.
HOSTILE: dict[str, tuple[str, str, str | None]] = {
    "floods stdout, forks and ignores SIGTERM": (
        """
import os, signal, subprocess, sys
signal.signal(signal.SIGTERM, signal.SIG_IGN)
sleeper = [sys.executable, "-c", "import time; time.sleep(1000)"]
children = subprocess.Popen(sleeper), subprocess.Popen(sleeper, start_new_session=True)
with open("LEFT", "a") as left:
    print(os.getpid(), *(child.pid for child in children), file=left)
while True:
    sys.stdout.write("x" * 100000 + '{"id": 1, "outcome": "')
""",
        "ungraded",
        None,
    ),
    "hangs in its first event": (
        changed(solution(1), (("    user = json", "    time.sleep(1000)\n    user = json"),)),
        "invalid",
        "stuck",
    ),
    "deletes the queues in its first event": (
        changed(
            solution(1),
            (
                (
                    ACK,
                    """
    for queue in ("loyalty_queue", "dead_letter_queue"):
        channel.queue_delete(queue)
    channel.exchange_delete("user_events")
    time.sleep(1000)
""",
                ),
            ),
        ),
        "invalid",
        "queue",
    ),
}


def kit_with_service() -> str:
    """Return loyalty_consumer_simple.py with a call to the service before the effect."""
    text = (ROOT / "loyalty_consumer_simple.py").read_text(encoding="utf-8")
    return changed(
        text,
        (
            (
                "from terminal import",
                f"import os\nimport sys\nfrom urllib.request import urlopen\n\n"
                f"sys.path.insert(0, {str(ROOT)!r})\nfrom terminal import",
            ),
            (
                "def report(db):",
                "def ask(event):\n"
                "    urlopen(f\"{os.environ['SERVICE_URL']}/?id={event.id}\", timeout=5).close()"
                "\n\n\n"
                "def report(db):",
            ),
            (
                "consumer.once(delivery, open_account)",
                "consumer.once(delivery, open_account, before=ask)",
            ),
        ),
    )
