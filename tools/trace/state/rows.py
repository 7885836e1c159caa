"""Work out the rows of the page: each queue with its counts and its retry queues, in order."""

import math
from collections.abc import Collection, Mapping
from dataclasses import replace

from terminal.config import EXCHANGE
from tools.trace.log.entries import ClientProgram, Queue
from tools.trace.state.links import dead_letters_to_kit_dlq
from tools.trace.state.queue_names import GeneratedQueueLabeler
from tools.trace.vhost.topology import DIRECT_REPLY_TO, Topology

REDECLARE_INTERVAL_S = 12  # A consumer declares the retry queues that it uses at least this often.


class QueueRowBuilder:
    """Builds the page's queue rows.

    It remembers how each retry queue has been used, which determines how it is drawn.
    """

    def __init__(self, queue_names: GeneratedQueueLabeler) -> None:
        self._queue_names = queue_names
        self.declared_at: dict[str, float] = {}
        self._last_enqueued_at: dict[str, float] = {}
        self._entered_by_binding = set[str]()  # A message has come that was not a retry.

    def record_retry_queue_arrival(
        self, topology: Topology, retry_queue: str, is_retry: bool, at: float
    ) -> bool:
        """Record that a message has entered a retry queue. Return whether the rows change."""
        was_hidden = self._is_obsolete_retry_queue(topology, retry_queue)
        self._last_enqueued_at[retry_queue] = at
        needs_row = not is_retry and topology.has_bindings(retry_queue)
        if needs_row and retry_queue not in self._entered_by_binding:
            self._entered_by_binding.add(retry_queue)
            return True
        return was_hidden

    def build(
        self,
        topology: Topology,
        programs: tuple[ClientProgram, ...],
        ready: Mapping[str, int],
        unacked: Mapping[str, int],
        restart_counts: Mapping[str, tuple[int, ...]],
        with_losses: Collection[str] = (),
    ) -> tuple[Queue, ...]:
        """Return the queues with their counts and retry queues, in the order of the page.

        The queues in `with_losses` have a row even if they no longer exist."""
        bound = topology.queues_bound_to(EXCHANGE)
        with_own_row = self._queues_with_separate_row(topology)
        rows = []
        retries: dict[str, list[Queue]] = {}
        for definition in sorted(topology.queues.values(), key=lambda queue: queue.ttl_s):
            name = definition.name
            queue = Queue(
                name=name,
                ready=max(0, ready[name]) + definition.overdue,
                unacked=unacked[name],
                delay_s=definition.ttl_s if topology.is_retry_queue(name) else 0.0,
                kind=definition.kind,
                kit=topology.is_kit_queue(name),
                dead_letters=topology.receives_dead_letters(name),
                durable=definition.durable,
                temporary=definition.is_temporary,
                feeds_kit_dead_letters=dead_letters_to_kit_dlq(topology, name),
                restart_counts=restart_counts.get(name, ()),
            )
            if name in with_own_row:
                rows.append(queue)
            elif queue.ready or not self._is_obsolete_retry_queue(topology, name):
                retries.setdefault(topology.retry_target_queue(name), []).append(queue)
        deleted = _deleted_queues(topology, programs, with_losses)
        rows += [Queue(name, missing=True) for name in deleted]
        self._queue_names.release_unused_numbers({queue.name for queue in rows})
        rows = [
            replace(
                queue,
                label=self._label_for_generated_name(queue.name),
                bound=queue.name in bound,
                retries=tuple(retries.get(queue.name, ())),
            )
            for queue in rows
        ]
        return tuple(sorted(rows, key=lambda queue: _row_sort_key(topology, queue)))

    def _queues_with_separate_row(self, topology: Topology) -> set[str]:
        """Return all queues but the retry queues that are drawn with their work queue.

        A retry queue has a row if its bindings bring it anything but retries."""
        work_queues = {queue for queue in topology.queues if not topology.is_retry_queue(queue)}
        rejected_to = filter(topology.has_bindings, map(topology.dead_letter_target, work_queues))
        needs_bindings = {
            *self._entered_by_binding,
            *rejected_to,
            *topology.queues_bound_to(EXCHANGE),
        }
        return {
            queue
            for queue in topology.queues
            if queue in needs_bindings or topology.retry_target_queue(queue) not in work_queues
        }

    def _label_for_generated_name(self, queue: str) -> str:
        label = self._queue_names.replace_generated_names(queue)
        return "" if label == queue else label

    def _is_obsolete_retry_queue(self, topology: Topology, retry_queue: str) -> bool:
        """Return whether a retry queue is left over from an earlier value of RETRY_DELAYS.

        That is the case when other retry queues of the same consumer were declared long after this
        one was last declared or used."""
        if not topology.is_kit_queue(retry_queue):
            return False
        prefix = retry_queue.rpartition(".")[0]
        used_at = max(
            self.declared_at.get(retry_queue, -math.inf),
            self._last_enqueued_at.get(retry_queue, -math.inf),
        )
        return any(
            declared_at > used_at + REDECLARE_INTERVAL_S
            for name, declared_at in self.declared_at.items()
            if name.startswith(prefix) and name in topology.queues
        )


def _deleted_queues(
    topology: Topology, programs: tuple[ClientProgram, ...], with_losses: Collection[str]
) -> set[str]:
    """Return the deleted queues that show a loss, or a disconnected program that is displayed.

    Such a program may have ended before the page has finished animating its messages. A queue
    that the broker has named goes with its program, because each run would add one more row.
    """
    queues = {program.queue for program in programs if program.foreign and program.gone}
    queues |= {queue for queue in with_losses if not queue.startswith("amq.")}
    return queues - {"", DIRECT_REPLY_TO, *topology.queues, *topology.omitted}


def _row_sort_key(topology: Topology, queue: Queue) -> tuple:
    """Sort bound queues first, then the others, and the kit's dead letter queue last."""
    return (
        queue.kit and queue.dead_letters,
        not queue.bound,
        topology.queue_sort_key(queue.label or queue.name),
    )
