"""A blocking channel for the judge and the tests."""

import threading
from contextlib import suppress
from queue import Empty, Queue
from typing import Any

import pika
from pika.exceptions import AMQPChannelError, AMQPError, ChannelWrongStateError
from pika.spec import Basic

from common.plumbing.parameters import prepare_pika

CLOSE_TIMEOUT_S = 10
DECLARE_TIMEOUT_S = 60  # on a busy machine, a new quorum queue can take longer than pika's 10 s
POLL_S = 0.1


class Refused(AMQPError):
    """The broker answered with a nack."""


class Returned(AMQPChannelError):
    """A message published with `mandatory` was not routed to any queue."""


class SyncChannel:
    """A channel with its own connection. Leaving a `with` block closes both.

    It has the methods of pika's Channel, but basic_publish() waits for the publisher confirm."""

    def __init__(self, parameters: pika.URLParameters):
        prepare_pika()
        self._answers: Queue[Any] = Queue()
        self._closed = threading.Event()
        self._reason: Exception | None = None
        self.connection = pika.Connection(parameters, on_close_callback=self._on_close)
        self._channel = self.connection.channel()
        self._channel.add_on_return_callback(lambda _, method, *message: self._answers.put(method))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._channel, name)

    def __enter__(self) -> SyncChannel:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        with suppress(AMQPError):  # already closed
            # Close from pika's own thread. From any other thread it takes 50 ms longer.
            self.connection.add_callback_threadsafe(self.connection.close)
        if not self._closed.wait(CLOSE_TIMEOUT_S):
            raise TimeoutError("the broker did not close the connection")

    def queue_declare(self, *arguments: Any, **options: Any) -> Any:
        options.setdefault("timeout", DECLARE_TIMEOUT_S)
        return self._channel.queue_declare(*arguments, **options)

    def confirm_delivery(self) -> None:
        """Enable publisher confirms. basic_publish() calls this itself."""
        self._channel.confirm_delivery(lambda frame: self._answers.put(frame.method))

    def basic_publish(
        self,
        exchange: str,
        routing_key: str,
        body: bytes,
        properties: pika.BasicProperties | None = None,
        mandatory: bool = False,
    ) -> None:
        """Publish and wait for the confirm.

        Raises Refused, Returned, or the error that closed the connection or the channel."""
        self.confirm_delivery()
        self._channel.basic_publish(exchange, routing_key, body, properties, mandatory)
        answer = self._wait_for_confirm_or_return()
        if isinstance(answer, Basic.Return):
            self._wait_for_confirm_or_return()  # discard the ack that follows a return
            raise Returned(answer.reply_text)
        if isinstance(answer, Basic.Nack):
            raise Refused

    def _wait_for_confirm_or_return(self) -> Any:
        while True:
            with suppress(Empty):
                return self._answers.get(timeout=POLL_S)
            if self._channel.is_closed:
                raise self._reason or ChannelWrongStateError("the broker closed the channel")

    def _on_close(self, _: object, reason: Exception) -> None:
        self._reason = reason
        self._closed.set()
