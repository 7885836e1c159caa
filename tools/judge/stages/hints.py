"""The reasons why a stage fails, each with its two hints, and the sentences of the warnings."""

from typing import NamedTuple

from tools.judge.results import Violation
from tools.trace.log import risks

# The functions that hints name: in pika, and in amqplib. None is the skeleton's, which a program
# may lack.
CLIENT_FUNCTIONS = {
    "declare": ("channel.queue_declare()", "channel.assertQueue()"),
    "bind": ("channel.queue_bind()", "channel.bindQueue()"),
    "delete": ("channel.queue_delete()", "channel.deleteQueue()"),
    "purge": ("channel.queue_purge()", "channel.purgeQueue()"),
    "consume": ("channel.basic_consume()", "channel.consume()"),
    "ack": ("channel.basic_ack()", "channel.ack()"),
    "publish": ("channel.basic_publish()", "channel.sendToQueue()"),
    "prefetch": ("channel.basic_qos()", "channel.prefetch()"),
    "append": ('open(…, "a")', "fs.appendFileSync()"),
}
PROGRAM = "el programa"


class FailureReason(NamedTuple):
    sentence: str  # a template, filled by build_violation()
    where_to_look: str  # a template, filled with CLIENT_FUNCTIONS
    what_to_write: str = ""  # the same; by default, the hint is the reference solution

    def format_hints(self, solution: str, for_node: bool) -> list[str]:
        """Return the hints in the order in which they are revealed."""
        return [
            name_functions(self.where_to_look, for_node),
            name_functions(self.what_to_write, for_node) or solution,
        ]


def name_functions(template: str, for_node: bool) -> str:
    return template.format(**{name: names[for_node] for name, names in CLIENT_FUNCTIONS.items()})


def build_violation(why: str, event: str = "", **details: object) -> Violation:
    """Return the violation for a key of REASONS. `event` is the id of the event that shows it."""
    return Violation(why, REASONS[why].sentence.format(**details), [event] if event else [])


def format_warning(why: str, **details: object) -> str:
    return WARNINGS[why].format(**details)


def format_risk_warning(rule: risks.ReliabilityRule, queue: str = "") -> str:
    return rule.describe(PROGRAM, queue).replace("`", "")


WHERE_EVENTS_GO = "los eventos se publican en user_events"
WRONG_EXCHANGE_MESSAGE = (
    f"su cola está enlazada a {{exchanges}}, pero {WHERE_EVENTS_GO}, y no le llega ninguno"
)
NEW_FILE_HINT = "Un archivo nuevo trae un programa que arranca: dale otro nombre."
RETRY_QUEUE_HINT = (
    "Un evento puede esperar en el broker: en una cola sin consumidor, cuyos mensajes caducan y"
    " pasan a la tuya (docs/estudiantes/topologia.md). Busca los argumentos de {declare},"
    " y {publish}."
)
SHORTER_DELAYS_HINT = (
    "Lee los retardos de la variable de entorno RETRY_DELAYS: el juez pone 1,2,4, y fuera de él"
    " puedes poner 5,30,120."
)

