"""Note when queues and bindings are removed, which the wire usually shows before a listing does."""

import math
from collections.abc import Iterable

from tools.wire.events import TopologyChanged

MAX_QUEUES = 1000  # In each dictionary. Above it, the oldest queue is forgotten.


class TopologyRemovalTracker:
    """Follows deletions, and the end of exclusive and auto-delete queues."""

    def __init__(self) -> None:
        self.last_at = -math.inf  # When a queue, a binding or an exchange was last removed.
        self.unexplained_at = -math.inf  # When a listing last lost a queue before the wire did.
        self.deleted_at: dict[str, float] = {}  # By queue.
        self.deleted_by_board = set[str]()  # The queues whose last deletion was the board's.
        self._temporary: dict[str, TopologyChanged] = {}  # The declarations of such queues.

    def on_topology_changed(self, event: TopologyChanged, is_boards: bool) -> None:
        if event.unbound:
            self.last_at = event.at
        if event.deleted:
            self._record_queue_deletion(event.deleted, event.at)
            if is_boards:
                self.deleted_by_board.add(event.deleted)
        if event.declared:
            self.deleted_at.pop(event.declared, None)
            self.deleted_by_board.discard(event.declared)
        if event.exclusive or event.auto_delete:
            self._temporary[event.declared] = event
            _evict_oldest_queue(self._temporary)

    def has_seen(self, queue: str) -> bool:
        """Return whether the wire has shown the declaration or the end of this temporary queue."""
        return queue in self._temporary or queue in self.deleted_at

    def on_connection_closed(self, connection: int, at: float) -> None:
        """Record the deletion of the connection's exclusive queues."""
        for queue, declaration in list(self._temporary.items()):
            if declaration.exclusive and declaration.connection == connection:
                self._record_queue_deletion(queue, at)

    def on_last_consumer_left(self, queues: Iterable[str], at: float) -> None:
        """Record the deletion of the auto-delete queues among `queues`."""
        for queue in queues:
            if queue in self._temporary and self._temporary[queue].auto_delete:
                self._record_queue_deletion(queue, at)

    def on_queues_no_longer_listed(self, queues: Iterable[str], at: float) -> None:
        """Record that the broker no longer lists these queues.

        Unless the wire has shown their deletion, these queues may have existed until now.
        """
        if any(queue not in self.deleted_at for queue in queues):
            self.unexplained_at = at

    def _record_queue_deletion(self, queue: str, at: float) -> None:
        self.last_at = at
        self._temporary.pop(queue, None)
        self.deleted_at[queue] = at
        _evict_oldest_queue(self.deleted_at)


def _evict_oldest_queue(by_queue: dict) -> None:
    if len(by_queue) > MAX_QUEUES:
        del by_queue[next(iter(by_queue))]
