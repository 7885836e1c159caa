"""The reasons why a stage fails, each with its two hints."""

from typing import NamedTuple


class Reason(NamedTuple):
    sentence: str  # a template, filled with StageFailed.details
    where_to_look: str
    what_to_write: str  # with pika
    what_to_write_in_node: str = ""  # with amqplib, if it differs

    def hints(self, for_node: bool) -> list[str]:
        """Return the hints in the order in which they are revealed."""
        if for_node and self.what_to_write_in_node:
            return [self.where_to_look, self.what_to_write_in_node]
        return [self.where_to_look, self.what_to_write]


DECLARE = (
    'channel.queue_declare("mi_cola", durable=True)',
    'await channel.assertQueue("mi_cola", {durable: true});',
)
ACK = (
    "Al final de tu función, después del trabajo: channel.basic_ack(method.delivery_tag)",
    "Al final de tu función, después del trabajo: channel.ack(message);",
)
DEDUPLICATE = (
    'Llama a work() solo si event["id"] not in open(os.environ["EFFECTS_FILE"]).read()',
    'Llama a work() solo si !fs.readFileSync(process.env.EFFECTS_FILE, "utf8").includes(event.id)',
)
RETRY = (
    """Declara otra cola, sin enlace:
  channel.queue_declare("mi_espera", durable=True, arguments={"x-message-ttl": 1000,
      "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "mi_cola"})
Pon el trabajo en un try, y el ack detrás de todo. En el except:
  channel.basic_publish("", "mi_espera", body, properties)""",
    """Declara otra cola, sin enlace:
  await channel.assertQueue("mi_espera", {durable: true, messageTtl: 1000,
    deadLetterExchange: "", deadLetterRoutingKey: "mi_cola"});
Pon el trabajo en un try, y el ack detrás de todo. En el catch:
  channel.sendToQueue("mi_espera", message.content, message.properties);
  await channel.waitForConfirms();""",
)
WHERE_TO_WAIT = (
    "Un evento puede esperar en el broker: en una cola sin consumidor, cuyos mensajes"
    " caducan y pasan a la tuya (docs/topologia.md)."
)
DEAD_LETTER_INTRO = (
    'Declara una cola durable "mis_fallidos", lee el JSON dentro del try, y publica así:'
)
DEAD_LETTER = (
    DEAD_LETTER_INTRO
    + """
  attempt = (properties.headers or {}).get("intento", 1)
  properties.headers = {"intento": attempt + 1}
  channel.basic_publish("", "mi_espera" if attempt < 3 else "mis_fallidos", body, properties)""",
    DEAD_LETTER_INTRO
    + """
  const attempt = message.properties.headers?.intento ?? 1;
  channel.sendToQueue(attempt < 3 ? "mi_espera" : "mis_fallidos", message.content,
    {...message.properties, headers: {intento: attempt + 1}});""",
)

