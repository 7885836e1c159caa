"""Tell the user which queues of other programs get the board's invented users, and which do not."""

from collections import Counter
from contextlib import suppress
from http.client import HTTPException
from urllib.error import HTTPError

from common.connection import connect
from ecomarket import CONSUMERS
from terminal.config import EXCHANGE, KitError, ScriptSettings
from terminal.management import ManagementClient, segment
from terminal.ownership import Probe
from terminal.urls import BrokerUrl
from tools.board.consent import ConsentTracker
from tools.board.log import Log
from tools.board.validation import Request
from tools.trace.log.entries import Snapshot
from tools.trace.log.messages import MAX_NAME, clean_for_display
from tools.trace.log.sentences import format_list

MAX_LISTED_QUEUES = 8  # queues in the question
MAX_LISTED_BINDINGS = 2  # bindings in the reply to «Publicar»
UNKNOWN_QUEUES = ""  # stands for the queues that cannot be listed


class ForeignQueueGuard:
    """Asks the user before the board publishes events that reach other programs' queues.

    It remembers the queues that the user has accepted, so it asks once about each.
    """

    def __init__(self, log: Log) -> None:
        self._log = log
        self._consent = ConsentTracker()
        self._accepted = set[str]()
        self._own_queues = set[str]()  # see handle_snapshot()

    def handle_snapshot(self, snapshot: Snapshot) -> None:
        """Remember the temporary queues of the kit's programs for as long as they have a row.

        A broker that stops ends a lesson's subscriber, but the row stays until the next listing."""
        taken = {each.queue for each in snapshot.programs if each.foreign and not each.gone}
        still_shown = {
            queue.name
            for queue in snapshot.queues
            if queue.temporary and not (queue.name in taken or queue.has_unseen_consumer)
        }
        self._own_queues = (self._own_queues & still_shown) | _find_queues_in_own_use(snapshot)

    def require_consent_to_publish(
        self, request: Request, settings: ScriptSettings, is_own_broker: bool
    ) -> None:
        """Raise ConfirmationRequired if the request publishes to a queue that is new to the user.

        `is_own_broker` says that the kit started the broker."""
        do = request.get("do")
        if not (do in ("publish", "fail", "register") or (do == "rate" and request.get("rate"))):
            return
        snapshot = self._log.snapshot
        # Without a broker nothing is published, but a registered user's event leaves later.
        if not snapshot or (snapshot.broker == "down" and do != "register"):
            return
        self._accepted.update(self._consent.pop_agreed_items(request))
        bound = _find_foreign_destinations(snapshot, settings, self._own_queues)
        if is_own_broker:
            bound.discard(UNKNOWN_QUEUES)
        if strangers := bound - self._accepted:
            raise self._consent.create_confirmation_prompt(
                request,
                Counter(strangers),
                _format_confirmation_prompt(strangers),
                title="¿Publicar usuarios inventados?",
                yes="Sí, publicar",
            )


def describe_unreached_consumers(snapshot: Snapshot | None) -> str:
    """Return a sentence about the consumers that are bound only to other exchanges, or ""."""
    if not snapshot:
        return ""
    reached = _find_reachable_destinations(f"exchange:{EXCHANGE}", snapshot)
    consumed = {each.queue for each in snapshot.programs if each.foreign and not each.gone}
    labels = {
        f"queue:{queue.name}": queue.label or queue.name
        for queue in snapshot.queues
        if queue.name in consumed and not queue.dead_letters
    }
    bindings = {
        f"{labels[link.target]} está enlazada con {link.source.removeprefix('exchange:')}"
        for link in snapshot.links
        if link.target in labels.keys() - reached and link.source != "exchange:"
    }
    if not bindings:
        return ""
    clauses = [
        clean_for_display(clause, MAX_NAME) for clause in sorted(bindings)[:MAX_LISTED_BINDINGS]
    ]
    return f"«Publicar» solo envía a {EXCHANGE}, y {format_list(clauses)}."


def _find_reachable_destinations(exchange: str, snapshot: Snapshot) -> set[str]:
    """Return the exchanges and the queues to which some path of links leads."""
    reached = {exchange}
    while more := {link.target for link in snapshot.links if link.source in reached} - reached:
        reached |= more
    return reached


def _find_foreign_destinations(
    snapshot: Snapshot, settings: ScriptSettings, own_queues: set[str]
) -> set[str]:
    """Return what receives the exchange's events and is not the kit's.

    `own_queues` applies only to the snapshot: at the broker, a stranger may have such a name."""
    bound = {queue.name for queue in snapshot.queues if queue.bound} - own_queues
    if snapshot.broker == "up":  # the snapshot lags, and lacks the bindings to other exchanges
        destinations = _read_binding_destinations(settings)
        bound = bound | destinations if UNKNOWN_QUEUES in destinations else destinations
    return bound - _find_queues_in_own_use(snapshot) - _find_kit_queues(snapshot, settings)


def _find_queues_in_own_use(snapshot: Snapshot) -> set[str]:
    """Return the queues of the board's scripts, such as its subscribers, and of `--ephemeral`."""
    return {
        program.queue
        for program in snapshot.programs
        if not program.foreign and (program.ours or program.queue.startswith("amq.gen"))
    }


def _find_kit_queues(snapshot: Snapshot, settings: ScriptSettings) -> set[str]:
    """Return the consumers' queues that have the kit's arguments, and not just its names."""
    if snapshot.broker == "up":  # the snapshot lags, so the broker is asked
        with suppress(KitError), connect(settings) as connection, Probe(connection) as probe:
            return {name for name in CONSUMERS.values() if probe.passes_for_kits(settings, name)}
    return {queue.name for queue in snapshot.queues if queue.kit}


def _read_binding_destinations(settings: ScriptSettings) -> set[str]:
    vhost = segment(BrokerUrl(settings.urls[0]).vhost)
    try:
        bindings = ManagementClient.for_settings(settings).request(
            "GET", f"exchanges/{vhost}/{EXCHANGE}/bindings/source"
        )
        return {binding["destination"] for binding in bindings}
    except HTTPError as error:
        return set() if error.code == 404 else {UNKNOWN_QUEUES}
    except OSError, HTTPException, ValueError, LookupError, TypeError:
        return {UNKNOWN_QUEUES}


def _format_confirmation_prompt(strangers: set[str]) -> str:
    names = [clean_for_display(name, MAX_NAME) for name in sorted(strangers - {UNKNOWN_QUEUES})]
    if not names:
        return (
            f"La página de gestión no contesta, y el tablero no sabe qué colas están enlazadas con"
            f" {EXCHANGE}. Si alguna es de otra persona, también recibirá estos eventos."
        )
    and_others = (
        f" y {len(names) - MAX_LISTED_QUEUES} más" if len(names) > MAX_LISTED_QUEUES else ""
    )
    return (
        f"Estos eventos llegarán también a colas que no son del kit, porque están enlazadas con"
        f" {EXCHANGE}: {', '.join(names[:MAX_LISTED_QUEUES])}{and_others}."
    )
