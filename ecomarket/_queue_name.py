"""An entry of CONSUMERS that has retry delays of its own."""

from collections.abc import Sequence


class QueueName(str):
    """The name of a queue, with the seconds that its failed events wait instead of RETRY_DELAYS."""

    retry_delays: Sequence[float] | None

    def __new__(cls, name: str, retry_delays: Sequence[float] | None = None) -> "QueueName":
        queue = super().__new__(cls, name)
        queue.retry_delays = retry_delays
        return queue
