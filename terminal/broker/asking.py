"""Ask the broker something that it may refuse, and get the refusal as an answer.

A refusal closes the channel, so a question never goes on a channel that has other work.
"""

from collections.abc import Callable

from pika.exceptions import ChannelClosedByBroker

from common.plumbing.channels import Channel, Connection


class SpareChannel:
    """A channel for a series of questions, which is opened again after each refusal.

    It saves time over ask(), because closing a channel takes 50 ms (docs/facts.md, pika 19)."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._channel: Channel | None = None

    def ask[Answer](self, question: Callable[[Channel], Answer]) -> Answer | ChannelClosedByBroker:
        """Return question(channel), or the broker's refusal. Raises one of LOST."""
        self._channel = self._channel or self._connection.channel()
        try:
            return question(self._channel)
        except ChannelClosedByBroker as refusal:
            self._channel = None
            return refusal

    def close(self) -> None:
        if self._channel:
            self._channel.close()


def ask[Answer](
    connection: Connection, question: Callable[[Channel], Answer]
) -> Answer | ChannelClosedByBroker:
    """Ask one question, and close its channel, which returns the messages that it has received."""
    spare = SpareChannel(connection)
    answer = spare.ask(question)
    spare.close()
    return answer


def reply_code(answer: object) -> int:
    """Return the code with which the broker has refused a question, or 0 if it has answered."""
    return answer.reply_code if isinstance(answer, ChannelClosedByBroker) else 0


def has_exchange(connection: Connection, name: str) -> bool:
    """Return False also if this connection may not use the exchange."""
    answer = ask(connection, lambda channel: channel.exchange_declare(name, passive=True))
    return not isinstance(answer, ChannelClosedByBroker)
