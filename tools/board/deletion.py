"""Delete the kit's queues, to replace them for a lesson or to free their names.

The user is asked first about all that the board itself did not make. The exchange is never deleted,
because other people's queues would lose their bindings with it.
"""

from collections.abc import Callable

from admin.queues import freeing
from admin.queues.agreement import delete_agreed_queues, why_kept
from common.connection import connect
from common.exchange import topology
from terminal.broker.class_vhost import refuse_in_class
from terminal.config import KitError, ScriptSettings
from terminal.ownership import Probe
from tools.board import queues
from tools.board.consent import ConsentTracker
from tools.board.losses import DeletionImpact, Finder, MessageInventory
from tools.board.scripts import Scripts
from tools.board.validation import ConfirmationRequired, Request

PromptFactory = Callable[[DeletionImpact], ConfirmationRequired]


class QueueDeleter:
    """Deletes or recreates the kit's queues, with the user's consent.

    Its methods raise KitError. They raise ConfirmationRequired if they would affect
    something that the board did not make and that the request has not agreed to.

    The settings `direct` bypass the relay. The settings `relayed` pass through it, so
    that the tracker sees the deletions.
    """

    def __init__(self, inventory: MessageInventory, scripts: Scripts) -> None:
        self._inventory = inventory
        self._scripts = scripts
        self._consent = ConsentTracker()

    def recreate_queues(
        self,
        request: Request,
        direct: ScriptSettings,
        relayed: ScriptSettings,
        notice: str = "",
        always_confirm: bool = False,
    ) -> None:
        """Delete the queues that have the kit's names, and declare those of `relayed`.

        `notice` is appended to the confirmation prompt.
        """

        def create_prompt(losses: DeletionImpact) -> ConfirmationRequired:
            text = (
                _format_confirmation_prompt(request, "las colas del kit se crean de nuevo", losses)
                + notice
            )
            return self._consent.create_confirmation_prompt(
                request, losses.of_others, text, title="¿Vaciar las colas?", yes="Sí, vaciarlas"
            )

        refuse_in_class(relayed)
        self._delete_with_consent(
            request,
            direct,
            relayed,
            freeing.with_kit_names,
            create_prompt,
            relayed.queue_type,
            always_confirm,
        )
        self._scripts.environment.update(
            RETRY_DELAYS=",".join(map(str, relayed.retry_delays)),
            QUEUE_TYPE=relayed.queue_type,
        )
        queues.declare(relayed)
        self._inventory.mark_queues_created(queue.name for queue in topology(relayed))

    def has_own_queues(self, settings: ScriptSettings) -> bool:
        """Return whether the board's own queues are there, or any that is surely the kit's."""
        with connect(settings) as connection, Probe(connection) as probe:
            return bool(self._inventory.list_own_queues(probe)) or any(
                probe.is_kits(settings, state.queue.name)
                for state in freeing.kit_queues(connection, settings, surely=False)
            )

    def free_queue_names(
        self, request: Request, direct: ScriptSettings, relayed: ScriptSettings
    ) -> bool:
        """Delete the queues that have the kit's arguments. Return whether there were any."""

        def create_prompt(losses: DeletionImpact) -> ConfirmationRequired:
            if consumed := losses.affected_queue_names("consumer"):
                freeing.refuse_if_in_use(direct, consumed)  # no yes can cover that
            text = _format_confirmation_prompt(request, "las colas se borran", losses)
            return self._consent.create_confirmation_prompt(
                request, losses.of_others, text, title="¿Liberar los nombres?", yes="Sí, borrarlas"
            )

        refuse_in_class(direct)
        if not freeing.has_kit_queues(direct):
            return False
        freeing.refuse_if_in_use(direct, (), self._scripts.pids)
        self._delete_with_consent(request, direct, relayed, freeing.kit_queues, create_prompt)
        return True

    def _delete_with_consent(
        self,
        request: Request,
        direct: ScriptSettings,
        relayed: ScriptSettings,
        find: Finder,
        ask: PromptFactory,
        new_type: str = "",
        always_confirm: bool = False,
    ) -> None:
        """Stop the board's scripts, and delete the queues of find() as far as that is agreed."""
        agreed = self._consent.pop_agreed_items(request)
        losses = self._inventory.estimate_deletion_impact(direct, find, agreed, new_type)
        if not losses.is_covered_by_consent(agreed) or (
            always_confirm and request.get("sure") is not True
        ):
            raise ask(losses)
        self._scripts.stop_all(timeout_s=1)
        with self._inventory.hold_messages_unacked(direct, losses) as losses:
            if not losses.is_covered_by_consent(agreed):
                raise ask(losses)
            with connect(relayed) as connection:
                kept = delete_agreed_queues(connection, losses.max_ready_counts())
        if kept:
            raise KitError(f"Colas borradas: {len(losses.counts) - len(kept)}. {why_kept(kept)}")
        self._inventory.mark_queues_deleted(losses.counts.keys())


def _format_confirmation_prompt(request: Request, effect: str, losses: DeletionImpact) -> str:
    text = f"Se paran los programas del tablero, y {effect}. {losses.describe()}"
    if request.get("sure") is True:
        return f"No se ha borrado nada: hay algo que la pregunta no nombraba. {text}"
    return text
