"""Follow a real broker with the board's tracker."""

from contextlib import contextmanager
from dataclasses import replace

from terminal.urls import BrokerUrl
from tests.support.nodes import relayed
from tests.support.waiting import wait_until
from tools.trace.live import LiveTracker
from tools.trace.log.entries import LEAVING, Snapshot, Step


class Board:
    """A tracker and the entries that it has emitted. The scripts of `kit` go through the relay."""

    def __init__(self, kit):
        self.entries: list[Step | Snapshot] = []
        self.kit = kit
        settings = replace(kit.settings, management_url=kit.node.management_url)
        self.tracker = LiveTracker(settings, self.entries.append)

    def steps(self, **fields) -> list[Step]:
        """Return the steps that have these field values."""
        return [
            entry
            for entry in list(self.entries)
            if isinstance(entry, Step)
            and all(getattr(entry, name) == value for name, value in fields.items())
        ]

    def snapshots(self) -> list[Snapshot]:
        return [entry for entry in list(self.entries) if isinstance(entry, Snapshot)]

    def snapshot(self) -> Snapshot:
        """Return the latest snapshot."""
        return self.snapshots()[-1]

    def wait_for(self, count: int = 1, **fields) -> list[Step]:
        """Wait for at least `count` steps with these field values, and return them all."""
        wait_until(lambda: len(self.steps(**fields)) >= count, f"{count} × {fields}", self.text)
        return self.steps(**fields)

    def text(self) -> str:
        """Return all steps, one on each line."""
        return "\n".join(
            f"{step.copy} {step.state} {step.place} {step.why}" for step in self.steps()
        )

    def history(self, copy: str) -> list[str]:
        """Return the states that a copy went through."""
        return [step.state for step in self.steps(copy=copy)]

    def agrees(self) -> bool:
        """Return whether the latest snapshot and the tracked copies match the broker's counts."""
        last_steps = {step.copy: step for step in self.steps()}
        locations = [step.place for step in last_steps.values() if step.state not in LEAVING]
        queues = [queue for main in self.snapshot().queues for queue in (main, *main.retries)]
        return bool(queues) and all(
            self.kit.depth(queue.name) == queue.ready == locations.count(f"queue:{queue.name}")
            for queue in queues
        )


@contextmanager
def watched(kit):
    """Yield a Board for the kit's vhost."""
    board = Board(kit)
    try:
        with relayed(kit.node, board.tracker.handle) as node:
            board.kit = kit.using(url=BrokerUrl(kit.url).with_address("127.0.0.1", node.port))
            yield board
    finally:
        board.tracker.close()
