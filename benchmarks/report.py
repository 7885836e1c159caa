"""The results of `kit.py bench` as Markdown tables, for the screen and docs/dev/performance.md."""

import math
import re
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from operator import itemgetter

KIT = "kit"
NOTHING = "Not measured in this run."
ONE_BY_ONE, BATCHES = "one by one", "batches"  # how a peer commits, or publishes
CONNECTION_EACH, OUTBOX = "a connection for each event", "outbox"  # how a service publishes
BARE_LOOP, IMPORT_PIKA = "a bare pika loop", 'python -c "import pika"'
LETTER_ACTIONS = {"summary": "counting", "export": "exporting", "replay": "replaying"}
FROM_FILE = "replay --from"  # It has no bare loop beside it.
FAILED = "failed"  # the only field in the row of a peer that failed; it says why
RUN = "{when}; {machine}; RabbitMQ {broker}; {rounds} rounds of {events} events"


class NoFigure(Exception):
    """A peer that the kit is compared with has failed. The argument is its name."""


@dataclass(frozen=True)
class Target:
    """A ratio, of two figures of one run, that the kit should reach in a part of the benchmark."""

    what: str
    part: str
    figure: Callable[[dict], float]  # computes it from the results of the part
    limit: float
    unit: str
    at_most: bool = False

    def verdict(self, results: dict) -> str:
        try:
            figure = round(self.figure(results[self.part]), 2)
        except NoFigure as peer:
            return f"**unknown**: {peer} failed"
        is_met = figure <= self.limit if self.at_most else figure >= self.limit
        return f"{'met' if is_met else '**missed**'}: {figure} ×"


def _row(found: dict, name: str) -> dict:
    if FAILED in found[name]:
        raise NoFigure(name)
    return found[name]


def _best_peer(found: dict) -> float:
    """Return the kit's rate divided by that of the fastest peer, in its fastest mode. If a peer has
    failed, there is no figure: it may be the fastest."""
    return min(_row(found, name)["kit_is"] for name in found if name != KIT)


def _narrow_time(found: dict) -> float:
    return found["consumer_s"] / found["transfer_s"]


def _start_up(found: dict) -> float:
    return max(ms for name, ms in found.items() if name.endswith("--help")) / found[IMPORT_PIKA]


def _signup_speed(found: dict) -> float:
    return found[OUTBOX]["events_per_s"] / _row(found, CONNECTION_EACH)["events_per_s"]


def _signup_delay(found: dict) -> float:
    return found[OUTBOX]["without_broker_ms"] / found[OUTBOX]["with_broker_ms"]


def _letters_speed(action: str, found: dict) -> float:
    return _row(found[action], BARE_LOOP)["kit_is"]


def _growth(case: str, figure: str, found: dict) -> float:
    small, large = found[case][figure]
    return large / small if small else math.inf


def _held_cost(found: dict) -> float:
    return found["held"]["held_cpu_s"][-1] / found["held"]["never_held_cpu_s"][-1]


def _denied_connections(found: dict) -> float:
    if any(found["denied"]["still_waits"]):
        return math.inf
    return _growth("denied", "connections", found)


