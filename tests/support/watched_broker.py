"""Follow a real broker with the board's tracker."""

from contextlib import contextmanager
from dataclasses import replace

from tests.support.nodes import relayed
from tests.support.waiting import wait_until
from tools.trace.entries import LEAVING, Snapshot, Step
from tools.trace.live import LiveTracker


class Board:
    """What is told of a kit behind a relay. kit: with the relay's address."""

    def __init__(self, kit):
        self.told: list[Step | Snapshot] = []
        self.kit = kit
        self.story = LiveTracker(
            replace(kit.settings, management_url=kit.node.management_url), self.told.append
        )

    def steps(self, **wanted) -> list[Step]:
        return [
            entry
            for entry in list(self.told)
            if isinstance(entry, Step)
            and all(getattr(entry, name) == value for name, value in wanted.items())
        ]

    def scene(self) -> Snapshot:
        return [entry for entry in list(self.told) if isinstance(entry, Snapshot)][-1]

    def wait_for(self, count: int = 1, **wanted) -> list[Step]:
        """Steps with these fields."""
        wait_until(lambda: len(self.steps(**wanted)) >= count, f"{count} × {wanted}", self.text)
        return self.steps(**wanted)

    def text(self) -> str:
        return "\n".join(
            f"{step.copy} {step.state} {step.place} {step.why}" for step in self.steps()
        )

    def life(self, copy: str) -> list[str]:
        return [step.state for step in self.steps(copy=copy)]

    def agrees(self) -> bool:
        """Whether the last scene and the copies have as many messages as the broker."""
        last = {step.copy: step for step in self.steps()}
        waiting = [step.place for step in last.values() if step.state not in LEAVING]
        queues = [queue for found in self.scene().queues for queue in (found, *found.retries)]
        return bool(queues) and all(
            self.kit.depth(queue.name) == queue.ready == waiting.count(f"queue:{queue.name}")
            for queue in queues
        )


@contextmanager
def watched(kit):
    board = Board(kit)
    with relayed(kit.node, board.story.heard) as behind:
        board.kit = kit.using(url=kit.url.replace(f":{kit.node.port}/", f":{behind.port}/"))
        yield board
    board.story.close()
