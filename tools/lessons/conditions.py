"""What the broker has shown since a step began, and the facts that a lesson may ask of it.

email listos 3+              a count, now
email: recibe vuelve ack     the way of a message at one consumer, in this order
3 eventos                    so many messages must have gone all those ways; else one
broker reiniciado
"""

import re
from collections import Counter
from dataclasses import dataclass, field

from common.exchange import DEAD_LETTER_QUEUE
from tools.trace import entries, sentences
from tools.trace.entries import Entry, Snapshot, Step

WORDS = {
    entries.QUEUED: "llega",
    entries.HELD: "recibe",
    entries.DONE: "ack",
    entries.WAITING: "espera",
    entries.DEAD: "fallido",
    entries.LOST: "perdido",
    entries.GONE: "borrado",
}
WAY = re.compile(rf"(\S+):((?: (?:{'|'.join(WORDS.values())}|vuelve|reenviado|sigue))+)")
COUNT = re.compile(r"(\S+ (?:listos|sin-ack|consumidores)|publicadores) (\d+\+?|suben|bajan)")
EVENTS = re.compile(r"(\d+) eventos?")
TREND = 3  # messages more or fewer
MAX_MESSAGES, MAX_WORDS = 500, 200  # that are remembered; of a way


@dataclass
class Facts:
    counts: dict[str, str] = field(default_factory=dict)
    ways: dict[str, list[str]] = field(default_factory=dict)
    events: int = 1
    restarted: bool = False


def parse(text: str) -> Facts:
    """Raises ValueError with the fact that is not understood."""
    facts = Facts()
    for fact in (" ".join(part.split()) for part in text.split(",")):
        if found := WAY.fullmatch(fact):
            facts.ways[found[1]] = found[2].split()
        elif found := COUNT.fullmatch(fact):
            facts.counts[found[1]] = found[2]
        elif found := EVENTS.fullmatch(fact):
            facts.events = int(found[1])
        elif fact == "broker reiniciado":
            facts.restarted = True
        else:
            raise ValueError(fact)
    return facts


def owner(queue: str) -> str:
    """What a lesson calls a queue and its retry queues."""
    if queue == DEAD_LETTER_QUEUE:
        return "fallidos"
    return "efímera" if queue.startswith("amq.gen") else queue.partition("_queue")[0]


class Seen:
    """ways: message -> owner -> words; the newest message is the last."""

    def __init__(self, scene: Snapshot) -> None:
        self.ways: dict[str, dict[str, list[str]]] = {}
        self._copies: dict[str, tuple[str, str]] = {}  # owner and last state
        self.begin_task()
        self.handle(scene)

    def begin_task(self) -> None:
        """Trends and restarts count from here."""
        self._ranges: dict[str, tuple[int, int]] = {}
        self._was_down = False

    def handle(self, entry: Entry) -> None:
        if isinstance(entry, Step):
            return self._moved(entry)
        self.scene, self.counts = entry, _counts(entry)
        self._was_down |= entry.broker == "down"
        for name, count in self.counts.items():
            least, most = self._ranges.get(name, (count, count))
            self._ranges[name] = min(least, count), max(most, count)

    def _moved(self, step: Step) -> None:
        who, state = self._copies.pop(step.copy, ("", ""))
        who = who or self._owner(step)
        if step.state not in entries.LEAVING:
            self._copies[step.copy] = who, step.state
        if word := _word(step, state):
            way = self.ways.setdefault(step.message, {}).setdefault(who, [])
            way[:] = [*way[-MAX_WORDS:], word]
        if len(self.ways) > MAX_MESSAGES:
            del self.ways[next(iter(self.ways))]

    def _owner(self, step: Step) -> str:
        """A dead letter stays with the consumer in which it failed."""
        if step.state == entries.DEAD and step.origin in self._copies:
            return self._copies[step.origin][0]
        kind, _, name = step.place.partition(":")
        queues = {program.id: program.queue for program in self.scene.programs}
        return owner(queues.get(name, "") if kind == "program" else name)

    def shows(self, facts: Facts) -> bool:
        if self.scene.broker != "up" or (facts.restarted and not self._was_down):
            return False
        went = sum(
            all(_has_in_order(ways.get(who, []), words) for who, words in facts.ways.items())
            for ways in self.ways.values()
        )
        return (not facts.ways or went >= facts.events) and all(
            self._counts_as(name, wanted) for name, wanted in facts.counts.items()
        )

    def _counts_as(self, name: str, wanted: str) -> bool:
        count = self.counts[name]
        least, most = self._ranges.get(name, (count, count))
        if wanted == "suben":
            return count >= least + TREND
        if wanted == "bajan":
            return count <= max(0, most - TREND)
        return count >= int(wanted[:-1]) if wanted.endswith("+") else count == int(wanted)


def _counts(scene: Snapshot) -> Counter[str]:
    counts = Counter[str]()
    for queue in scene.queues:
        counts[f"{owner(queue.name)} listos"] += queue.ready
        counts[f"{owner(queue.name)} sin-ack"] += queue.unacked
    for program in scene.programs:
        if not program.gone:
            counts[f"{owner(program.queue)} consumidores"] += program.role == "consumer"
            counts["publicadores"] += program.role == "publisher"
    return counts


def _word(step: Step, state_before: str) -> str:
    if step.why == sentences.survived(step.place.removeprefix("queue:")):
        return "sigue"
    if step.state == state_before:
        return ""  # a remark, as that it was confirmed
    if step.state == entries.QUEUED and step.again:
        return "vuelve"
    if step.state == entries.QUEUED and step.replays and step.attempt == 1:
        return "reenviado"
    return WORDS.get(step.state, "")


def _has_in_order(way: list[str], words: list[str]) -> bool:
    rest = iter(way)
    return all(word in rest for word in words)
