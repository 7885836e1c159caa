"""What each stage adds to the reference solution, which is the body of the skeleton's start().

The second hint shows it. A number in a comment is the stage that adds the line.
"""

from collections.abc import Iterable
from textwrap import indent
from typing import NamedTuple


class Code(NamedTuple):
    """What a stage writes in one language."""

    setup: str = ""  # It follows that of the earlier stages.
    handler: str = ""  # It replaces theirs.


class Solution(NamedTuple):
    # For a program that the code does not fit into. It is filled with CLIENT_FUNCTIONS of hints.py.
    prose: str
    python: Code = Code()
    nodejs: Code = Code()


def join_code(solutions: Iterable[Solution], for_node: bool) -> str:
    """Return the code that passes the stages of all these solutions."""
    pieces = [each.nodejs if for_node else each.python for each in solutions]
    handlers = [piece.handler for piece in pieces if piece.handler]
    code = "".join([*(piece.setup for piece in pieces), *handlers[-1:]])
    return indent(code.lstrip("\n"), "  " if for_node else "    ")


CONNECT = Solution(
    "Abre la conexión con la dirección que trae la variable de entorno RABBITMQ_URL.",
)

DECLARE = Solution(
    "Declara con {declare} una cola durable y de nombre fijo, y enlázala a user_events con {bind}.",
    python=Code(
        setup="""
channel.queue_declare("mi_cola", durable=True)  # 2
channel.queue_bind("mi_cola", "user_events")""",
    ),
    nodejs=Code(
        setup="""
await channel.assertQueue("mi_cola", {durable: true}); // 2
await channel.bindQueue("mi_cola", "user_events", "");""",
    ),
)

CONSUME = Solution(
    "Consume de tu cola con {consume}. Por cada evento, añade una línea con su id al"
    " archivo que indica la variable de entorno EFFECTS_FILE.",
    python=Code(
        handler="""

def on_event(channel, method, properties, body):  # 3
    work(json.loads(body), properties)

channel.basic_consume("mi_cola", on_event)""",
    ),
    nodejs=Code(
        handler="""
await channel.consume("mi_cola", async (message) => { // 3
  await work(JSON.parse(message.content), message.properties);
});""",
    ),
)
CONSUME_AND_ACK = Solution(
    "Consume de tu cola con {consume}, sin ack automático, y llama a {ack} cuando el evento"
    " esté procesado."
)

ACK = Solution(
    "Consume sin ack automático, y llama a {ack} una vez por entrega, después del trabajo.",
    python=Code(
        handler="""

def on_event(channel, method, properties, body):  # 3
    work(json.loads(body), properties)
    channel.basic_ack(method.delivery_tag)  # 4, 5

channel.basic_consume("mi_cola", on_event)""",
    ),
    nodejs=Code(
        handler="""
await channel.consume("mi_cola", async (message) => { // 3
  await work(JSON.parse(message.content), message.properties);
  channel.ack(message); // 4, 5
});""",
    ),
)

SURVIVE = Solution(
    "Declara siempre la misma cola durable, no la vacíes al arrancar, y llama a {ack}"
    " después del trabajo, también si el evento es reentregado.",
)

SKIP_DUPLICATES = Solution(
    "Trabaja en los eventos de uno en uno. Si el id ya está en EFFECTS_FILE, no hagas el"
    " trabajo, y llama a {ack}.",
    python=Code(
        handler="""

def on_event(channel, method, properties, body):  # 3
    event = json.loads(body)
    if event["id"] not in EFFECTS.read_text().split():  # 6
        work(event, properties)
    channel.basic_ack(method.delivery_tag)  # 4, 5

channel.basic_consume("mi_cola", on_event)""",
    ),
    nodejs=Code(
        setup="""
await channel.prefetch(1); // 6: de uno en uno, también las dos copias""",
        handler="""
await channel.consume("mi_cola", async (message) => { // 3
  const event = JSON.parse(message.content);
  const done = fs.readFileSync(EFFECTS, "utf8").split("\\n"); // 6
  if (!done.includes(event.id)) await work(event, message.properties);
  channel.ack(message); // 4, 5
});""",
    ),
)

