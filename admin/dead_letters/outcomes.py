"""Print the outcome of each dead letter, as a line or a JSON object, and a summary at the end."""

from collections import Counter

from terminal import console
from admin.dead_letters.lines import Key
from ecomarket.dead_letters import DeadLetter
from terminal.exit_codes import EXIT_OK, EXIT_PARTLY

LINES_AT_MOST = 20  # for each outcome
EVERY = 10_000  # After those lines, only one dead letter in this many is printed.
OUTCOMES = {
    "replayed": ("reenviado a su cola", "ok"),
    "would_replay": ("se reenviaría a su cola", None),
    "discarded": ("borrado", "warn"),
    "would_discard": ("se borraría", None),
    "unknown_queue": ("sigue aquí: no se sabe de qué cola vino; --export lo copia", "error"),
    "refused": ("sigue aquí: su cola falta (setup_queues.py) o está llena", "error"),
    "unconfirmed": ("sigue aquí: el broker no confirmó su copia; repite el comando", "error"),
    "worn_out": ("sigue aquí: ya alcanzó --max-replays; con --force, otra vez", "error"),
    "gone": (
        "no se encuentra; quizá ya se reenvió o se borró, o cambiaron su id, consumer, failed_at o"
        " body_checksum",
        "error",
    ),
}
# setup_queues.py creates only the queues of the kit.
REFUSED_ELSEWHERE = "sigue aquí: su cola falta (la crea su servicio) o está llena"


class Outcomes:
    def __init__(self) -> None:
        self.counts = Counter[str]()
        self._account = Counter[str]()  # by the words on the screen

    def add(self, found: DeadLetter | Key, outcome: str) -> None:
        self.counts[outcome] += 1
        number = self.counts[outcome]
        label, colour = OUTCOMES[outcome]
        if outcome == "refused" and isinstance(found, DeadLetter) and not found.is_of_kit:
            label = REFUSED_ELSEWHERE
        self._account[label.partition(";")[0]] += 1
        if console.is_json_mode():
            console.print_json({"id": found.id, "outcome": outcome, "consumer": found.consumer})
        elif number <= LINES_AT_MOST or number % EVERY == 0:
            console.print_line(
                f"{console.paint(label, colour)} · {console.clean(found.consumer)}"
                f" · id {console.short(found.id)}"
            )

    def close(self, later: int) -> int:
        """Print the summary, and return the exit code.

        `later` is the number of dead letters that arrived after the start."""
        console.print_line(
            f"mensajes fallidos: {self.counts.total()}"
            + "".join(f" · {label}: {number}" for label, number in self._account.items())
            + came_later(later)
        )
        return EXIT_PARTLY if any(OUTCOMES[name][1] == "error" for name in self.counts) else EXIT_OK


def came_later(later: int) -> str:
    return f" · {later} más {'llegó' if later == 1 else 'llegaron'} después" if later else ""
