"""One message goes all the way through a topology like the kit's, under names of its own.

It uses the publisher, the Subscriber and the dead letters of common/, so it tests them too. The
broker deletes everything by itself if this process is killed: the queues have `x-expires`, and the
exchange goes with its last binding.
"""

import secrets
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from pika.exceptions import ChannelClosedByBroker
from pika.spec import ACCESS_REFUSED

from common import exchange
from common.consuming.delivery import Delivery
from common.consuming.subscriber import Subscriber
from common.dead_letters import DeadLetters
from common.history import replays_of
from common.plumbing.channels import Channel, Connection
from common.publishing.channel import ConfirmedChannel
from common.settings import Settings
from terminal.broker.safe_deletion import delete_queues
from tools.smoke.diagnosis import (
    PermissionRefused,
    UnexpectedBrokerBehaviour,
    is_refusal_about_queue,
)

RETRY_DELAY_S = 0.5
CLOCK_TOLERANCE_S = 0.02  # the broker's clock and this one may differ by this much within one delay
QUEUE_EXPIRES_S = 30  # the broker deletes a queue that nobody has used for so long
BODY_BYTES = 1024
POLL_S = 0.005


class DeliberateFailure(Exception):
    """The error with which the message fails on purpose."""


class Consumer(Subscriber):
    """A Subscriber that is asked for one delivery at a time."""

    def __init__(self, settings: Settings, queue: str) -> None:
        super().__init__("smoke", settings, declare=declare_nothing)
        self._deliveries = self.basic_consume(queue)
        self._acked: list[Delivery] = []

    def receive(self) -> Delivery:
        delivery = next(self._deliveries, None)
        if delivery is None:  # stop() was called
            raise TimeoutError
        return delivery

    def wait_until_ack_sent(self, delivery: Delivery) -> None:
        """Wait until the delivery's ack has been sent.

        A failed delivery is acked only after the broker confirms the republished message.
        """
        self.finish()
        while delivery not in self._acked:
            if self.stop_wanted:
                raise TimeoutError
            time.sleep(POLL_S)
            self.finish()

    def finished(self, deliveries: list[Delivery]) -> None:
        self._acked += deliveries


def declare_nothing(*_: object) -> None:
    pass


