"""Delete the kit's queues, to replace them for a lesson or to free their names.

The user is asked first about all that the board itself did not make.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from terminal.class_vhost import refuse_in_class
from terminal.config import Settings
from terminal.views import freeing
from tools.board import queues
from tools.board.consent import Consent
from tools.board.losses import Finder, Inventory, Losses
from tools.board.scripts import Scripts
from tools.board.validation import ConfirmationRequired, Request

Ask = Callable[[Losses], ConfirmationRequired]


class Deletion:
    """Its methods raise KitError. That is a ConfirmationRequired if they would affect anything of
    others that the request's yes does not cover.

    In each, `direct` are settings that bypass the relay. Those of `relayed` let the tracker see
    the queues go."""

    def __init__(self, inventory: Inventory, scripts: Scripts) -> None:
        self._inventory, self._scripts = inventory, scripts
        self._consent = Consent()

    def replace(
        self,
        request: Request,
        direct: Settings,
        relayed: Settings,
        notice: str = "",
        always_confirm: bool = False,
    ) -> None:
        """Delete the queues that have the kit's names, and declare those of `relayed`.

        `notice` ends the question."""

        def ask(losses: Losses) -> ConfirmationRequired:
            text = _question(request, "las colas del kit se crean de nuevo", losses) + notice
            return self._consent.question(
                request, losses.of_others, text, title="¿Vaciar las colas?", yes="Sí, vaciarlas"
            )

        refuse_in_class(relayed)
        find, new_type = freeing.with_kit_names, relayed.queue_type
        with self._agreed(request, direct, find, ask, new_type, always_confirm) as names:
            self._scripts.environment.update(
                RETRY_DELAYS=",".join(map(str, relayed.retry_delays)),
                QUEUE_TYPE=relayed.queue_type,
            )
            queues.delete(names, relayed)
            queues.declare(relayed)

    def free(self, request: Request, direct: Settings, relayed: Settings) -> bool:
        """Delete the queues that are provably the kit's. Return whether there were any."""

        def ask(losses: Losses) -> ConfirmationRequired:
            if consumed := losses.queues_with("consumer"):
                freeing.refuse_if_in_use(direct, consumed)  # no yes can cover that
            text = _question(request, "las colas del kit se borran", losses)
            return self._consent.question(
                request, losses.of_others, text, title="¿Liberar los nombres?", yes="Sí, borrarlas"
            )

        refuse_in_class(direct)
        if not freeing.has_kit_queues(direct):
            return False
        freeing.refuse_if_in_use(direct, (), self._scripts.pids)
        with self._agreed(request, direct, freeing.kit_queues, ask) as names:
            queues.delete(names, relayed)
        return True

    @contextmanager
    def _agreed(
        self,
        request: Request,
        settings: Settings,
        find: Finder,
        ask: Ask,
        new_type: str = "",
        always_confirm: bool = False,
    ) -> Iterator[list[str]]:
        """Stop the board's scripts, and yield the queues of find() for the block to delete."""
        agreed = self._consent.take(request)
        losses = self._inventory.estimate(settings, find, agreed, new_type)
        if not losses.is_covered_by(agreed) or (always_confirm and request.get("sure") is not True):
            raise ask(losses)
        self._scripts.stop_all(timeout_s=1)
        with self._inventory.hold(settings, losses) as losses:
            if not losses.is_covered_by(agreed):
                raise ask(losses)
            yield list(losses.counts)
        self._inventory.start_empty(losses.counts.keys())


def _question(request: Request, effect: str, losses: Losses) -> str:
    text = f"Se paran los programas del tablero, y {effect}. {losses.describe()}"
    if request.get("sure") is True:
        return f"No se ha borrado nada: hay algo que la pregunta no nombraba. {text}"
    return text