REASONS = {
    "cannot run": Reason(
        "{sentence}",
        "Ejecútalo a mano en una terminal.",
        "Un archivo nuevo trae un programa que arranca: dale otro nombre.",
    ),
    "ended": Reason(
        "el programa terminó por su cuenta, con el código {code}",
        "Lee lo último que imprimió. Un consumidor sigue en marcha, también si un evento falla.",
        "Pon json.loads() y work() dentro de un try, y deja al final: while channel.is_open:"
        " time.sleep(0.1)",
        "Pon JSON.parse() y await work() dentro de un try; lo que falla"
        " tiene que volver al broker.",
    ),
    "refused": Reason(
        "el broker rechazó una orden del programa ({refusal})",
        "Cada etapa empieza sin colas. Solo existe user_events, que es fanout y durable.",
        "Declara cada cola antes de usarla, durable y siempre con los mismos argumentos; a cada"
        " entrega, contesta una sola vez.",
    ),
    "no connection": Reason(
        "el programa no se conectó con el broker del juez",
        "Su dirección cambia cada vez, y está en la variable de entorno RABBITMQ_URL.",
        'channel = pika.Connection(pika.URLParameters(os.environ["RABBITMQ_URL"])).channel()',
        "const connection = await amqp.connect(process.env.RABBITMQ_URL);",
    ),
    "no queue": Reason(
        "el programa no declara ninguna cola",
        "Un exchange no guarda nada: pide al canal una cola, con el nombre que quieras.",
        *DECLARE,
    ),
    "unbound": Reason(
        "su cola no está enlazada a user_events, y no le llega ningún evento",
        "El exchange solo copia los eventos a las colas que tienen un enlace (binding) con él.",
        'channel.queue_bind("mi_cola", "user_events")',
        'await channel.bindQueue("mi_cola", "user_events", "");',
    ),
    "not durable": Reason(
        "la cola {queue} no es durable: desaparece con el programa o con el broker",
        "Mira cómo la declaras: con nombre fijo, durable, y ni exclusive ni auto_delete.",
        *DECLARE,
    ),
    "not its own": Reason(
        "{queue} es de un consumidor del kit, y os repartiríais sus eventos",
        "Cada consumidor necesita su copia, y por eso su cola: elige otro nombre.",
        *DECLARE,
    ),
    "no consumer": Reason(
        "el programa no consume de su cola",
        "Dale al canal una función, y la llamará con cada mensaje. El cuerpo es un JSON.",
        """
  def on_event(channel, method, properties, body):
      event = json.loads(body)
      work(event)

  channel.basic_consume("mi_cola", on_event)""",
        """
  await channel.consume("mi_cola", async (message) => {
    const event = JSON.parse(message.content);
    await work(event);
  });""",
    ),
    "no effect": Reason(
        "tras {seconds} s, el id del evento no está en EFFECTS_FILE",
        "Mira si llegas a llamar a work(). Un usuario puede tener varios eventos, y cuentan todos.",
        "work(json.loads(body))",
        "await work(JSON.parse(message.content));",
    ),
    "overwritten": Reason(
        "el efecto de un evento borró el del anterior",
        "Mira cómo abres EFFECTS_FILE.",
        'open(os.environ["EFFECTS_FILE"], "a")',
        "fs.appendFileSync(…)",
    ),
    "auto ack": Reason(
        "el programa consume sin acks, y el broker borra cada evento al entregarlo",
        "Quita auto_ack (en amqplib, noAck): cuándo está hecho un evento lo dices tú.",
        *ACK,
    ),
    "no ack": Reason(
        "una entrega se quedó sin ack, y el broker la sigue guardando",
        "Sigue cada camino de tu función: ¿cuál acaba sin decirle nada al broker?",
        *ACK,
    ),
    "early ack": Reason(
        "el ack salió antes que el efecto: si muere entre los dos, el evento se pierde",
        "Mira el orden de tus líneas, y si esperas a que el trabajo acabe.",
        *ACK,
    ),
    "lost": Reason(
        "un evento se perdió: el proceso siguiente no lo hizo",
        "Mira qué le pasa a la cola cuando el programa arranca otra vez.",
        "Usa siempre el mismo nombre de cola, y no la borres ni la vacíes al arrancar.",
    ),
    "skipped": Reason(
        "un evento a medias llegó otra vez, y el programa lo dio por hecho",
        "Reentregado no quiere decir hecho. ¿Cuándo apuntas que un evento lo está?",
        *DEDUPLICATE,
    ),
    "twice": Reason(
        "el mismo evento llegó dos veces, y su efecto ocurrió dos veces",
        "Las dos copias tienen el mismo id. ¿Dónde están los ids de lo que ya hiciste?",
        *DEDUPLICATE,
    ),
    "forgets": Reason(
        "murió entre el efecto y el ack, y el proceso siguiente repitió el efecto",
        "Una variable muere con su proceso. ¿Qué queda en el disco?",
        *DEDUPLICATE,
    ),
    "never failed": Reason(
        "el evento que tenía que fallar se hizo sin volver al broker",
        "No repitas el trabajo en un bucle, y mira si obedece al evento.",
        'Si el evento trae "falla": N, el trabajo lanza un error las N primeras veces que ve ese'
        " id, sin escribir nada.",
    ),
    "kept": Reason(
        "un evento falló, y el programa se lo quedó sin contestar al broker", WHERE_TO_WAIT, *RETRY
    ),
    "no retry": Reason("un evento falló y no volvió en 10 s", WHERE_TO_WAIT, *RETRY),
    "no delay": Reason(
        "un evento falló y volvió enseguida, sin ningún retardo", WHERE_TO_WAIT, *RETRY
    ),
    "holds up": Reason(
        "mientras un evento esperaba su reintento, los demás esperaban con él",
        WHERE_TO_WAIT,
        *RETRY,
    ),
    "to everybody": Reason(
        "el reintento se publicó en user_events, y lo recibirían todos otra vez",
        WHERE_TO_WAIT,
        *RETRY,
    ),
    "ack before copy": Reason(
        "el ack salió antes que la copia: si muere entre los dos, el evento se pierde",
        "Mira el orden de tus líneas cuando el trabajo falla.",
        *RETRY,
    ),
    "for ever": Reason(
        "un mensaje sin arreglo se entregó más de {tries} veces",
        "Hay que contar los intentos, y tener una cola donde dejar lo que ya no se intenta.",
        *DEAD_LETTER,
    ),
    "not aside": Reason(
        "un mensaje sin arreglo no acabó en una cola de mensajes fallidos",
        "Lo que no se puede leer o falla siempre no se tira: una persona tendrá que verlo.",
        *DEAD_LETTER,
    ),
}
