"""Right, wrong and undecidable projects of the course, as edits of plain_project.py."""

from pathlib import Path
from typing import NamedTuple

from tests.support.checklist import checked, failing
from tests.support.grading import write
from tools.judge.checklist.cells import NO, UNCHECKED
from tools.judge.checklist.grading import Row
from tools.judge.checklist.projects import (
    ANALYTICS,
    EMAIL,
    LOYALTY,
    PUBLISHER,
    READER,
    SETUP,
    SIMULATOR,
)

CALLS = {
    PUBLISHER: "publish()",
    EMAIL: "consume('email_queue')",
    LOYALTY: "consume('loyalty_queue')",
    ANALYTICS: "consume('analytics_queue')",
    SETUP: "set_up()",
    SIMULATOR: "simulate()",
    READER: "read()",
}
ALL_THREE = f"{EMAIL}, {LOYALTY} y {ANALYTICS}: cada uno"


class Case(NamedTuple):
    edits: list[tuple[str, str]]  # the old and the new text
    no: str = ""  # the columns that say «no», separated by commas
    unchecked: str = ""
    words: str = ""  # of the reasons
    without: tuple[str, ...] = ()  # scripts


def write_project(folder: Path, case: Case) -> None:
    source = Path(__file__).with_name("plain_project.py").read_text("utf-8")
    for old, new in case.edits:
        assert source.count(old) == 1, old
        source = source.replace(old, new)
    files = {name: f"import curso\ncurso.{call}" for name, call in CALLS.items()}
    write(
        folder, {name: files[name] for name in files.keys() - case.without} | {"curso.py": source}
    )
    write(folder, {".env": "RETRY_DELAYS=1,2,3\n"})


def check(url: str, folder: Path, case: Case) -> Row:
    write_project(folder, case)
    row = checked(url, folder)
    marks = {NO: case.no, UNCHECKED: case.unchecked}
    expected = {name: mark for mark, names in marks.items() for name in names.split(", ") if name}
    assert failing(row) == expected and case.words in row.as_json()["motivos"], row.list_reasons()
    return row


def before(text: str, *lines: str) -> tuple[str, str]:
    """Return the edit that adds these lines before a line, given with its indentation."""
    indentation = text[: -len(text.lstrip())]
    return text, "".join(f"{indentation}{line}\n" for line in lines) + text


WAITS = "[5000, 30_000, 120_000]"
OWN_QUEUE = "queue_declare(queue, durable=True)"
DECLARE_DLQ = "channel.queue_declare(DLQ, durable=True)  # for the copies"
TTL = 'arguments["x-message-ttl"] = wait_ms'
WAY_BACK = '"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue'
COPY = "    channel.basic_publish(exchange, key, body, copy)\n"
ACK = "    channel.basic_ack(method.delivery_tag)  # after the copy\n"
REJECT = "channel.basic_reject(method.delivery_tag, requeue=False)"
FAILS = '        if json.loads(body)["fails"]:'
CONSUME = "    channel.basic_qos(prefetch_count=1)"
READ = "reading.consume(DLQ)"
READERS_ACK = "reading.basic_ack(method.delivery_tag)"
SEND = "return send(body, options.level)"
OTHER_COPY = COPY.replace("channel.", "STATE['other'].")
NEW_CONNECTION = "    STATE['other'] = connect().channel()\n"
CLOSE = "    STATE['other'].connection.close()\n"
STANDING = before(CONSUME, "STATE['other'] = connect().channel()")
CONFIRMING = before(CONSUME, "STATE['other'].confirm_delivery()")
NO_ID = '"id": str(uuid.uuid4()), ', ""
# Only setup_queues.py declares the retry queues, so without it a copy reaches none.
ONLY_SETUP_DECLARES_RETRIES = (
    "for wait_ms in WAITS_MS:",
    "for wait_ms in WAITS_MS if __import__('sys').argv[0].endswith('setup_queues.py') else ():",
)
RECONNECTS = (
    "    channel.start_consuming()",
    "    try: channel.start_consuming()\n    except pika.exceptions.AMQPError: consume(queue)",
)
ON_DEMAND = before(COPY, "declare(channel, queue)")
PREFETCH_10 = "prefetch_count=1", "prefetch_count=10"
REJECTS_TO_DLQ = (
    OWN_QUEUE,
    "queue_declare(queue, durable=True, arguments="
    "{'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': DLQ})",
)
QUORUM = "arguments={'x-dead", "arguments={'x-queue-type': 'quorum', 'x-dead"
LAST_IS_REJECTED = before(COPY, f"if key == DLQ: return {REJECT}")
COUNTS_IN_X_DEATH = [
    REJECTS_TO_DLQ,
    LAST_IS_REJECTED,
    ('.get("failures", 0)', ".get('x-death', []); failures = sum(d['count'] for d in failures)"),
    before(COPY, "copy = properties"),
]