REASONS = {
    "cannot run": FailureReason("{sentence}", "Ejecútalo a mano en una terminal.", NEW_FILE_HINT),
    "too large": FailureReason(
        "{sentence}",
        "Busca un bucle alrededor de {append}.",
        "El efecto de un evento es una línea con su id, y nada más.",
    ),
    "loop": FailureReason(
        "el programa pasa de {entries} entregas, respuestas y copias, que es lo que sigue el juez",
        "Un mensaje da vueltas sin pausa: mira dónde lo devuelves a la cola o lo reenvías.",
    ),
    "ended": FailureReason(
        "el programa terminó por su cuenta, con el código {code}",
        "Lee lo último que imprimió: dice el error y su línea. Un consumidor sigue en marcha"
        " después de {consume}, también si un evento falla.",
    ),
    "refused": FailureReason(
        "el broker rechazó una operación del programa ({refusal})",
        "Cada etapa empieza sin colas. Solo existe user_events, que es fanout y durable. Llama a"
        " {declare} antes de usar una cola, y a {ack} una sola vez por entrega.",
    ),
    "blocks publisher": FailureReason(
        "el programa borró user_events o hizo que rechazara un evento, y ese exchange es de todos",
        "No borres el exchange, y mira si das a {declare} un límite de mensajes.",
    ),
    "no connection": FailureReason(
        "el programa no se conectó con el broker del juez",
        "Su dirección cambia cada vez: conéctate con la variable de entorno RABBITMQ_URL. Con"
        " override=True, load_dotenv() la sustituye por la de tu .env: quítalo.",
        NEW_FILE_HINT,
    ),
    "no queue": FailureReason(
        "el programa no declara ninguna cola",
        "Un exchange no guarda nada: pide al canal una cola, con el nombre que quieras. Busca"
        " {declare}.",
    ),
    "unbound": FailureReason(
        "su cola no está enlazada a user_events, y no le llega ningún evento",
        "El exchange solo copia los eventos a las colas que tienen un enlace (binding) con él."
        " Busca {bind}. Al borrar una cola se borran sus enlaces.",
    ),
    "reads dead letters": FailureReason(
        "el programa parece un lector de mensajes fallidos, porque solo consume de {queues}, y el"
        " juez revisa consumidores de user_events",
        "No enlaces una cola de mensajes fallidos a user_events: cada evento correcto parecería un"
        " fallo. Dale al juez el consumidor que procesa los eventos.",
        "Si este programa sí debe procesarlos, declara otra cola con {declare}, llama a {bind} con"
        " esa cola y user_events, y consume de ella.",
    ),
    "not durable": FailureReason(
        "la cola {queue} no es durable: desaparece con el programa o con el broker",
        "Mira qué le pasas a {declare}: un nombre fijo, durable, y ni exclusive ni auto_delete.",
    ),
    "not its own": FailureReason(
        "{queue} es de un consumidor del kit, y los dos se repartirían sus eventos",
        "Cada consumidor necesita su copia, y por eso su cola: dale otro nombre a {declare}.",
    ),
    "no consumer": FailureReason(
        "el programa no consume de su cola",
        "Busca {consume}: le das una función, y la llama con cada mensaje. El cuerpo es un JSON.",
    ),
    "no effect": FailureReason(
        "el evento llegó al programa, y su id no está en EFFECTS_FILE",
        "Mira si el trabajo se hace. Un usuario puede tener varios eventos, y cuentan todos.",
    ),
    "not accepted": FailureReason(
        "el programa recibió {events} eventos con el formato del curso, y no aceptó ninguno",
        "Lee lo último que imprimió, y mira por qué rechaza el evento o lo publica otra vez.",
        "El evento trae event_type, event_id, user_id, id (que repite user_id), nombre, email y"
        " timestamp: no exijas otros campos.",
    ),
    "overwritten": FailureReason(
        "el efecto de un evento borró el del anterior",
        "Mira cómo abres EFFECTS_FILE, y busca {append}.",
        "Añade cada línea al final del archivo, con {append}, y no lo vacíes al arrancar.",
    ),
    "auto ack": FailureReason(
        risks.AUTO_ACK.problem.format(program=PROGRAM),
        "Quita auto_ack (en amqplib, noAck): cuándo está hecho un evento lo dices tú, con {ack}.",
    ),
    "no ack": FailureReason(
        "una entrega se quedó sin ack, y el broker la sigue guardando",
        "Busca {ack}, y sigue cada camino de tu función: ¿cuál acaba sin decirle nada al broker?",
    ),
    "early ack": FailureReason(
        "el ack salió antes que el efecto: si muere entre los dos, el evento se pierde",
        "Mira dónde llamas a {ack}, y si antes esperas a que el trabajo acabe.",
    ),
    "lost": FailureReason(
        "un evento se perdió: el proceso siguiente no lo hizo",
        "Mira qué le pasa a la cola cuando el programa arranca otra vez: {declare} necesita siempre"
        " el mismo nombre, y sobran {purge} y {delete}.",
    ),
    "skipped": FailureReason(
        "un evento a medias llegó otra vez, y el programa lo dio por hecho",
        "Reentregado no quiere decir hecho. ¿Lo apuntas como hecho antes o después del trabajo?",
    ),
    "twice": FailureReason(
        "el mismo evento llegó dos veces, y su efecto ocurrió dos veces",
        "Las dos copias tienen el mismo id. ¿Dónde están los ids de lo que ya hiciste? Lee"
        " EFFECTS_FILE.",
    ),
    "at once": FailureReason(
        "las dos copias de un evento llegaron juntas, y el programa trabajó en las dos a la vez",
        "Cuando llega la segunda, la primera aún no ha acabado. Busca {prefetch}.",
    ),
    "short memory": FailureReason(
        "un evento llegó otra vez después de otros, y su efecto ocurrió dos veces",
        "Un duplicado puede llegar mucho después: compara su id con todos los de EFFECTS_FILE.",
    ),
    "forgets": FailureReason(
        "un evento llegó otra vez tras morir el proceso, y el siguiente repitió el efecto",
        "Una variable muere con su proceso. ¿Qué queda en el disco? Lee EFFECTS_FILE.",
    ),
    "never failed": FailureReason(
        "el evento que tenía que fallar se hizo sin volver al broker",
        "No repitas el trabajo en un bucle, y mira si obedece al evento.",
        'Si el evento trae "falla": N, el trabajo lanza un error las N primeras veces que ve ese'
        " id, sin escribir nada.",
    ),
    "kept": FailureReason(
        "un mensaje falló, y el programa se lo quedó sin contestar al broker",
        "Recoge cualquier error, también al leer el JSON. " + RETRY_QUEUE_HINT,
    ),
    "no retry": FailureReason("un evento falló y no volvió", RETRY_QUEUE_HINT),
    "retry skipped": FailureReason(
        "un evento falló y volvió, y el programa no hizo su efecto",
        "Intentado no quiere decir hecho. ¿Lo apuntas como hecho antes o después del trabajo?",
    ),
    "no delay": FailureReason(
        "un evento falló y volvió enseguida, sin ningún retardo", RETRY_QUEUE_HINT
    ),
    "long delay": FailureReason(
        "un retardo de {seconds} s es demasiado largo para el juez, que espera hasta {limit} s",
        "Ese retardo puede estar bien en un servicio de verdad. Mira el que le das a {declare}.",
        SHORTER_DELAYS_HINT,
    ),
    "slow retries": FailureReason(
        "los reintentos seguían tras {seconds} s, que es lo que espera el juez",
        "Suma los retardos que le das a {declare}, y mira si los intentos se acaban.",
        SHORTER_DELAYS_HINT,
    ),
    "holds up": FailureReason(
        "mientras un evento esperaba su reintento, los demás esperaban con él", RETRY_QUEUE_HINT
    ),
    "to everybody": FailureReason(
        "el reintento pasó por user_events, y los demás consumidores lo recibieron otra vez",
        "El reintento es solo para tu cola. Mira adónde envías la copia, y el exchange de mensajes"
        " caducados que le das a {declare}.",
    ),
    "ack before copy": FailureReason(
        "el ack salió antes que la copia: si muere entre los dos, el mensaje se pierde",
        "Mira el orden de {publish} y {ack} en cada camino por el que algo falla.",
    ),
    "retry vanishes": FailureReason(
        "un evento que espera su reintento se pierde si el programa muere y arranca otra vez",
        "La cola de espera tiene que durar más que el proceso: nada de exclusive en {declare}, ni"
        " {purge} ni {delete} al arrancar.",
    ),
    "for ever": FailureReason(
        "un mensaje sin arreglo se entregó más de {tries} veces",
        "Hay que contar los intentos, en una cabecera (headers) de la copia que envía {publish}, y"
        " tener una cola donde dejar lo que ya no se intenta.",
    ),
    "gave up": FailureReason(
        "un evento que solo falla una vez se quedó sin efecto cuando fallaban varios",
        "Cada evento necesita su propia cuenta de intentos: llévala en una cabecera (headers) de la"
        " copia que envía {publish}.",
    ),
    "not aside": FailureReason(
        "un mensaje sin arreglo no acabó en una cola de mensajes fallidos",
        "Lo que no se puede leer o falla siempre no se tira: una persona tendrá que verlo. Dale una"
        " cola con {declare}, y envíalo con {publish}.",
    ),
    "vanishes": FailureReason(
        "los mensajes fallidos se pierden si el programa muere y arranca otra vez",
        "Su cola tiene que durar más que el proceso: nada de exclusive en {declare}, ni {purge} ni"
        " {delete} al arrancar.",
    ),
}

# The warnings that the board gives too are in tools/trace/log/risks.py.
WARNINGS = {
    "expires": "los mensajes de {queue} caducan, y el broker los borra sin que nadie los vea: quita"
    " la caducidad",
    "no id": "un JSON sin id se dio por hecho: trátalo como un mensaje fallido",
    "no reconnect": "el programa no vuelve a consumir cuando se corta la conexión: conéctate en un"
    " bucle, como el esqueleto",
}