OF_TENTH = "× that at a tenth of the size"
BACKLOG_TARGETS = (
    ("an outbox's memory without a broker", partial(_growth, "away", "mb"), 1.1, OF_TENTH),
    ("CPU time to send held rows", _held_cost, 2, "× rows never held"),
    ("connections to pass denied rows", _denied_connections, 2, OF_TENTH),
    ("CPU time of `POST /users`", partial(_growth, "stored", "post_ms"), 1.25, OF_TENTH),
    ("CPU time of `GET /health`", partial(_growth, "stored", "health_ms"), 1.25, OF_TENTH),
)
OF_PEER, OF_LOOP = "× the best peer", f"× {BARE_LOOP}"
TARGETS = (
    Target("consuming; the kit and the peer commit in batches", "work", _best_peer, 0.75, OF_PEER),
    Target("publishing with an outbox; both in batches", "outbox", _best_peer, 0.75, OF_PEER),
    Target("consuming over 8 Mbit/s", "narrow", _narrow_time, 1.2, "× the transfer", at_most=True),
    *(
        Target(what, "backlog", figure, limit, unit, at_most=True)
        for what, figure, limit, unit in BACKLOG_TARGETS
    ),
    Target("publishing from 32 threads", "threads", _best_peer, 0.8, OF_PEER),
    Target("publishing from 32 threads, 20 ms away", "distant", _best_peer, 0.9, OF_PEER),
    Target("registering users", "signup", _signup_speed, 5, f"× {CONNECTION_EACH}"),
    Target(
        "a request without a broker", "signup", _signup_delay, 1.1, "× one with it", at_most=True
    ),
    Target("start-up", "start_up", _start_up, 1.3, "× `import pika`", at_most=True),
    Target(
        "speed with the board",
        "board",
        itemgetter("kept with it, median"),
        0.8,
        "× the speed without it",
    ),
    *(
        Target(f"{doing} dead letters", "letters", partial(_letters_speed, action), 0.7, OF_LOOP)
        for action, doing in LETTER_ACTIONS.items()
    ),
)


def table(results: dict, part: str, with_rounds: bool = True) -> list[str]:
    """The lines of one part's table; [] for a part that was not measured."""
    found = results.get(part)
    if not found:
        return []
    rows = LAYOUTS.get(part, _plain)(found)
    if not with_rounds and rows[0][-1] == "rounds":
        rows = [row[:-1] for row in rows]
    return _lines(rows[0], rows[1:])


def _table_for_page(results: dict, part: str) -> list[str]:
    """Return a part's table without its rounds, and with only the fastest row "one by one"."""
    lines = table(results, part, with_rounds=False)
    slower = [line for line in lines if ONE_BY_ONE in line and FAILED not in line][1:]
    return [line for line in lines if line not in slower]


def fill(page: str, results: dict) -> str:
    """Put what was measured after each <!-- part -->: its table or, in a cell, its summary."""

    def lines_of(found: re.Match) -> str:
        lines = run(results) if found[1] == "run" else _table_for_page(results, found[1])
        return f"<!-- {found[1]} -->\n\n" + "\n".join([*(lines or [NOTHING]), ""])

    def cell_of(found: re.Match) -> str:
        part = found[1]
        summary = SUMMARIES[part](results[part]) if results.get(part) else NOTHING
        return f"<!-- {part} --> {summary} |"

    page = re.sub(r"<!-- (\w+) --> [^|\n]*\|", cell_of, page)
    return re.sub(r"<!-- (\w+) -->\n\n(?:(?:\||Not measured).*\n)*", lines_of, page)


def run(results: dict) -> list[str]:
    """Return the table that says when and where each part was measured, and beside what."""
    parts: dict[str, list[str]] = defaultdict(list)
    for part, measured in results["runs"].items():
        parts[measured].append(f"`{part}`")
    rows = [(", ".join(names), measured) for measured, names in parts.items()]
    peers = [" ".join(peer) for peer in results["versions"].items() if peer[0] != "RabbitMQ"]
    if peers:
        rows.append(("the other libraries", ", ".join(peers)))
    return ["| parts | measured with |", "| --- | --- |", *map(_line, rows)]


def goals(results: dict) -> list[str]:
    """Return the table that says which targets are met, of the parts that were measured."""
    rows: list[tuple] = [
        (
            target.what,
            f"`{target.part}`",
            f"at {'most' if target.at_most else 'least'} {target.limit:,} {target.unit}",
            target.verdict(results),
        )
        for target in TARGETS
        if results.get(target.part)
    ]
    return _lines(("what", "part", "target", "result"), rows) if rows else []


