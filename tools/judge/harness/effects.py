"""Read what a program has done: the points in its database, or the lines of its effects file."""

import os
import re
import shutil
import sqlite3
import time
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Protocol

from ecomarket.state.sqlite_uri import sqlite_uri
from tools.judge.harness.history import ScenarioEvent

MAX_FILE_MB = 10
MAX_DATABASE_MB = 100
MAX_LINES_COUNTED = 10  # for one event
COMMIT_POLL_S = 0.0003
NEXT_COMMIT_TIMEOUT_S = 1  # after this pause, the program is taken to have no more commits to make
UUID = re.compile(rb"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
NO_EVENT = "?"  # stands for the id of an event in a line that has none


class SizeLimitExceeded(Exception):
    """The program wrote more than the judge reads. The argument is a sentence for the user."""


class EffectsReader(Protocol):
    environment: dict[str, str]  # tells the program where to write
    totals: dict[str, int]  # as last read

    def read_new_effects(self, events: Collection[ScenarioEvent]) -> Iterator[tuple[str, str]]:
        """Yield the event's id and a description for each effect that has not been read yet."""

    def check_size(self) -> None:
        """Raise SizeLimitExceeded if the program has written too much."""

    def read_final_totals(self) -> dict[str, int]:
        """Return the totals that the program has left."""


class PointsDatabaseReader:
    """Reads the effects of a challenge, which are points in the table `accounts`.

    The totals are points by user.
    """

    def __init__(self, work: Path) -> None:
        self.totals: dict[str, int] = {}
        self._folder = work / "state"
        self._copy = work / "copy"
        self._folder.mkdir()
        self._path = self._folder / "loyalty.db"
        self.environment = {"STATE_DIR": str(self._folder)}

    def read_new_effects(self, events: Collection[ScenarioEvent]) -> Iterator[tuple[str, str]]:
        for user, points in (_read_points_by_user(self._path, "ro") or {}).items():
            if points == self.totals.get(user):
                continue
            self.totals[user] = points
            user_events = {event.id for event in events if event.user == user}
            text = f"efecto: la cuenta tiene {points} puntos"
            if len(user_events) > 1:
                text += f" (de {len(user_events)} eventos de su usuario)"
            yield from ((event, text) for event in user_events)

    def check_size(self) -> None:
        if _file_megabytes(self._path) + self._journal_megabytes() > MAX_DATABASE_MB:
            raise SizeLimitExceeded(
                f"loyalty.db pasa de {MAX_DATABASE_MB} MB, que es lo que lee el juez: busca un"
                " bucle que escribe sin parar"
            )

    def read_final_totals(self) -> dict[str, int]:
        """Return the final points of each user.

        They are read from a copy of the database, in which SQLite can roll back an
        interrupted transaction.
        """
        self._copy.mkdir(exist_ok=True)
        for file in self._database_files():
            with suppress(OSError):
                shutil.copy(file, self._copy)
        accounts = _read_points_by_user(self._copy / self._path.name, "rw")
        return self.totals if accounts is None else accounts

    @contextmanager
    def holding_commits(self, after: int, seconds: float) -> Iterator[None]:
        """Wait for `after` more commits, whatever they write, and hold the next one back.

        A commit has to wait for the judge's read lock, except in WAL mode.
        """
        uri = sqlite_uri(self._path, "mode=ro")
        with ExitStack() as stack:
            with suppress(sqlite3.Error):  # The program may have no database.
                db = sqlite3.connect(uri, uri=True, timeout=0, autocommit=False)
                _lock_after_commits(stack.enter_context(closing(db)), after, seconds)
            yield

    def _journal_megabytes(self) -> float:
        """Return the total size of the database's journals.

        Take the sizes from the folder's listing. On Windows, stat() opens the file, and SQLite
        fails if it deletes or creates its journal at that moment."""
        size = 0
        with suppress(OSError), os.scandir(self._folder) as entries:
            for entry in entries:
                if entry.name.startswith(f"{self._path.name}-"):
                    with suppress(OSError):  # it has just been deleted
                        size += entry.stat().st_size
        return size / 1_000_000

    def _database_files(self) -> list[Path]:
        """Return the database and its journals."""
        return [Path(f"{self._path}{suffix}") for suffix in ("", "-wal", "-shm", "-journal")]


class EffectsFileReader:
    """Reads the effects of a stage, which are lines with an event's id in EFFECTS_FILE.

    The totals are lines by event.
    """

    def __init__(self, work: Path) -> None:
        self.totals: dict[str, int] = {}
        self._path = work / "efectos.txt"
        self._content = b""
        self._path.touch()
        self.environment = {"EFFECTS_FILE": str(self._path), "STATE_DIR": str(work)}

    def read_new_effects(self, events: Collection[ScenarioEvent]) -> Iterator[tuple[str, str]]:
        before, self._content = self._content, self._read_bytes()
        if self._content == before:
            return
        lines = _count_lines_by_event(self._content)
        for event in dict.fromkeys([*(published.id for published in events), NO_EVENT]):
            while self.totals.get(event, 0) < min(lines[event], MAX_LINES_COUNTED):
                self.totals[event] = self.totals.get(event, 0) + 1
                yield event, "efecto: una línea con su id"

    def check_size(self) -> None:
        if _file_megabytes(self._path) > MAX_FILE_MB:
            raise SizeLimitExceeded(
                f"EFFECTS_FILE pasa de {MAX_FILE_MB} MB, que es lo que lee el juez: escribe una"
                " sola línea por evento"
            )

    def read_final_totals(self) -> dict[str, int]:
        return _count_lines_by_event(self._read_bytes())

    def _read_bytes(self) -> bytes:
        with suppress(OSError), self._path.open("rb") as file:
            return file.read(MAX_FILE_MB * 1_000_000)
        return b""


def _lock_after_commits(db: sqlite3.Connection, count: int, seconds: float) -> None:
    """Release a read lock and take it again, until `count` commits have passed or they cease.

    Commits that follow each other too closely are seen as one.
    """
    versions: set[int] = set()  # the one at the start, and one more for each commit
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        db.rollback()
        try:
            [version] = db.execute("PRAGMA data_version").fetchone()
        except sqlite3.OperationalError as error:
            if error.sqlite_errorcode == sqlite3.SQLITE_BUSY:
                continue  # A commit is under way, and the next may follow within microseconds.
        else:
            if versions and version not in versions:
                deadline = time.monotonic() + NEXT_COMMIT_TIMEOUT_S
            versions.add(version)
        if len(versions) > count:
            return
        time.sleep(COMMIT_POLL_S)


def _count_lines_by_event(content: bytes) -> Counter[str]:
    """Count the lines in which each id occurs. An unfinished line may not have its id yet."""
    lines: Counter[str] = Counter()
    for line in content.splitlines(keepends=True):
        if ids := {match.decode() for match in UUID.findall(line)}:
            lines.update(ids)
        elif line.endswith(b"\n") and line.strip():
            lines[NO_EVENT] += 1
    return lines


def _read_points_by_user(path: Path, mode: str) -> dict[str, int] | None:
    """Return the points of each user, or None if the database cannot be read now."""
    if not path.is_file():
        return {}
    try:
        with closing(
            sqlite3.connect(sqlite_uri(path, f"mode={mode}"), uri=True, timeout=0.2)
        ) as db:
            rows = db.execute("SELECT user_id, points FROM accounts").fetchall()
    except sqlite3.Error:
        return None
    return {str(user): points for user, points in rows if isinstance(points, int)}


def _file_megabytes(path: Path) -> float:
    with suppress(OSError):
        return path.stat().st_size / 1_000_000
    return 0