def expiration(wait_ms: str) -> list[tuple[str, str]]:
    """Return the edits for one retry queue, in which each copy has its own TTL."""
    sets = f"if key != DLQ: key, copy.expiration = f'{{queue}}.5000', str({wait_ms})"
    return [(TTL, "pass"), before(COPY, sets)]


def dlq_with(arguments: str) -> list[tuple[str, str]]:
    own = f"queue_declare(DLQ, durable=True, arguments={{{arguments}}})"
    return [(DECLARE_DLQ, f"channel.{own}"), ("reading.queue_declare(DLQ, durable=True)", "")]


RIGHT = {
    "plain": Case([]),
    "a TTL for each copy": Case(expiration("WAITS_MS[failures]")),
    "jitter": Case(expiration("int(WAITS_MS[failures] * (0.81 + failures * 0.19))")),
    "the next wait from x-death": Case(
        expiration(
            "{'4999': 30_001, '30001': 120_000}"
            "[properties.headers['x-death'][0]['original-expiration']] if failures else 4999"
        )
    ),
    "topic exchanges, and a count in the body": Case(
        [
            before(
                "    for wait_ms in WAITS_MS:",
                "channel.exchange_declare('retry', 'topic', durable=True)",
                "channel.exchange_declare('back', 'topic', durable=True)",
                "channel.queue_bind(queue, 'back', f'{queue}.*')",
                "channel.queue_bind(DLQ, 'retry', DLQ)",
            ),
            (WAY_BACK, '"x-dead-letter-exchange": "back"'),
            (
                'channel.queue_declare(f"{queue}.{wait_ms}", durable=True, arguments=arguments)',
                "channel.queue_declare(f'wait.{wait_ms}', durable=True, arguments=arguments); "
                "channel.queue_bind(f'wait.{wait_ms}', 'retry', f'*.{wait_ms}')",
            ),
            ('(properties.headers or {}).get("failures", 0)', "json.loads(body).get('n', 0)"),
            ('exchange = ""', "exchange, copy.headers = 'retry', None"),
            before(COPY, "body = json.dumps(json.loads(body) | {'n': failures + 1})"),
        ]
    ),
    "the waits of its .env": Case(
        [
            (
                WAITS,
                "__import__('dotenv').load_dotenv(override=True) and "
                "[int(s) * 1000 for s in os.environ['RETRY_DELAYS'].split(',')]",
            )
        ]
    ),
    "slow work": Case([before(FAILS, "time.sleep(2)")]),
    "a new connection for each copy": Case([(COPY, NEW_CONNECTION + OTHER_COPY + CLOSE)]),
    "confirms on a second connection": Case([STANDING, CONFIRMING, (COPY, OTHER_COPY)]),
    "a transaction": Case(
        [
            before(CONSUME, "channel.tx_select()"),
            (COPY + ACK, ACK + COPY),
            (
                "\n\n    channel = connect()",
                "\n        channel.tx_commit()\n    channel = connect()",
            ),
        ]
    ),
    "a retry queue that outlives its wait": Case(
        [(TTL, f"{TTL}; arguments['x-expires'] = wait_ms + 10_000"), ON_DEMAND]
    ),
    "a rejection from a quorum queue": Case(
        [REJECTS_TO_DLQ, QUORUM, LAST_IS_REJECTED, *dlq_with("'x-queue-type': 'quorum'")]
    ),
    "a reader that ends when the queue is empty": Case(
        [(READ, "iter(lambda: reading.basic_get(DLQ), (None, None, None))")]
    ),
    "three equal bodies": Case(
        [('new_event(f"Ana {number}", fails=True)', "'{\"fails\": true}'"), PREFETCH_10]
    ),
    "a consumer that connects again midway": Case(
        [
            before(
                COPY,
                "if failures == 1 and not STATE:",
                "    STATE['cut'] = channel.connection.close(); time.sleep(2); consume(queue)",
            )
        ]
    ),
    "a follow-up event with the same id": Case(
        [
            before(
                FAILS,
                "if 'tipo' not in (event := json.loads(body)) and not event['fails']:",
                "    channel.basic_publish(EXCHANGE, '', json.dumps(event | {'tipo': 'Puntos'}))",
            )
        ]
    ),
    "events without an id, a count in the body, and the last one first": Case(
        [
            NO_ID,
            ('(properties.headers or {}).get("failures", 0)', "json.loads(body).get('n', 0)"),
            before(COPY, "body = json.dumps(json.loads(body) | {'n': failures + 1})"),
            (
                "            retry(channel, queue, method, properties, body)",
                "            STATE.setdefault('held', []).append((method, properties, body))\n"
                "            for held in STATE.pop('held')[::-1] if STATE['held'][2:] else ():\n"
                "                retry(channel, queue, *held)",
            ),
            PREFETCH_10,
        ]
    ),
    "a copy of each event for an audit": Case(
        [
            before(CONSUME, "channel.queue_declare('audit')"),
            before(FAILS, "channel.basic_publish('', 'audit', body)"),
        ]
    ),
    "only the setup declares the retry queues": Case([ONLY_SETUP_DECLARES_RETRIES]),
    "events without an id, and a duplicate is a dead letter": Case(
        [
            NO_ID,
            before(
                FAILS,
                "if body in STATE: return retry(channel, queue, method, pika.BasicProperties("
                "headers={'failures': 3}), body)",
                "if not json.loads(body)['fails']: STATE[body] = True",
            ),
        ]
    ),
    "a declaration that the broker refuses, as a probe": Case(
        [
            before(
                CONSUME,
                "try: connect().channel().queue_declare(queue, durable=True, "
                "arguments={'x-max-length': 1})",
                "except pika.exceptions.ChannelClosedByBroker: pass",
            )
        ]
    ),
    "a reader that gets each message and acks none": Case(
        [
            (READ, "iter(lambda: reading.basic_get(DLQ), (None, None, None))"),
            (READERS_ACK, "pass"),
        ]
    ),
    "a reader that acks none and stays": Case([(READERS_ACK, "pass")]),
    "a reader that acks each and ends": Case(
        [
            (READ, f"__import__('itertools').islice({READ}, 9)"),
            (READERS_ACK, f"{READERS_ACK}; reading.basic_qos()"),
        ]
    ),
    "five seconds for each good event": Case(
        [before(FAILS, "json.loads(body)['fails'] or time.sleep(5)")]
    ),
}
WRONG = {
    "loyalty drops its failures": Case(
        [(FAILS, f"{FAILS[:-1]} and queue != 'loyalty_queue':")],
        "reintentos, DLQ",
        words=f"reintentos (no): {LOYALTY} no reintenta un evento que debe fallar (punto 5) |",
    ),
    "analytics is missing": Case([], "archivos, demo", words="falta", without=(ANALYTICS,)),
    "analytics reads loyalty's queue": Case(
        [before("    def on_event(", "queue = queue.replace('analytics', 'loyalty')")],
        "demo",
        "durables, reintentos, DLQ",
        f"{LOYALTY} y {ANALYTICS}: cada uno lee de loyalty_queue",
    ),
    "the setup forgets analytics": Case(
        [("in QUEUES:", "in QUEUES[:2]:")],
        "durables",
        words=f"la cola de {ANALYTICS} (analytics_queue) (punto 3)",
    ),
    "milliseconds": Case(
        [(WAITS, "[5, 30, 120]")], "reintentos", words=f"{ALL_THREE} espera 0.005, 0.03 y 0.12 s"
    ),
    "other waits": Case([(WAITS, "[5000, 30_000, 95_000]")], "reintentos", words="5, 30 y 95 s"),
    "two retries": Case([(WAITS, "[5000, 30_000]")], "reintentos", words="espera 5 y 30 s en"),
    "a retry through the fanout": Case(
        [(WAY_BACK, '"x-dead-letter-exchange": EXCHANGE')], "reintentos", words="de otro consumidor"
    ),
    "a sleep instead of a TTL": Case(
        [before(COPY, "if key != DLQ: time.sleep(0.6); key = queue")],
        "reintentos",
        words="sin esperar en una cola con TTL",
    ),
    "a retry queue that expires first": Case(
        [(TTL, f"{TTL}; arguments['x-expires'] = 60_000"), ON_DEMAND],
        "reintentos, DLQ",
        words="caduca antes",
    ),
    "a retry queue that expires and is declared once": Case(
        [(TTL, f"{TTL}; arguments['x-expires'] = 600_000")], "durables", words="cada vez"
    ),
    "--count is ignored": Case(
        [("range(parser.parse_args().count)", "range(2)")], "reintentos, DLQ", words="2 eventos"
    ),
    "a transient level 3": Case(
        [("min(level, 2)", "1 + (level == 2)")], "nivel 3", words="delivery_mode=2"
    ),
    "level 3 asks for no confirm": Case(
        [("channel.confirm_delivery()", "pass")], "nivel 3, reenvío", words="sin pedir"
    ),
    "level 3 does not wait for its confirm": Case(
        [
            (
                "channel.confirm_delivery()",
                "channel._impl.confirm_delivery(print); channel.basic_qos()",
            )
        ],
        "nivel 3, reenvío",
        words="no la espera",
    ),
    "level 3 sends a new event": Case(
        [(SEND, "return send(new_event('Juan', False), options.level)")], "reenvío", words="otro"
    ),
    "level 3 sends again after its confirm": Case(
        [(SEND, "if send(body, options.level) or options.level < 3: return")],
        "nivel 3, reenvío",
        words="después de recibir",
    ),
    "level 3 publishes elsewhere": Case(
        [(SEND, f"globals().update(EXCHANGE='otro') if options.level == 3 else 0; {SEND}")],
        "fanout",
        words="no publica en user_events",
    ),
    "level 2 publishes twice": Case(
        [(SEND, f"options.level == 2 and send(body, 2); {SEND}")], "nivel 2", words="2 eventos"
    ),
    "the ack goes first": Case([(COPY + ACK, ACK + COPY)], "ack", words=f"{ALL_THREE} da el ack"),
    "the ack goes before a new connection": Case(
        [(COPY + ACK, ACK + NEW_CONNECTION + OTHER_COPY + CLOSE)], "ack", words="antes de"
    ),
    "the ack goes before a confirmed copy": Case(
        [STANDING, CONFIRMING, (COPY + ACK, ACK + OTHER_COPY)], "ack", words="antes de"
    ),
    "a transient exchange": Case(
        [('"fanout", durable=True', '"fanout"')], "durables", words="el exchange user_events"
    ),
    "transient copies": Case(
        [("delivery_mode=2, ", "")], "durables", words="su copia para email_queue.5000"
    ),
    "a consumer's queue expires": Case(
        [(OWN_QUEUE, "queue_declare(queue, durable=True, arguments={'x-expires': 60_000})")],
        "durables",
        words="se borra sola",
    ),
    "every event fails in loyalty": Case(
        [(FAILS, f"{FAILS[:-1]} or queue == 'loyalty_queue':")],
        "demo",
        words=f"demo (no): {LOYALTY} trata como fallido",
    ),
    "the fourth attempt succeeds": Case(
        [(COPY, f"    key != DLQ and {COPY.lstrip()}")], "DLQ", words="da por bueno"
    ),
    "the last wait repeats for ever": Case(
        [before(COPY, "if key == DLQ: key = f'{queue}.5000'")],
        "reintentos, DLQ",
        words="después del cuarto fallo",
    ),
    "a dead letter at every failure": Case(
        [before(COPY, "if key != DLQ: channel.basic_publish('', DLQ, body, copy)")],
        "DLQ",
        words="más de una vez",
    ),
    "a rejection after each copy": Case(
        [REJECTS_TO_DLQ, (ACK, f"    {REJECT}\n")], "DLQ", words="más de una vez"
    ),
    "the setup binds the DLQ to the fanout": Case(
        [
            (
                "declare(connection.channel(), queue)",
                "declare(c := connection.channel(), queue); c.queue_bind(DLQ, EXCHANGE)",
            )
        ],
        "DLQ",
        words=f"DLQ (no): {SETUP} enlaza dead_letter_queue",
    ),
    "the first copy goes twice": Case(
        [before(COPY, f"if not failures: {COPY.strip()}")], "reintentos, DLQ", words="más de un"
    ),
    "transient copies after their ack, in a queue that leads nowhere": Case(
        [(WAY_BACK, ""), ("delivery_mode=2, ", ""), (COPY + ACK, ACK + COPY)],
        "ack, durables, reintentos, DLQ",
    ),
    "all copy each event for an audit, and loyalty drops its failures": Case(
        [
            before(CONSUME, "channel.queue_declare('audit')"),
            before(FAILS, "channel.basic_publish('', 'audit', body)"),
            (FAILS, '        if json.loads(body)["fails"] and queue != "loyalty_queue":'),
        ],
        "reintentos, DLQ",
    ),
    "only the simulator's first event fails": Case(
        [("fails=True", "fails=not number")], "reintentos, DLQ", words=f"{SIMULATOR} publica un"
    ),
    "only the reader declares the DLQ": Case([(DECLARE_DLQ, "")], "DLQ", words="pierde"),
    "the reader never acks": Case(
        [(READ, f"reading.basic_qos(prefetch_count=1) or {READ}"), (READERS_ACK, "pass")],
        "DLQ",
        words="sin leer en dead_letter_queue: 8",
    ),
    "every event fails in loyalty, and only the setup declares the retry queues": Case(
        [(FAILS, f"{FAILS[:-1]} or queue == 'loyalty_queue':"), ONLY_SETUP_DECLARES_RETRIES],
        "demo",
        words=f"demo (no): {LOYALTY} trata como fallido",
    ),
    "the third good event fails, and its copy reaches no queue": Case(
        [
            before(FAILS, "STATE[body] = True"),
            (FAILS, f"{FAILS[:-1]} or len(STATE) == 3:"),
            ONLY_SETUP_DECLARES_RETRIES,
        ],
        "demo",
        words="trata como fallido",
    ),
    "the first good event fails, and its changed copy reaches no queue": Case(
        [
            NO_ID,
            ('(properties.headers or {}).get("failures", 0)', "json.loads(body).get('n', 0)"),
            before(COPY, "body = json.dumps(json.loads(body) | {'n': failures + 1})"),
            (FAILS, f"{FAILS[:-1]} or b'Juan' in body:"),
            ONLY_SETUP_DECLARES_RETRIES,
        ],
        "demo",
        words="trata como fallido",
    ),
    "events without an id, and every second one fails": Case(
        [
            NO_ID,
            before(FAILS, "STATE[len(STATE)] = True"),
            (FAILS, f"{FAILS[:-1]} or len(STATE) % 2 == 0:"),
        ],
        "demo",
        words="trata como fallido",
    ),
    "level 3 always sends twice": Case(
        [
            ("in range(3):", "in range(2):"),
            (SEND, "if send(body, options.level) or options.level < 3: return"),
        ],
        "nivel 3",
        words="publica 2 eventos con --level 3",
    ),
    "the resend asks for no confirm": Case(
        [(SEND, "return send(body, 2 if _ else options.level)")], "reenvío", words="canal nuevo"
    ),
    "the resend is transient": Case(
        [
            before("            time.sleep(0.2)", "STATE['mode'] = 1"),
            ("min(level, 2)", "STATE.get('mode', min(level, 2))"),
        ],
        "reenvío",
        words="otra vez sin delivery_mode=2",
    ),
    "an ack after the rejection, and a new connection": Case(
        [
            REJECTS_TO_DLQ,
            (COPY, f"    {REJECT} if key == DLQ else {COPY.lstrip()}"),
            RECONNECTS,
        ],
        "ack",
        words=f"{ALL_THREE} da un ack o un rechazo de más",
    ),
    "the setup binds another name": Case(
        [("in QUEUES:", "in [*QUEUES[:2], 'stats']:")],
        "durables",
        words=f"la cola de {ANALYTICS} (analytics_queue), sino stats",
    ),
    "only the dead letter is transient": Case(
        [before(COPY, "if key == DLQ: copy.delivery_mode = 1")],
        "durables",
        words="su copia para dead_letter_queue",
    ),
    "one count of attempts for all events": Case(
        [
            ('(properties.headers or {}).get("failures", 0)', "STATE.get('n', 0)"),
            before(COPY, "STATE['n'] = (failures + 1) % 4"),
        ],
        "reintentos",
        words="intentos, y no 4 a cada uno",
    ),
    "the simulator is missing": Case(
        [],
        "archivos, reintentos, DLQ",
        "ack, durables",
        f"reintentos, DLQ (no); ack, durables (sin comprobar): falta {SIMULATOR} (punto 4)",
        without=(SIMULATOR,),
    ),
}
UNDECIDABLE = {
    "level 3 is returned": Case(
        [
            before("    def on_event(", "import un_paquete_que_falta"),
            ('"", body, properties)', '"", body, properties, mandatory=level == 3)'),
        ],
        unchecked="fanout, demo, reenvío, ack, durables, reintentos, DLQ",
        words="un_paquete_que_falta",
    ),
    "the publisher has another option": Case(
        [('"--level", ', '"--nivel", dest="level", ')],
        unchecked="fanout, demo, nivel 2, nivel 3, reenvío, durables",
        words="--level",
    ),
    "an ack, and then a copy on a second connection": Case(
        [STANDING, (COPY + ACK, ACK + OTHER_COPY)], unchecked="ack", words="otra conexión"
    ),
    "a copy on a second connection, and then the ack": Case(
        [STANDING, (COPY, OTHER_COPY)], unchecked="ack", words="otra conexión"
    ),
    "a DLQ with a TTL": Case(dlq_with("'x-message-ttl': 10_000"), unchecked="DLQ", words="un TTL"),
    "a DLQ that returns its messages": Case(
        dlq_with("'x-message-ttl': 10_000, 'x-dead-letter-exchange': EXCHANGE"),
        unchecked="reintentos, DLQ",
        words="lo que caduca",
    ),
    "the reader crashes with its first message": Case(
        [(READERS_ACK, "1 / 0")], unchecked="DLQ", words="ZeroDivisionError"
    ),
    "the reader hides its error with the first message": Case(
        [(READERS_ACK, "return print('Error')")], unchecked="DLQ", words="sin dar ningún ack"
    ),
    "the reader has auto_ack, and ends with the first message": Case(
        [(READ, "reading.consume(DLQ, auto_ack=True)"), (READERS_ACK, "return time.sleep(0.3)")],
        unchecked="DLQ",
        words="sin dar ningún ack",
    ),
    "a consumer ends after the event of level 2": Case(
        [
            before(
                FAILS,
                "if queue == 'email_queue' and b'Marta' in body:",
                "    channel.basic_ack(method.delivery_tag); return channel.stop_consuming()",
            )
        ],
        unchecked="demo",
        words=f"{EMAIL} no recibió el evento del nivel 3",
    ),
    "the simulator crashes": Case(
        [("range(parser.parse_args().count)", "1 / 0")],
        unchecked="ack, durables, reintentos, DLQ",
        words=f"ack, durables, reintentos, DLQ (sin comprobar): {SIMULATOR} terminó con un error",
    ),
    "the broker refuses the event of level 2": Case(
        [("min(level, 2))", "min(level, 2), expiration='nunca' if level == 2 else None)")],
        unchecked="demo, durables",
        words="invalid expiration",
    ),
    "four seconds for each attempt": Case(
        [before(FAILS, "time.sleep(4)")], unchecked="ack, reintentos, DLQ", words="en los 45 s"
    ),
    "the reader requeues the first three for ever": Case(
        [
            (READ, f"reading.basic_qos(prefetch_count=3) or {READ}"),
            (READERS_ACK, "time.sleep(0.1); reading.basic_nack(method.delivery_tag)"),
        ],
        unchecked="DLQ",
    ),
}