def _lines(head: tuple, body: list[tuple]) -> list[str]:
    return [_line(cells) for cells in (head, ("---", *["---:"] * (len(head) - 1)), *body)]


def _ratio(found: dict, name: str) -> str:
    return "" if name == KIT else f"{found[name]['kit_is']} ×"


def _line(cells: tuple) -> str:
    return "| " + " | ".join(map(str, cells)) + " |"


def _rounds(one: dict) -> str:
    return ", ".join(map(str, one["rounds"]))


TITLES = {
    "broker_us": "broker, µs of CPU per event",
    "client_us": "client, µs",
    "lost": "lost when killed",
    "doubled": "duplicate effects",
    "peak_mb": "peak memory, MB",
}


def _working(found: dict) -> dict:
    return {name: one for name, one in found.items() if FAILED not in one}


def _failed_rows(found: dict, head: tuple) -> list[tuple]:
    return [(name, FAILED, *[""] * (len(head) - 2)) for name in found if FAILED in found[name]]


def _comparison(found: dict) -> list[tuple]:
    titles = {name: title for name, title in TITLES.items() if name in found[KIT]}
    head = ("", "events/s", "kit's rate ÷ this rate", *titles.values(), "rounds")
    fastest_first = sorted(_working(found).items(), key=lambda item: -item[1]["events_per_s"])
    return [
        head,
        *(
            (
                name,
                one["events_per_s"],
                _ratio(found, name),
                *(one[name] for name in titles),
                _rounds(one),
            )
            for name, one in fastest_first
        ),
        *_failed_rows(found, head),
    ]


def _letters(found: dict) -> list[tuple]:
    rows = []
    for action, doing in (LETTER_ACTIONS | {FROM_FILE: "replaying with `--from`"}).items():
        head, *body = _comparison(found[action])
        rows += [(doing, *row) for row in body]
    return [("", "", "messages/s", *head[2:]), *rows]


def _start_ups(found: dict) -> list[tuple]:
    return [
        ("", "ms", "of `import pika`"),
        *((f"`{name}`", ms, f"{ms / found[IMPORT_PIKA]:.2f} ×") for name, ms in found.items()),
    ]


def _scaling(found: dict) -> list[tuple]:
    alone = found["1"]["events_per_s"]
    return [
        ("processes", "events/s", "of one process", "rounds"),
        *(
            (name, one["events_per_s"], f"{one['events_per_s'] / alone:.2f} ×", _rounds(one))
            for name, one in found.items()
        ),
    ]


def _lateness(found: dict) -> list[tuple]:
    return [
        ("delay, s", "late by: median, ms", "99 %, ms", "least, ms"),
        *(
            (delay, one["p50_ms"], one["p99_ms"], one["least_ms"])
            for delay, one in found.items()
            if delay != "waiting"
        ),
    ]


def _signups(found: dict) -> list[tuple]:
    head = ("", "requests/s", "latency", "without a broker", "users without their event", "rounds")
    return [
        head,
        *(
            (
                way,
                one["events_per_s"],
                f"{one['with_broker_ms']} ms",
                f"{one['status_without_broker']} in {one['without_broker_ms']} ms",
                f"{one['without_event']} of {one['users']}",
                _rounds(one),
            )
            for way, one in _working(found).items()
        ),
        *_failed_rows(found, head),
    ]


BACKLOG_TITLES = {
    "away": {
        "seconds": "**the broker is down**, s",
        "mb": "memory, MB",
        "growth_mb": "growth since the start, MB",
    },
    "held": {
        "rows": "**held rows become routable**, rows",
        "held_cpu_s": "CPU time to send them, s",
        "never_held_cpu_s": "the same for rows never held, s",
        "held_seconds": "from the binding until the last row is sent, s",
        "never_held_seconds": "time to send rows never held, s",
    },
    "denied": {
        "rows": "**a good row behind denied ones**, denied rows",
        "connections": "connections until it is sent",
        "seconds": "time until it is sent, s",
    },
    "stored": {
        "rows": "**a request with many rows stored**, rows",
        "post_ms": "CPU time of `POST /users`, ms",
        "health_ms": "CPU time of `GET /health`, ms",
    },
}


