"""Keep what the board's scripts have done.

That is the events that they published, those that wait for a confirm, the line that a consumer
printed for each event, and the points that loyalty has given.
"""

import json
import threading
from contextlib import closing, suppress
from pathlib import Path
from typing import TypedDict

from terminal import console
from ecomarket import CONSUMERS
from ecomarket.events import stored
from ecomarket.scripts import CONSUMER_SCRIPTS
from ecomarket.state.commit_marks import open_existing
from ecomarket.state.damage import READ_ERRORS
from tools.board.validation import MAX_EVENTS
from tools.trace.log.messages import MAX_NAME, clean_for_display

QUEUES_BY_SCRIPT = {script: CONSUMERS[consumer] for consumer, script in CONSUMER_SCRIPTS.items()}
PUBLISHER_SCRIPTS = ("events_publisher_levels", "simulate_fail_publisher", "users_service")
MAX_LINES = 30  # of each queue
MAX_LINE_LENGTH = 300
MAX_NAMES = 3  # of the events that wait
MAX_PUBLISHED = 2 * MAX_EVENTS  # The board asks before it deletes events beyond these.


class UnconfirmedEvents(TypedDict):
    count: int
    names: list[str]  # of the oldest ones


class ScriptActivityStatus(TypedDict):
    lines: dict[str, dict[str, str]]  # queue -> the short id of an event -> its line
    # Given since reset(), also by a loyalty in a terminal; None unless the board's has had an event
    points: int | None
    # The queues whose scripts have reported work since reset(), and have skipped no event. The page
    # calls only their acks «procesado».
    working: list[str]


class ScriptActivityTracker:
    def __init__(self, state_dir: Path) -> None:
        self._accounts = (state_dir / "loyalty.db").absolute()
        self._outbox = (state_dir / "publisher.db").absolute()
        self._lock = threading.Lock()
        self.published = set[str]()  # the ids of the events
        self.reset()

    def reset(self) -> None:
        """Forget the lines, and count the points from now on."""
        with self._lock:
            self._lines: dict[str, dict[str, str]] = {}
            self._outcomes: dict[str, set[str]] = {}  # by queue
            self._points_before = self._read_total_loyalty_points()

    def handle_output_line(self, script: str, line: str) -> None:
        with suppress(ValueError, LookupError, TypeError):  # it is not a line of --json
            record = json.loads(line)
            if script in PUBLISHER_SCRIPTS:
                self.record_published_event(record["id"])
            elif script in QUEUES_BY_SCRIPT:
                self._record_delivery(
                    QUEUES_BY_SCRIPT[script],
                    record["event_id"],
                    record["outcome"],
                    record["detail"],
                )

    def _record_delivery(self, queue: str, event_id: str, outcome: str, detail: str) -> None:
        with self._lock:
            self._outcomes.setdefault(queue, set()).add(outcome)
            lines = self._lines.setdefault(queue, {})
            lines[console.short(event_id)] = console.clean(detail)[:MAX_LINE_LENGTH]
            if len(lines) > MAX_LINES:
                del lines[next(iter(lines))]

    def record_published_event(self, event_id: str) -> None:
        if len(self.published) < MAX_PUBLISHED:
            self.published.add(event_id)

    def status(self) -> ScriptActivityStatus:
        with self._lock:
            points = None
            if CONSUMERS.get("loyalty") in self._outcomes and self._points_before is not None:
                total = self._read_total_loyalty_points()
                if total is not None and total >= self._points_before:  # or the file is a new one
                    points = total - self._points_before
            lines = {queue: dict(lines) for queue, lines in self._lines.items()}
            working = [
                queue
                for queue, outcomes in self._outcomes.items()
                if "done" in outcomes and "skipped" not in outcomes
            ]
            return {"lines": lines, "points": points, "working": working}

    def read_unconfirmed_events(self) -> UnconfirmedEvents:
        """Return the events that level 3 keeps in its outbox, or none if it cannot be read."""
        try:
            with closing(open_existing(self._outbox)) as db:
                [count] = db.execute("SELECT count(*) FROM unconfirmed").fetchone()
                oldest = db.execute(
                    "SELECT event_id, body FROM unconfirmed ORDER BY rowid LIMIT ?", [MAX_NAMES]
                ).fetchall()
        except READ_ERRORS:
            return {"count": 0, "names": []}
        names = [clean_for_display(stored(*row).label, MAX_NAME) for row in oldest]
        return {"count": count, "names": names}

    def _read_total_loyalty_points(self) -> int | None:
        """Return the points in loyalty's database, or None if they cannot be read."""
        if not self._accounts.exists():
            return 0
        try:
            with closing(open_existing(self._accounts)) as db:
                return int(db.execute("SELECT total(points) FROM accounts").fetchone()[0])
        except READ_ERRORS:
            return None
