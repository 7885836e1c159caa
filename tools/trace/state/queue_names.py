"""Give readable names to the queues that the broker has named, such as amq.gen-ryPXxhQ_wBjTeAqD."""

import re
from collections.abc import Container
from itertools import count

GENERATED_NAME_PATTERN = re.compile(r"amq\.gen-[\w-]+")
MAX_NAMES = 1000  # Above it, the oldest name is forgotten.


class GeneratedQueueLabeler:
    """Labels server-named queues "cola temporal 1", "cola temporal 2" and so on."""

    def __init__(self) -> None:
        self._numbers: dict[str, int] = {}
        self._in_use = set[str]()  # A new queue does not get the number of one of these.

    def replace_generated_names(self, text: str) -> str:
        """Return the text with each amq.gen-… queue name replaced by its label."""
        return GENERATED_NAME_PATTERN.sub(
            lambda match: f"cola temporal {self._assign_number(match[0])}", text
        )

    def release_unused_numbers(self, queues: Container[str]) -> None:
        """Free the numbers of all queues except `queues`, which are still displayed."""
        self._in_use = {queue for queue in self._in_use if queue in queues}

    def _assign_number(self, queue: str) -> int:
        taken = {self._numbers[other] for other in self._in_use if other != queue}
        if queue not in self._numbers or self._numbers[queue] in taken:
            self._numbers[queue] = next(number for number in count(1) if number not in taken)
        self._in_use.add(queue)
        if len(self._numbers) > MAX_NAMES:
            oldest = next(iter(self._numbers))
            del self._numbers[oldest]
            self._in_use.discard(oldest)
        return self._numbers[queue]