class RoundTrip:
    """Takes one message through fanout, ack, retry, dead letter and replay.

    Each public method is a step. They are called in the order in which they stand here."""

    def __init__(self, connection: Connection, settings: Settings, prefix: str) -> None:
        name = f"{prefix}.{secrets.token_hex(4)}"
        self.name = name
        self._connection = connection  # it never publishes, so an alarm does not block it
        self._failing_queue = f"{name}.a"
        self._other_queue = f"{name}.b"
        self._settings = replace(
            settings,
            exchange=name,
            queues=(),
            retry_delays=(RETRY_DELAY_S,),
            dead_letter_queue=f"{name}.dead",
        )
        self._body = secrets.token_bytes(BODY_BYTES)
        self._stopped = False
        self._publisher = ConfirmedChannel(
            self._settings, declare=declare_nothing, give_up=lambda: self._stopped
        )
        self._failing = Consumer(self._settings, self._failing_queue)
        self._other = Consumer(self._settings, self._other_queue)
        self.queues = [  # the dead letter queue is the first
            replace(queue, arguments=queue.arguments | {"x-expires": QUEUE_EXPIRES_S * 1000})
            for queue in exchange.topology(self._settings, self._failing_queue, self._other_queue)
            if queue.name != exchange.retry_queue(self._other_queue, RETRY_DELAY_S)
        ]
        self.declared_queues: list[str] = []
        self._has_exchange = False

    def declare(self) -> None:
        dead_letter_queue, *others = self.queues
        channel = self._connection.channel()
        self._channel = channel
        with translate_access_refused(queue="configure", exchange="configure"):
            self._declare_queue(channel, dead_letter_queue)
        with translate_access_refused(
            queue="read", exchange="write"
        ):  # they dead-letter through amq.default
            for queue in others:
                self._declare_queue(channel, queue)
        with translate_access_refused(queue="configure", exchange="configure"):
            channel.exchange_declare(self.name, "fanout", auto_delete=True)
            self._has_exchange = True
        with translate_access_refused(queue="write", exchange="read"):
            for name in self._failing_queue, self._other_queue:
                channel.queue_bind(name, self.name, "")

    def _declare_queue(self, channel: Channel, queue: exchange.Queue) -> None:
        exchange.declare_queue(channel, queue)
        self.declared_queues.append(queue.name)

    def publish(self) -> None:
        with self._publisher:
            self._publisher.publish(self._body, self.name)

    def fanout(self) -> None:
        self._delivery = self._receive_expected_message(self._failing, attempt=1)
        self._other_delivery = self._receive_expected_message(self._other, attempt=1)

    def ack(self) -> None:
        with self._other:
            self._other.basic_ack(self._other_delivery)
        self._check_queue_empty(self._other_queue, "el mensaje sigue en su cola después del ack")

    def retry(self) -> None:
        failed_at = time.monotonic()
        self._failing.retry(self._delivery, DeliberateFailure())
        self._failing.wait_until_ack_sent(self._delivery)
        self._delivery = self._receive_expected_message(self._failing, attempt=2)
        waited_s = time.monotonic() - failed_at
        if waited_s < RETRY_DELAY_S - CLOCK_TOLERANCE_S:
            raise UnexpectedBrokerBehaviour(
                f"el reintento volvió a los {waited_s:.2f} s, y no a los {RETRY_DELAY_S} s"
            )

    def dead_letter(self) -> None:
        self._failing.retry(self._delivery, DeliberateFailure())  # there is no second delay
        self._failing.wait_until_ack_sent(self._delivery)
        with self._open_dead_letter_queue() as dead_letters:
            dead_letter = next(iter(dead_letters), None)
        if not dead_letter or (dead_letter.body, dead_letter.source_queue) != (
            self._body,
            self._failing_queue,
        ):
            raise UnexpectedBrokerBehaviour("el mensaje no está en la cola de mensajes fallidos")

    def replay(self) -> None:
        with self._open_dead_letter_queue() as dead_letters:
            dead_letter = next(iter(dead_letters), None)
            if not dead_letter:
                raise UnexpectedBrokerBehaviour(
                    "el mensaje fallido desapareció de su cola después de mirarlo"
                )
            if not dead_letters.replay(dead_letter):
                raise UnexpectedBrokerBehaviour(
                    "el broker no confirmó el reenvío del mensaje fallido"
                )
        with self._failing:
            delivery = self._receive_expected_message(self._failing, attempt=1)
            self._failing.basic_ack(delivery)
        if replays_of(delivery.properties.headers) != 1:
            raise UnexpectedBrokerBehaviour(
                "el mensaje llegó sin la cabecera que cuenta sus reenvíos"
            )
        for queue in self.declared_queues:
            self._check_queue_empty(queue, f"al terminar queda una copia del mensaje en {queue}")

    def clean_up(self) -> None:
        """Delete what declare() has made, whichever step has failed."""
        self._stopped = True
        self._failing.stop()
        self._other.stop()
        if not self.declared_queues:
            return
        delete_queues(self._connection, reversed(self.declared_queues))
        if self._has_exchange:
            self._connection.channel().exchange_delete(self.name)

    @property
    def alarm_reason(self) -> str:
        """The reason that the broker gave for blocking the publisher, such as "low on disk"."""
        return self._publisher.alarm

    def _open_dead_letter_queue(self) -> DeadLetters:
        return DeadLetters(self._connection, self._settings, arguments=self.queues[0].arguments)

    def _receive_expected_message(self, consumer: Consumer, attempt: int) -> Delivery:
        delivery = consumer.receive()
        if (delivery.body, delivery.attempt) != (self._body, attempt):
            raise UnexpectedBrokerBehaviour("llegó un mensaje distinto del que se esperaba")
        return delivery

    def _check_queue_empty(self, queue: str, otherwise: str) -> None:
        if self._channel.basic_get(queue)[0]:
            raise UnexpectedBrokerBehaviour(otherwise)


@contextmanager
def translate_access_refused(queue: str, exchange: str) -> Iterator[None]:
    """Turn ACCESS_REFUSED into a PermissionRefused that names the missing permission.

    RabbitMQ 3.10 names only the resource, so `queue` and `exchange` give the permission
    that the block needs on each kind of resource.
    """
    try:
        yield
    except ChannelClosedByBroker as refusal:
        if refusal.reply_code != ACCESS_REFUSED:
            raise
        permission = queue if is_refusal_about_queue(refusal.reply_text) else exchange
        raise PermissionRefused(permission, refusal.reply_text) from refusal
