"""Draw the topology as a tree, as JSON or as a Mermaid diagram."""

import textwrap

from terminal import console
from admin.queues.inspection import TYPES_WITH_KEYS, quoted_keys
from admin.queues.status import Found
from common.exchange import DEAD_LETTER_QUEUE, topology
from ecomarket import CONSUMERS
from terminal.broker.queue_arguments import main_queue
from terminal.config import EXCHANGE, EXCHANGE_TYPE, ScriptSettings

COLUMNS = 80  # of a tree that goes to a file


def tree(states: list[Found]) -> list[str]:
    """Return the lines of a tree: the exchange, its queues and their retry queues, then the DLQ."""
    has_idle_keys = EXCHANGE_TYPE == "fanout" and any(any(state.keys) for state in states)
    kind = "fanout: no mira las claves" if has_idle_keys else EXCHANGE_TYPE
    branches = []  # each state, with what is drawn before its name and before the line below it
    names = list(dict.fromkeys(CONSUMERS.values()))
    for name in names:
        branch, below = ("└─ ", "   ") if name == names[-1] else ("├─ ", "│  ")
        main, *others, last = (state for state in states if main_queue(state.queue.name) == name)
        branches += [
            (main, branch, f"{below}│  "),
            *((state, f"{below}├─ ", f"{below}│  ") for state in others),
            (last, f"{below}└─ ", f"{below}   "),
        ]
    branches.append((states[0], "", "   "))  # topology() begins with the dead letters
    return [f"{EXCHANGE} ({kind})", *_lay_out(branches)]


def _lay_out(branches: list[tuple[Found, str, str]]) -> list[str]:
    """Return a line for each queue. Its bindings go below that line if they do not fit into it."""
    columns = console.width(console.out()) or COLUMNS
    counts = console.table([row(state)[1:] for state, _, _ in branches])
    room = columns - max(map(len, counts)) - len("  ")
    rows = []
    notes: list[list[str]] = []
    for state, branch, below in branches:
        name, *cells = row(state, branch)
        if len(name) <= room:
            notes.append([])
        else:
            name = f"{branch}{state.queue.name}"
            text = _describe_bindings(state).lstrip(" ·")
            notes.append([below + line for line in textwrap.wrap(text, columns - len(below))])
        rows.append((name, *cells))
    return [line for first, more in zip(console.table(rows), notes) for line in (first, *more)]


def row(state: Found, branch: str = "") -> tuple[str, str, str, str]:
    """Return the cells for a queue: its name and its counts. A count that is not known is ""."""
    name = f"{branch}{state.queue.name}{_describe_bindings(state)}"
    if state.ready is None:
        return name, "no está", "", ""
    last = "de otro RETRY_DELAYS" if state.other else f"consumidores: {state.consumers}"
    if state.in_transit:
        in_transit = f"en tránsito: {state.in_transit}"
        last = f"{last}, {in_transit}" if state.consumers else in_transit
    unacked = "" if state.unacked is None else f"sin ack: {state.unacked}"
    return name, f"listos: {state.ready}", unacked, last


def _describe_bindings(state: Found) -> str:
    """Return what follows the name of a queue: its keys, and how its bindings differ."""
    if state.ready is None:
        return ""
    text = ""
    has_one_key = len(state.keys) == 1
    if state.queue.bound and (any(state.keys) or EXCHANGE_TYPE in TYPES_WITH_KEYS):
        text += f" · {'clave' if has_one_key else 'claves'} {quoted_keys(state.keys)}"
    if state.queue.bound and state.is_bound is False:
        text += " (sin enlace)" if has_one_key else " (falta algún enlace)"
    if state.other_keys:
        text += f" (enlazada también con {quoted_keys(state.other_keys)})"
    return text


def as_json(states: list[Found]) -> dict:
    return {
        "exchange": EXCHANGE,
        "exchange_type": EXCHANGE_TYPE,
        "queues": [
            {
                "name": state.queue.name,
                "ready": state.ready,
                "unacked": state.unacked,
                "in_transit": state.in_transit,
                "consumers": state.consumers,
                "bound": state.is_bound,
                "key": state.key,
                "keys": state.keys,
                "arguments": state.queue.arguments,
            }
            for state in states
        ],
    }


def mermaid(settings: ScriptSettings) -> str:
    """Return the diagram of docs/estudiantes/topologia.md.

    It asks no broker, so it cannot know who publishes."""
    lines = [
        "flowchart LR",
        f"  publisher([publicador]) --> {EXCHANGE}{{{{{EXCHANGE} · {EXCHANGE_TYPE}}}}}",
    ]
    for queue in topology(settings, *CONSUMERS.values()):
        target = queue.arguments.get("x-dead-letter-routing-key")
        consumer = next(
            (name for name, its_queue in CONSUMERS.items() if its_queue in (queue.name, target)),
            "",
        )
        if queue.bound:
            for key in settings.keys_of(queue.name):
                arrow = f'-- "{key}" -->' if key else "-->"
                lines.append(f"  {EXCHANGE} {arrow} {queue.name}")
            lines += [
                f"  {queue.name} --> {consumer}([consumidor {consumer}])",
                f"  {consumer} -. sin más intentos .-> {DEAD_LETTER_QUEUE}",
            ]
        elif target:
            delay_s = queue.arguments["x-message-ttl"] / 1000
            lines += [
                f"  {consumer} -. falla .-> {queue.name}",
                f"  {queue.name} -- {delay_s:g} s --> {target}",
            ]
    return "\n".join(lines)