RETRY = Solution(
    "Declara una cola durable con x-message-ttl de 1000, x-dead-letter-exchange vacío y tu"
    " cola en x-dead-letter-routing-key. Si el trabajo falla, envía allí una copia con"
    " {publish}, y después llama a {ack}.",
    python=Code(
        setup="""
channel.queue_declare("mi_espera", durable=True, arguments={  # 7
    "x-message-ttl": 1000, "x-dead-letter-exchange": "",
    "x-dead-letter-routing-key": "mi_cola"})
channel.basic_qos(prefetch_count=1)  # así solo hay una copia en camino
copied = []

def move_to(queue, method, properties, body):
    copied.append(method.delivery_tag)
    properties.delivery_mode = 2  # persistente
    channel.basic_publish("", queue, body, properties)

def on_confirm(frame):  # el ack espera a que el broker tenga la copia
    if frame.method.NAME == "Basic.Ack":
        channel.basic_ack(copied.pop())
    else:
        channel.basic_nack(copied.pop())

channel.confirm_delivery(on_confirm)""",
        handler="""

def on_event(channel, method, properties, body):  # 3
    try:
        event = json.loads(body)
        if event["id"] not in EFFECTS.read_text().split():  # 6
            work(event, properties)
    except Exception:  # 7
        return move_to("mi_espera", method, properties, body)
    channel.basic_ack(method.delivery_tag)  # 4, 5

channel.basic_consume("mi_cola", on_event)""",
    ),
    nodejs=Code(
        setup="""
await channel.assertQueue("mi_espera", {durable: true, messageTtl: 1000, // 7
  deadLetterExchange: "", deadLetterRoutingKey: "mi_cola"});""",
        handler="""
await channel.consume("mi_cola", async (message) => { // 3
  try {
    const event = JSON.parse(message.content);
    const done = fs.readFileSync(EFFECTS, "utf8").split("\\n"); // 6
    if (!done.includes(event.id)) await work(event, message.properties);
  } catch { // 7
    channel.sendToQueue("mi_espera", message.content,
      {...message.properties, persistent: true});
    await channel.waitForConfirms();
  }
  channel.ack(message); // 4, 5
});""",
    ),
)

DEAD_LETTER = Solution(
    "Recoge cualquier error, también al leer el JSON, y cuenta los intentos en una cabecera"
    " de la copia. Tras el tercero, envíala con {publish} a una cola durable de mensajes"
    " fallidos, y después llama a {ack}.",
    python=Code(
        setup="""
channel.queue_declare("mis_fallidos", durable=True)  # 8""",
        handler="""

def on_event(channel, method, properties, body):  # 3
    try:
        event = json.loads(body)
        if event["id"] not in EFFECTS.read_text().split():  # 6
            work(event, properties)
    except Exception:  # 7
        headers = properties.headers or {}  # 8
        attempt = headers.get("intento", 1)
        properties.headers = headers | {"intento": attempt + 1}
        queue = "mi_espera" if attempt < 3 else "mis_fallidos"
        return move_to(queue, method, properties, body)
    channel.basic_ack(method.delivery_tag)  # 4, 5

channel.basic_consume("mi_cola", on_event)""",
    ),
    nodejs=Code(
        setup="""
await channel.assertQueue("mis_fallidos", {durable: true}); // 8""",
        handler="""
await channel.consume("mi_cola", async (message) => { // 3
  try {
    const event = JSON.parse(message.content);
    const done = fs.readFileSync(EFFECTS, "utf8").split("\\n"); // 6
    if (!done.includes(event.id)) await work(event, message.properties);
  } catch { // 7
    const attempt = message.properties.headers?.intento ?? 1; // 8
    const headers = {...message.properties.headers, intento: attempt + 1};
    channel.sendToQueue(attempt < 3 ? "mi_espera" : "mis_fallidos",
      message.content, {...message.properties, headers, persistent: true});
    await channel.waitForConfirms();
  }
  channel.ack(message); // 4, 5
});""",
    ),
)
