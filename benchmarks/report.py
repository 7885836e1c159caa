"""The results of `kit.py bench` as Markdown tables, for the screen and docs/dev/performance.md."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from operator import itemgetter

KIT = "kit"
NOTHING = "Not measured in this run."
ONE_BY_ONE, BATCHES = "one by one", "batches"  # how a peer commits, or publishes
CONNECTION_EACH, OUTBOX = "a connection for each event", "outbox"  # how a service publishes


@dataclass(frozen=True)
class Target:
    """A limit that the kit should reach in one part of the benchmark."""

    what: str
    part: str
    figure: Callable[[dict], float]  # picks it from the results of the part
    limit: float
    unit: str
    at_most: bool = False

    def verdict(self, results: dict) -> str:
        figure = self.figure(results[self.part])
        shortfall = figure - self.limit if self.at_most else self.limit - figure
        if shortfall <= 0:
            return "met"
        return f"**missed** by {max(1, round(100 * shortfall / self.limit))} %"


def _best_peer(kind: str = "") -> Callable[[dict], float]:
    """Pick the kit's rate divided by that of the fastest peer whose name ends in `kind`."""
    return lambda found: min(
        one["kit_is"] for name, one in found.items() if name != KIT and name.endswith(kind)
    )


def _largest(*endings: str) -> Callable[[dict], float]:
    """Pick the largest of the figures whose names have one of the endings."""
    return lambda found: max(value for name, value in found.items() if name.endswith(endings))


def _start_up_ms(found: dict) -> float:
    return _largest("--help")(found) - found["python -c pass"]


def _signup_speed(found: dict) -> float:
    return found[OUTBOX]["events_per_s"] / found[CONNECTION_EACH]["events_per_s"]


def _signup_delay(found: dict) -> float:
    return found[OUTBOX]["without_broker_ms"] / found[OUTBOX]["with_broker_ms"]


OF_PEER = "× the best peer"
TARGETS = (
    Target("consuming, a commit for each event", "work", _best_peer(ONE_BY_ONE), 3, OF_PEER),
    Target("consuming, in batches", "work", _best_peer(BATCHES), 0.75, OF_PEER),
    Target("publishing with an outbox, one by one", "outbox", _best_peer(ONE_BY_ONE), 3, OF_PEER),
    Target("publishing from 32 threads", "threads", _best_peer(), 0.8, OF_PEER),
    Target("publishing from 32 threads, 20 ms away", "distant", _best_peer(), 0.9, OF_PEER),
    Target("registering users", "signup", _signup_speed, 5, f"× {CONNECTION_EACH}"),
    Target(
        "a request without a broker", "signup", _signup_delay, 1.1, "× one with it", at_most=True
    ),
    Target(
        "latency of 99 % of the events", "latency", itemgetter("p99_ms"), 25, "ms", at_most=True
    ),
    Target("memory of a script", "memory", _largest("_mb"), 80, "MB", at_most=True),
    Target("start-up, beyond Python's own", "start_up", _start_up_ms, 120, "ms", at_most=True),
    Target(
        "speed with the board",
        "board",
        itemgetter("kept with it, median"),
        0.8,
        "× the speed without it",
    ),
    Target(
        "counting dead letters", "letters", itemgetter("summary, messages/s"), 15_000, "a second"
    ),
    Target(
        "exporting dead letters", "letters", itemgetter("export, messages/s"), 15_000, "a second"
    ),
    Target(
        "replaying dead letters", "letters", itemgetter("replay, messages/s"), 5_000, "a second"
    ),
    Target("memory for dead letters", "letters", _largest("MB at most"), 80, "MB", at_most=True),
)


def table(results: dict, part: str) -> list[str]:
    """The lines of one part's table; [] for a part that was not measured."""
    found = results.get(part)
    if not found:
        return []
    head, *body = LAYOUTS.get(part, _plain)(found)
    return _lines(head, body)


def fill(page: str, results: dict) -> str:
    """Put what was measured after each <!-- part -->, and the number after each <!-- flow of NAME
    --> in a sentence: the kit's events a second, and the factor to the best flow with a library. A
    decimal comma stays one."""

    def lines_of(found: re.Match) -> str:
        lines = {"run": run, "goals": goals}.get(found[1], partial(table, part=found[1]))(results)
        return f"<!-- {found[1]} -->\n\n" + "\n".join([*(lines or [NOTHING]), ""])

    def number_of(found: re.Match) -> str:
        number = str(flow_figure(results["flow"], found[2]))
        return found[1] + (number.replace(".", ",") if "," in found[3] else number)

    page = re.sub(r"<!-- (\w+) -->\n\n(?:(?:\||Measured |Not measured).*\n)*", lines_of, page)
    if "flow" not in results:
        return page
    return re.sub(r"(<!-- flow of ([\w-]+) -->)(\d+(?:[.,]\d+)?)", number_of, page)


def flow_figure(flow: dict, name: str) -> float:
    if name == KIT:
        return flow[KIT]["events_per_s"]
    return min(one["kit_is"] for peer, one in flow.items() if peer.startswith(name))


def run(results: dict) -> list[str]:
    versions = ", ".join(f"{name} {version}" for name, version in results["versions"].items())
    return [
        f"Measured on {results['when']}: {results['machine']}; {results['rounds']} rounds of"
        f" {results['events']} events; {versions}."
    ]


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
        if target.part in results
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
    "broker_us": "broker, µs of CPU an event",
    "client_us": "client, µs",
    "lost": "lost when killed",
    "doubled": "doubled",
}


def _comparison(found: dict) -> list[tuple]:
    titles = {name: title for name, title in TITLES.items() if name in found[KIT]}
    head = ("", "events/s", "the kit does", *titles.values(), "rounds")
    fastest_first = sorted(found.items(), key=lambda item: -item[1]["events_per_s"])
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
    return [
        ("", "requests/s", "latency", "without a broker", "users without their event", "rounds"),
        *(
            (
                way,
                one["events_per_s"],
                f"{one['with_broker_ms']} ms",
                f"{one['status_without_broker']} in {one['without_broker_ms']} ms",
                f"{one['without_event']} of {one['users']}",
                _rounds(one),
            )
            for way, one in found.items()
        ),
    ]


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


COMPARED = "publish", "apart", "threads", "distant", "consume", "outbox", "work", "flow"
LAYOUTS = {
    **dict.fromkeys(COMPARED, _comparison),
    "scale": _scaling,
    "retries": _lateness,
    "signup": _signups,
}
