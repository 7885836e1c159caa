"""The live view of the flow: each queue with a bar, its consumers and its next returning retry."""

import math
import shutil
import sys
import time
from collections import deque

from terminal import console
from admin.queues import status
from admin.queues.queue_statistics import Management
from admin.queues.status import Found
from common.exchange import DEAD_LETTER_QUEUE
from common.plumbing.channels import Connection
from ecomarket.formats.times import now
from terminal.config import EXCHANGE, EXCHANGE_TYPE, ScriptSettings

REDRAW_S = 1
BAR_WIDTH = 24  # one block per message, until a queue has more messages


class Flow:
    """Redraws a picture on a terminal, and prints a line for each change elsewhere.

    With --json, it prints an object each time that it polls the broker."""

    def __init__(self, settings: ScriptSettings):
        self.settings = settings
        self.stop_wanted = False
        self._management = Management(settings)
        self._waiting: dict[str, Waiting] = {}
        self._last_line = ""
        self._redraws = console.takes_escape_codes(sys.stdout) and not console.is_json_mode()

    def done(self) -> bool:
        return self.stop_wanted

    def look(self, connection: Connection) -> float:
        dead, *others = status.look(connection, self.settings, self._management)
        self._show([*others, dead])  # The dead letter queue is shown last.
        return REDRAW_S

    def _show(self, states: list[Found]) -> None:
        returns = {
            state.queue.name: self._seconds_until_next_retry(state)
            for state in states
            if state.is_retry
        }
        others = self._management.other_queues
        if console.is_json_mode():
            console.print_json(
                {
                    "time": now(),
                    "exchange": EXCHANGE,
                    "queues": [
                        {
                            "name": state.queue.name,
                            "ready": state.ready,
                            "unacked": state.unacked,
                            "in_transit": state.in_transit,
                            "consumers": state.consumers,
                            "next_return_s": returns.get(state.queue.name),
                        }
                        for state in states
                    ],
                    "other_queues": self._management.other_queues_as_json(),
                }
            )
        elif self._redraws:
            size = shutil.get_terminal_size()
            room = size.lines - 2  # print_line() ends with a line feed, which must not scroll
            states = [state for state in states if state.messages or not state.other]
            if len(states) + 3 > room:  # The picture also has two lines above, and one below.
                states = [state for state in states if not state.is_retry]
            frame = picture(states, returns, size.columns, self._management.problem)
            frame += [queue.describe()[: size.columns] for queue in others]
            frame = frame[: max(room, 1)]
            console.print_line("\x1b[H" + "".join(f"{line}\x1b[K\n" for line in frame) + "\x1b[J")
        else:
            depths = [
                f"{state.queue.name} {state.ready}"
                + (f" ({state.unacked} sin ack)" if state.unacked else "")
                + (f" ({state.in_transit} en tránsito)" if state.in_transit else "")
                for state in states
                if state.messages
            ]
            depths += [queue.describe() for queue in others if queue.messages]
            missing = all(state.ready is None for state in states)
            line = " · ".join(depths) or ("no hay colas" if missing else "todo vacío")
            if line != self._last_line:
                console.print_line(f"{console.clock()} {line}")
            self._last_line = line

    def _seconds_until_next_retry(self, state: Found) -> float | None:
        waiting = self._waiting.setdefault(
            state.queue.name, Waiting(state.queue.arguments["x-message-ttl"] / 1000)
        )
        return waiting.next_return_s(state.ready or 0, time.monotonic())


class Waiting:
    """The messages of a retry queue, each with the time of the poll that first counted it.

    AMQP tells how many messages are ready, but not since when. Messages leave in order, each
    delay_s after its arrival. Those that the first poll counts arrived at an unknown time."""

    def __init__(self, delay_s: float):
        self._delay_s = delay_s
        self._first_look: float | None = None
        self._seen_at: deque[float] = deque()

    def next_return_s(self, ready: int, at: float) -> float | None:
        """Return the seconds until a message returns; None if none waits or it is unknown."""
        if self._first_look is None:
            self._first_look = at
        seen_at = self._seen_at
        while seen_at and (at - seen_at[0] >= self._delay_s or len(seen_at) > ready):
            # A message may leave early, because it arrived before the poll that counted it.
            seen_at.popleft()
        seen_at.extend([at] * (ready - len(seen_at)))
        if not ready or seen_at[0] == self._first_look:
            return None
        return self._delay_s - (at - seen_at[0])


def picture(
    states: list[Found], returns: dict[str, float | None], columns: int, problem: str
) -> list[str]:
    """Return the lines, none wider than the terminal.

    `problem` says why the unacked messages are not known, or is empty."""
    most = max(BAR_WIDTH, *(state.messages for state in states))
    width = max(len(_queue_label(state)) for state in states)
    lines: list[tuple[str, str | None]] = [
        (f"{EXCHANGE} ({EXCHANGE_TYPE}) · {console.clock()} · Ctrl-C para terminar", None),
        (f"{'':{width}} {'listos':>7} {'sin ack':>7}", None),
    ]
    for state in states:
        ready = "no está" if state.ready is None else str(state.ready)
        unacked = "" if state.unacked is None else str(state.unacked)
        held = len(console.bar(state.unacked or 0, most, BAR_WIDTH))
        bar = console.bar(state.messages, most, BAR_WIDTH)[held:] + "░" * held
        note, colour = _status_text_and_colour(state, returns.get(state.queue.name))
        lines.append(
            (
                f"{_queue_label(state):{width}} {ready:>7} {unacked:>7} {bar:{BAR_WIDTH}} {note}",
                colour if bar else None,
            )
        )
    if problem:
        lines.append((problem, None))
    return [console.paint(line[:columns].rstrip(), colour) for line, colour in lines]


def _queue_label(state: Found) -> str:
    """Return the label of a queue. A retry queue is indented below the queue that it returns to."""
    if state.is_retry:
        return "│    " + state.queue.name[state.queue.name.rindex("retry.") :]
    return f"├─ {state.queue.name}" if state.queue.bound else state.queue.name


def _status_text_and_colour(state: Found, return_s: float | None) -> tuple[str, str]:
    """Return the text that ends a queue's line, and the colour of that line.

    The colour applies only if the queue has messages.
    """
    if state.in_transit:
        return f"en tránsito: {state.in_transit}", "warn"
    if state.is_retry:
        other = "otro RETRY_DELAYS" if state.other else ""
        return other if return_s is None else f"vuelve en {math.ceil(return_s)} s", "warn"
    if state.queue.name == DEAD_LETTER_QUEUE:
        return "mensajes fallidos" if state.ready else "", "error"
    consumers = f"consumidores: {state.consumers}" if state.consumers else "sin consumidor"
    return "" if state.ready is None else consumers, "ok"
