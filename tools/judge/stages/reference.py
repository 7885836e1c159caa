"""The reference solution of the stages: the body of the skeleton's start(), stage by stage.

The second hint shows it. A number in a comment is the stage that adds the line.
"""

from textwrap import indent
from typing import NamedTuple


class ReferenceSolution(NamedTuple):
    """The solution in one language, as pieces of code keyed by the stage that adds them.

    Each handler replaces the one before.
    """

    indentation: str
    setup: dict[int, str]
    handlers: dict[int, str]

    def code_for_stage(self, stage: int) -> str:
        """Return the code that passes this stage and all before it."""
        setup = [code for first, code in self.setup.items() if first <= stage]
        handlers = [code for first, code in self.handlers.items() if first <= stage]
        return indent("".join(setup + handlers[-1:]).lstrip("\n"), self.indentation)


PYTHON = ReferenceSolution(
    "    ",
    setup={
        2: """
channel.queue_declare("mi_cola", durable=True)  # 2
channel.queue_bind("mi_cola", "user_events")""",
        7: """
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
        8: """
channel.queue_declare("mis_fallidos", durable=True)  # 8""",
    },
    handlers={
        3: """

def on_event(channel, method, properties, body):  # 3
    work(json.loads(body), properties)

channel.basic_consume("mi_cola", on_event)""",
        4: """

def on_event(channel, method, properties, body):  # 3
    work(json.loads(body), properties)
    channel.basic_ack(method.delivery_tag)  # 4, 5

channel.basic_consume("mi_cola", on_event)""",
        6: """

def on_event(channel, method, properties, body):  # 3
    event = json.loads(body)
    if event["id"] not in EFFECTS.read_text().split():  # 6
        work(event, properties)
    channel.basic_ack(method.delivery_tag)  # 4, 5

channel.basic_consume("mi_cola", on_event)""",
        7: """

def on_event(channel, method, properties, body):  # 3
    try:
        event = json.loads(body)
        if event["id"] not in EFFECTS.read_text().split():  # 6
            work(event, properties)
    except Exception:  # 7
        return move_to("mi_espera", method, properties, body)
    channel.basic_ack(method.delivery_tag)  # 4, 5

channel.basic_consume("mi_cola", on_event)""",
        8: """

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
    },
)

NODEJS = ReferenceSolution(
    "  ",
    setup={
        2: """
await channel.assertQueue("mi_cola", {durable: true}); // 2
await channel.bindQueue("mi_cola", "user_events", "");""",
        6: """
await channel.prefetch(1); // 6: de uno en uno, también las dos copias""",
        7: """
await channel.assertQueue("mi_espera", {durable: true, messageTtl: 1000, // 7
  deadLetterExchange: "", deadLetterRoutingKey: "mi_cola"});""",
        8: """
await channel.assertQueue("mis_fallidos", {durable: true}); // 8""",
    },
    handlers={
        3: """
await channel.consume("mi_cola", async (message) => { // 3
  await work(JSON.parse(message.content), message.properties);
});""",
        4: """
await channel.consume("mi_cola", async (message) => { // 3
  await work(JSON.parse(message.content), message.properties);
  channel.ack(message); // 4, 5
});""",
        6: """
await channel.consume("mi_cola", async (message) => { // 3
  const event = JSON.parse(message.content);
  const done = fs.readFileSync(EFFECTS, "utf8").split("\\n"); // 6
  if (!done.includes(event.id)) await work(event, message.properties);
  channel.ack(message); // 4, 5
});""",
        7: """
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
        8: """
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
    },
)
