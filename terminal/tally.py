"""Print the outcome of published events: a line for each or, for many, progress and a summary."""

import sys
import time
from argparse import Namespace
from collections import Counter, OrderedDict
from collections.abc import Callable, Iterable, Iterator
from itertools import takewhile
from typing import Any, Self

from terminal import console
from common import ACK, NACK, RETURN, TIMEOUT
from common.errors import BrokerRefuses, BrokerUnavailable, MessageRefused
from terminal.broker.class_vhost import in_class
from terminal.cli import paced
from terminal.config import CLASS_VHOST, EXCHANGE, EXCHANGE_TYPE, TOPOLOGY_FILE
from terminal.config.flags import SETTINGS
from terminal.console import format_number
from terminal.exit_codes import EXIT_BAD_DATA, EXIT_NO_BROKER, EXIT_OK, EXIT_PARTLY
from terminal.sentences.causes import ADVICE
from terminal.sentences.listening import advice_on_last_problem
from terminal.sentences.problems import sentence
from terminal.urls import BrokerUrl, endpoints

LINES_AT_MOST = 20  # With more events, one progress line replaces their lines.
PROGRESS_S = 0.2
_SLOW_RATE = 20  # Below so many events a second, each answer is shown before the next event.
_MAX_IN_FLIGHT_EVENTS = 5000  # more events than a channel keeps without an answer
WORDS = {
    "sent": ("enviado, sin confirmación", "ok"),
    "confirmed": ("confirmado por el broker", "ok"),
    "returned": ("DEVUELTO: ninguna cola lo recibe", "error"),
    "refused": ("RECHAZADO: no puede salir tal como está", "error"),
    "unconfirmed": ("SIN CONFIRMAR: no se sabe si llegó", "error"),
}
_NEVER_SENT = "SIN ENVIAR: no llegó a salir hacia el broker"
_REBUILD_ADVICE = (
    "--resume envía cada mensaje tal como se publicó. Si el error estaba en el script o en"
    f" {TOPOLOGY_FILE}, corrígelo y ejecuta python events_publisher_levels.py --resume --rebuild."
)


