"""A client process: its name, its queues and exchanges, and the risks that it has shown."""

import os
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field

from ecomarket.scripts import CONSUMER_SCRIPTS, SCRIPTS
from tools.trace.log.messages import MAX_NAME, clean_for_display
from tools.trace.log.risks import ReliabilityRule

MAX_REMEMBERED_NAMES = 20  # Queues and exchanges of one process. The oldest are forgotten.

SCRIPT_NAMES = {f"{script}.py": consumer for consumer, script in CONSUMER_SCRIPTS.items()}
# The connection names of the kit's own programs
KIT_CONNECTION_NAMES = {
    *SCRIPT_NAMES,
    *SCRIPTS,
    "broker_retries.py",
    "kit.py",
    "kit.py board",
    "El tablero",
}
# By the product name of a client library
LANGUAGES = {
    "Pika Python Client Library": "Python",
    "py-amqp": "Python",
    "aiormq": "Python",
    "amqplib": "Node",
    "RabbitMQ": "Java o .NET",
    "AMQPLib": "PHP",
    "Bunny": "Ruby",
    "AMQP 0.9.1 Client": "Go",
    "https://github.com/streadway/amqp": "Go",
    "lapin": "Rust",
}
# What a process without a connection name is called, by the first thing that it does
UNKNOWN_ROLE = "programa"
CONSUMER = "consumidor"
PUBLISHER = "publicador"


@dataclass(eq=False)
class ClientProcess:
    """A client process, with all of its connections."""

    id: str
    label: str = UNKNOWN_ROLE  # Its connection name, or else its role, with its queue.
    pid: int = 0
    user: str = ""  # Distinguishes students whose computers happen to use the same pid.
    language: str = ""
    is_named: bool = False  # It has a connection name.
    is_foreign: bool = True  # It is not one of the kit's programs.
    # It was once disconnected while no script of the board had its pid. A script that has that pid
    # later is another process, because the system uses its ids again.
    has_left: bool = False
    number: int = 1  # Distinguishes processes that have the same label.
    connections: set[int] = field(default_factory=set)  # Only the open ones.
    connects_anew: bool = False  # It has published on one connection after another.
    disconnected_at: float = 0.0  # When its last connection ended, or 0 while it has one.
    disconnect_cause: str = ""  # A key of sentences.DISCONNECT_CAUSES.
    queues: list[str] = field(default_factory=list)  # Those that it consumes from.
    # Those that it has published to. Republishing a failed event does not count.
    exchanges: list[str] = field(default_factory=list)
    addressed: list[str] = field(default_factory=list)  # Its keys for the default exchange.
    # Each broken rule, with the queues that showed it. For a rule about publishing, that is "".
    risks: dict[ReliabilityRule, list[str]] = field(default_factory=dict)
    # The rules that have lost a message, with the queues of that. Correcting one does not undo it.
    losses: dict[ReliabilityRule, list[str]] = field(default_factory=dict)
    lost_at: float = 0.0  # When a queue last lost a message because of it. It may have ended.
    # Whether its first message was persistent, was mandatory, and asked for a confirm.
    precautions: tuple[bool, ...] = ()

    @classmethod
    def from_connection(cls, connection: int, name: str, library: str) -> ClientProcess:
        """Return a new process, given these fields of an Opened event."""
        process = cls(f"p{connection}", language=LANGUAGES.get(library or name, ""))
        if name not in ("", library, *LANGUAGES):
            process.label = clean_for_display(name, MAX_NAME)
            process.is_named = True
            process.is_foreign = name not in KIT_CONNECTION_NAMES
        return process

    @property
    def name(self) -> str:
        """The name to display."""
        name = SCRIPT_NAMES.get(self.label, self.label)
        is_generic = not self.is_named and name in (UNKNOWN_ROLE, CONSUMER, PUBLISHER)
        return name if not is_generic and self.number == 1 else f"{name} {self.number}"

    @property
    def is_board(self) -> bool:
        return self.pid == os.getpid()

    @property
    def last_consumed_queue(self) -> str:
        """The queue that it began to consume from most recently, or ""."""
        return self.queues[-1] if self.queues else ""

    @property
    def role(self) -> str:
        """One of "consumer", "publisher" and "other"."""
        if self.last_consumed_queue:
            return "consumer"
        return "publisher" if self.exchanges else "other"

    def is_among(self, pids: Collection[int]) -> bool:
        """Return whether it is one of these scripts, not an earlier process with the same pid."""
        return self.pid in pids and not self.has_left

    def has_been_disconnected_for(self, duration_s: float, at: float) -> bool:
        return not self.connections and at >= self.disconnected_at + duration_s

    def can_replace(self, earlier: ClientProcess) -> bool:
        """Return whether it has the role of the earlier process, if that had one.

        A name is not enough, because all scripts of a project may share it. A process without a
        role counts only once it has ended, because it may have only just connected."""
        is_role_determined = self.role != "other" or not self.connections
        return is_role_determined and earlier.role in (self.role, "other")

    def is_next_run_of(self, earlier: ClientProcess) -> bool:
        """Return whether it has the same name or, without a name, consumes from the same queues."""
        if (self.is_named, self.label, self.user) != (
            earlier.is_named,
            earlier.label,
            earlier.user,
        ):
            return False
        return self.is_named or (bool(self.queues) and self.queues == earlier.queues)

    def program_id(self, queue: str) -> str:
        """Return the id of the ClientProgram that shows this process beside the queue."""
        return f"{self.id}/{queue}" if queue in self.queues[1:] else self.id

    def record_loss_risks(
        self, rules: Iterable[ReliabilityRule], queue: str = "", is_certain: bool = True
    ) -> None:
        """Record the rules that this process has broken, unless it is one of the kit's.

        Pass is_certain=False if the program may have saved the message. No loss is recorded
        then.
        """
        if self.is_foreign:
            for rule in rules:
                add_if_new(self.risks.setdefault(rule, []), queue)
                if rule.is_loss and is_certain:
                    self.record_loss(rule, queue)

    def has_broken(self, rule: ReliabilityRule, queue: str = "") -> bool:
        return queue in self.risks.get(rule, ())

    def record_loss(self, rule: ReliabilityRule, queue: str) -> None:
        add_if_new(self.losses.setdefault(rule, []), queue)


def consumer_label(queue: str) -> str:
    """Name a consumer by its queue, unless the broker has chosen the name of that queue."""
    if not queue or queue.startswith("amq."):
        return CONSUMER
    return f"{CONSUMER} de {clean_for_display(queue, MAX_NAME)}"


def add_if_new(names: list[str], name: str) -> bool:
    """Add a name to one of a ClientProcess's lists, and return whether it is new there."""
    if name in names:
        return False
    names.append(name)
    del names[:-MAX_REMEMBERED_NAMES]
    return True
