"""The ways of losing events that show in a program's traffic. The board and the judge share them.

A rule reports something that was seen. No rule can show that a program is correct.
"""

from collections.abc import Iterator
from typing import NamedTuple

MAX_REQUEUES = 3  # A program that requeues one message more often than this is in a loop.
LESSON_NAMES = {  # Each follows the words "Verlo en".
    "02-no-estaba.ini": "el experimento 2",
    "03-reinicio.ini": "el experimento 3",
    "04-nivel-3.ini": "el experimento 4",
    "08-reenviar.ini": "el experimento 8",
    "09-sin-ack.ini": "el experimento 9",
    "10-tres-maneras.ini": "el experimento 10",
    "14-claves.ini": "la lección 14",
}


class ReliabilityRule(NamedTuple):
    """A weakness. The texts are Spanish templates, and code stands between backticks."""

    problem: str
    remedy: str
    lesson: str  # The file in lecciones/ that shows it; a key of LESSON_NAMES.
    is_loss: bool = False  # It is broken only by losing a message.

    def describe(self, program: str, queue: str = "") -> str:
        return f"{self.problem}: {self.remedy}".format(program=program, queue=queue)


UNCONFIRMED = ReliabilityRule(
    "{program} publica sin esperar la confirmación del broker, y no sabe si el mensaje se guardó",
    "usa `confirm_delivery()` y espera la respuesta",
    "04-nivel-3.ini",
)
TRANSIENT = ReliabilityRule(
    "{program} publica mensajes no persistentes, que una cola clásica pierde en un reinicio",
    "publícalos con `delivery_mode=2`, a una cola durable",
    "03-reinicio.ini",
)
UNROUTABLE = ReliabilityRule(
    "{program} publicó un mensaje que no llegó a ninguna cola, y el broker no lo guardó",
    "enlaza la cola antes de publicar. Para enterarte si falta, usa `confirm_delivery()` y"
    " `mandatory=True`, y captura `UnroutableError`",
    "14-claves.ini",
    is_loss=True,
)
EXCLUSIVE = ReliabilityRule(
    "{program} declara {queue} como exclusiva, y se pierde lo que llegue mientras no está",
    "dale un nombre y `durable=True`, sin `exclusive`",
    "02-no-estaba.ini",
)
AUTO_DELETE = ReliabilityRule(
    "{program} declara {queue} con auto-delete, y se pierde lo que llegue mientras nadie consume",
    "dale un nombre y `durable=True`, sin `auto_delete`",
    "02-no-estaba.ini",
)
NOT_DURABLE = ReliabilityRule(
    "{program} declara {queue}, que no es durable y desaparece en un reinicio del broker",
    "dale un nombre y `durable=True`",
    "03-reinicio.ini",
)
AUTO_ACK = ReliabilityRule(
    "{program} consume sin acks, y el broker borra cada mensaje al entregarlo",
    "usa `auto_ack=False`, y `basic_ack` al terminar",
    "09-sin-ack.ini",
)
NO_PREFETCH = ReliabilityRule(
    "{program} no limita sus entregas sin ack, y puede acaparar toda la cola",
    "usa `basic_qos(prefetch_count=10)` antes de consumir",
    "09-sin-ack.ini",
)
NO_DEAD_LETTERS = ReliabilityRule(
    "{program} rechazó un mensaje de {queue}, y el broker lo borró",
    "declara un exchange fanout, enlázale otra cola, y crea {queue} de nuevo con ese exchange en"
    " `x-dead-letter-exchange`",
    "08-reenviar.ini",
    is_loss=True,
)
UNROUTABLE_DEAD_LETTERS = ReliabilityRule(
    "{program} rechazó un mensaje de {queue}, y el broker lo borró porque su exchange de mensajes"
    " fallidos no existía o no llevaba a ninguna cola",
    "antes de consumir, declara el exchange de `x-dead-letter-exchange` como fanout, y enlázale"
    " una cola",
    "08-reenviar.ini",
    is_loss=True,
)
REQUEUE_LOOP = ReliabilityRule(
    "{program} devuelve una y otra vez el mismo mensaje a {queue}",
    "antes del ack, publícalo en una cola de reintento con `x-message-ttl`,"
    ' `x-dead-letter-exchange=""` y `x-dead-letter-routing-key="{queue}"`',
    "10-tres-maneras.ini",
)


def rules_broken_by_publish(is_confirmed: bool, is_persistent: bool) -> Iterator[ReliabilityRule]:
    """Yield the rules that a publish breaks. A committed transaction counts as a confirm."""
    if not is_confirmed:
        yield UNCONFIRMED
    if not is_persistent:
        yield TRANSIENT


def rules_broken_by_queue(
    durable: bool, exclusive: bool, auto_delete: bool
) -> Iterator[ReliabilityRule]:
    """Yield the rule that a queue's declaration breaks. The earliest deletion takes precedence."""
    if exclusive:
        yield EXCLUSIVE
    elif auto_delete:
        yield AUTO_DELETE
    elif not durable:
        yield NOT_DURABLE


def rules_broken_by_consumer(manual_ack: bool, has_prefetch: bool) -> Iterator[ReliabilityRule]:
    """Yield the rule that a consumer breaks. A prefetch has no effect without acks."""
    if not manual_ack:
        yield AUTO_ACK
    elif not has_prefetch:
        yield NO_PREFETCH