class Tally:
    """Counts and prints the outcomes of a publisher, given its options.

    At level 3, the publisher also calls follow()."""

    def __init__(self, options: Namespace) -> None:
        self.options = options
        self.counts = Counter[str]()
        self._kind = {key: vars(options)[key] for key in ("level", "mode") if key in options}
        self.wanted = "returned" if self._kind.get("mode") == "unroutable" else "confirmed"
        self.channel: Any = None
        self.outbox: Any = None
        # How many rows --resume leaves for each other vhost and broker
        self._left_out: dict[tuple[str, str | None], int] = {}
        self._broke_off = False
        self._never_sent = 0  # how many of the unconfirmed events
        self._is_terminal = console.takes_escape_codes(sys.stderr)
        self._started_at = time.monotonic()
        self._shown_at = self._started_at
        self._refusal: BrokerRefuses | None = None  # set if __exit__() has printed it
        self._progress = 0  # the length of the progress line on the terminal
        self._under_way: OrderedDict[str, Any] = OrderedDict()  # the events of paced(), by id

    def follow(self, channel: Any, outbox: Any) -> None:
        """Take the ConfirmedChannel and the outbox that the summary reports on.

        Call it before the first event, because it tells the outbox where the events go."""
        self.channel = channel
        self.outbox = outbox
        if hasattr(outbox, "aim_at"):  # A program's own outbox may lack it.
            outbox.aim_at(self.options.settings)
            if self.options.resume and not getattr(self.options, "rebuild", False):
                self._left_out = outbox.count_left_out()
        if self.options.resume:
            self.options.count = self._count_stored()
        if self.options.rate and self.options.rate < _SLOW_RATE:
            channel.window = 0

    def paced(
        self, events: Iterable[Any], sleep: Callable[[float], None] = time.sleep
    ) -> Iterator[Any]:
        """Yield the events at --rate, and none after one that has got no answer.

        add() then shows the `label` of each event on its line."""
        until_silence = takewhile(lambda _: not self.counts["unconfirmed"], events)
        for event in paced(until_silence, self.options.rate, sleep):
            self._under_way[event.id] = event
            if len(self._under_way) > _MAX_IN_FLIGHT_EVENTS:  # Their outcomes come under other ids.
                self._under_way.popitem(last=False)
            yield event

    def add(self, event_id: str, outcome: str, *notes: str) -> None:
        self.counts[outcome] += 1
        event = self._under_way.pop(event_id, None)
        many = self.options.count > LINES_AT_MOST
        label = WORDS[outcome][0]
        if outcome == "unconfirmed" and event_id in getattr(self.channel, "never_sent", ()):
            self._never_sent += 1
            if not getattr(self.options, "resume", False):  # An earlier process may have sent it.
                label = _NEVER_SENT
        colour = "ok" if outcome == self.wanted else WORDS[outcome][1]
        shows_error = colour == "error" and self.counts[outcome] <= LINES_AT_MOST
        if console.is_json_mode():
            console.print_json({"id": event_id, **self._kind, "outcome": outcome})
        elif shows_error or not many:
            notes = notes or (console.clean(getattr(event, "label", "")),)
            console.print_line(
                " · ".join(
                    filter(
                        None,
                        (console.paint(label, colour), f"id {console.short(event_id)}", *notes),
                    )
                )
            )
        if many and self._is_terminal and time.monotonic() - self._shown_at > PROGRESS_S:
            self._shown_at = time.monotonic()
            copies = 2 if self._kind.get("mode") == "duplicate" else 1
            progress = f"{self.counts.total()} de {self.options.count * copies} …"
            self._progress = len(progress)
            # The next line overwrites this one, because any other line is longer.
            print(progress, end="\r", file=sys.stderr, flush=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: object
    ) -> bool:
        """Print the summary, even if the publisher was interrupted."""
        # Erase it: the summary may go to a file, and then does not overwrite it.
        if self._progress:
            print(" " * self._progress, end="\r", file=sys.stderr, flush=True)
        self._broke_off = kind is BrokerUnavailable and bool(self.counts)
        if isinstance(error, BrokerRefuses) and self.outbox:
            # Its advice comes first, because --resume fails until it is followed.
            self._refusal = error
            console.print_error(sentence(error))
        is_refused = isinstance(error, BrokerRefuses | MessageRefused)
        is_expected = kind in (None, KeyboardInterrupt) or is_refused or self._broke_off
        if is_expected or self._is_outbox_file_missing():
            self._print_totals(ended=kind is None)
            self._print_left_out()
        if self._broke_off and isinstance(error, BrokerUnavailable):
            console.print_error(
                f"{sentence(error)} De lo enviado puede haberse perdido algo, y"
                " nadie sabe qué: el nivel 3 lo habría enviado de nuevo."
            )
        return self._broke_off or self._refusal is not None

    def _is_outbox_file_missing(self) -> bool:
        is_in_place = getattr(self.outbox, "is_in_place", None)  # A program's own may lack it.
        return is_in_place is not None and not is_in_place()

    def _count_stored(self) -> int:
        count = getattr(self.outbox, "count", None)  # A program's own outbox may lack it.
        if not count or self._is_outbox_file_missing():
            return 0
        return count() - sum(self._left_out.values())

    def _print_left_out(self) -> None:
        if not self._left_out:
            return
        ways = []
        for (vhost, broker), count in self._left_out.items():
            if broker is None:
                place, way = "el broker de los ajustes, y su vhost", "sin --url"
            elif broker:
                place, way = f"otro broker, {broker}, y su vhost", "con --url y su URL"
            else:
                place, way = "otro vhost,", "con --vhost y ese nombre"
            console.print_error(console.clean(f"Eventos anotados para {place} «{vhost}»: {count}."))
            ways.append(way)
        urls = self.options.settings.urls
        console.print_error(
            f"No se envían al vhost «{console.clean(BrokerUrl(urls[0]).vhost)}» de"
            f" {endpoints(urls)}: repite el comando {', o '.join(dict.fromkeys(ways))} o, si aquel"
            " era un error o cambió de dirección, añade --rebuild, que envía aquí todo lo anotado."
        )

    def _print_totals(self, ended: bool) -> None:
        """Print the summary. "enviados" is the sum of the other counts, except "sin enviar".

        All events except the confirmed ones are still in the outbox."""
        # `left` counts the events whose line was not printed because of an interruption.
        left = self.channel.left if self.channel else Counter[str]()
        confirmed = self.counts["confirmed"] + left[ACK]
        returned = self.counts["returned"] + left[RETURN]
        # A nack is the refusal of a full queue, after which the event was not sent again yet.
        refused = self.counts["refused"] + left[NACK]
        unanswered = self.counts["unconfirmed"] + left[TIMEOUT]
        unconfirmed = returned + refused + unanswered
        total = self.counts["sent"] + confirmed + unconfirmed
        if not total:
            if ended and not self._left_out:  # --resume found nothing
                console.print_line("No queda nada por enviar.")
            return
        unseen = getattr(self.channel, "unanswered", ())  # the messages that `left` counts
        never_sent = self._never_sent + sum(not message.was_sent for message in unseen)
        sent = total - never_sent
        is_resuming = getattr(self.options, "resume", False)
        if is_resuming and unconfirmed and (unread := self._count_stored() - unconfirmed) > 0:
            never_sent += unread
            unanswered += unread
            unconfirmed += unread
        rate = sent / max(time.monotonic() - self._started_at, 1e-6)
        answers = (
            f"confirmados {confirmed}, devueltos {returned}, "
            + f"rechazados {refused}, " * bool(refused)
            + f"sin respuesta {unanswered - never_sent}"
            + f", sin {'reenviar' if is_resuming else 'enviar'} {never_sent}" * bool(never_sent)
            if self.channel
            else "sin confirmación"
        )
        if self.options.count > 1:
            speed = f" · {format_number(rate)} eventos/s" if round(rate, 2) else ""
            console.print_line(f"enviados {sent}, {answers}{speed}")
        if self.outbox and unconfirmed and self._is_outbox_file_missing():
            console.print_error(
                f"Eventos sin confirmar: {unconfirmed}. Estaban en {self.outbox.path}, que se borró"
                " o se movió, así que --resume no los enviará."
            )
        elif self.outbox and unconfirmed:
            flags = [flag for flag, name, *_ in SETTINGS if vars(self.options).get(name)]
            same = f" y los mismos ajustes ({', '.join(flags)})" * bool(flags)
            rebuild = " --rebuild" if getattr(self.options, "rebuild", False) else ""
            console.print_error(
                f"Eventos sin confirmar: {unconfirmed}. Están en"
                f" {self.outbox.path} y se envían con python"
                f" events_publisher_levels.py --resume{rebuild}{same}."
            )

    def exit_code(self) -> int:
        if self._refusal:
            return self._refusal.exit_code
        if self._broke_off:
            return EXIT_PARTLY
        if self.counts["unconfirmed"]:
            advice = advice_on_last_problem() or (
                f"{ADVICE['no_broker']} Si está en marcha, mira si hay colas llenas."
            )
            console.print_error(
                f"El broker no confirmó nada durante {self.options.timeout:g} s. {advice}"
            )
        if self.wanted != "returned":
            self._print_undelivered_reasons()
        if self.counts.total() == self.counts["sent"] + self.counts[self.wanted]:
            return EXIT_PARTLY if self._left_out else EXIT_OK
        if self.counts["confirmed"] or self.counts["returned"]:
            return EXIT_PARTLY
        errors = [message.error for message in self._undelivered_messages() if message.error]
        return getattr(errors[0], "exit_code", EXIT_BAD_DATA) if errors else EXIT_NO_BROKER

    def _undelivered_messages(self) -> list[Any]:
        return list(getattr(self.channel, "undelivered", {}).values())

    def _print_undelivered_reasons(self) -> None:
        """Print why messages were returned or refused, and what to do."""
        causes = dict.fromkeys(
            filter(None, map(_describe_undelivered_message, self._undelivered_messages()))
        )
        for cause in causes:
            console.print_error(cause)
        if causes and self.outbox and "rebuild" in self.options:
            console.print_error(_REBUILD_ADVICE)
        if self.counts["returned"] and not causes:
            shared = in_class(self.options.settings)
            console.print_error(
                "Algún evento no llegó a ninguna cola: "
                + (
                    f"en el vhost {CLASS_VHOST} solo las hay mientras alguien escucha."
                    if shared
                    else "créalas con python setup_queues.py."
                )
            )


def _describe_undelivered_message(message: Any) -> str:
    """Return a sentence that says why the message reached no queue.

    Return "" for a message that the kit's fanout exchange has returned: no queue is bound."""
    if isinstance(message.error, BrokerRefuses | MessageRefused):
        return sentence(message.error)
    if message.error:
        return f"pika no puede enviar un mensaje ({console.clean(repr(message.error))})."
    if (message.exchange, EXCHANGE_TYPE) == (EXCHANGE, "fanout"):
        return ""
    return console.clean(
        f'Algún evento no llegó a ninguna cola: ningún enlace del exchange "{message.exchange}"'
        f' coincide con la clave "{message.routing_key}". Compárala con las que muestra python'
        " setup_queues.py --show text."
    )