def _backlog(found: dict) -> list[tuple]:
    rows: list[tuple] = [("", "one size", "ten times the size")]
    for case, titles in BACKLOG_TITLES.items():
        for name, title in titles.items():
            cells = [f"{figure:g}" for figure in found[case][name]]
            if case == "denied" and name != "rows":  # the wait for the good row has a limit
                waits = found[case]["still_waits"]
                cells = [f"over {cell}" if over else cell for cell, over in zip(cells, waits)]
            rows.append((title, *cells))
    return rows


def _plain(found: dict) -> list[tuple]:
    return [
        ("", ""),
        *(
            (
                name.replace("_", " "),
                ", ".join(map(str, value)) if isinstance(value, list) else value,
            )
            for name, value in found.items()
        ),
    ]


def _comparison_summary(found: dict) -> str:
    peers = {name: one for name, one in _working(found).items() if name != KIT}
    sentences = [f"The kit reaches {found[KIT]['events_per_s']} events/s."]
    if peers:
        best = max(peers, key=lambda name: peers[name]["events_per_s"])
        sentences.append(f"The best peer reaches {peers[best]['events_per_s']}: {best}.")
    sentences += [f"{name} failed." for name in found if FAILED in found[name]]
    return " ".join(sentences)


def _scaling_summary(found: dict) -> str:
    rates = " / ".join(str(one["events_per_s"]) for one in found.values())
    return f"With {' / '.join(found)} processes, the consumer reaches {rates} events/s."


def _start_up_summary(found: dict) -> str:
    return " ".join(f"`{name}` takes {ms} ms." for name, ms in found.items())


def _lateness_summary(found: dict) -> str:
    _, medians, p99s, least = zip(*_lateness(found)[1:])
    return (
        f"For each delay, the median is at most {max(medians):g} ms, and the 99th percentile at"
        f" most {max(p99s):g} ms. The earliest attempt is {min(least):g} ms late."
    )


COMPARED = "publish", "apart", "threads", "distant", "consume", "outbox", "work", "flow"
LAYOUTS = {
    **dict.fromkeys(COMPARED, _comparison),
    "backlog": _backlog,
    "scale": _scaling,
    "retries": _lateness,
    "signup": _signups,
    "letters": _letters,
    "start_up": _start_ups,
}
SUMMARIES: dict[str, Callable[[dict], str]] = {
    **dict.fromkeys(COMPARED, _comparison_summary),
    "scale": _scaling_summary,
    "start_up": _start_up_summary,
    "retries": _lateness_summary,
    "latency": (
        "At {at_events_per_s} events/s, the median is {p50_ms} ms, the 99th percentile {p99_ms} ms"
        " and the maximum {max_ms} ms."
    ).format_map,
    "narrow": (
        "{events} events take {consumer_s} s. The transfer of their bodies needs {transfer_s} s."
    ).format_map,
    "checklist": (
        "A class of {students} takes {class_s} s, and one project alone {one_project_s} s."
    ).format_map,
    "memory": (
        "With {events} events, the publisher uses {publisher_mb} MB and the consumer"
        " {consumer_mb} MB."
    ).format_map,
    "board": (
        "The flow runs at {kept with it, median} × its speed without the board. The board and its"
        " relay use up to {board and relay, MB at most} MB."
    ).format_map,
    "ledger": (
        "Of {sign_ups} sign-ups, the first tenth is noted at {first_tenth_per_s} a second and the"
        " last at {last_tenth_per_s}. Each takes {bytes_per_sign_up} bytes, and finding a duplicate"
        " takes {repeated_us} µs."
    ).format_map,
}
