"""Store how far each program has come in `kit.py build`."""

import json
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from terminal import config, console
from tools.judge.results import BuildResult, FailureEvidence, StageFailure
from tools.system.files import write_private_file
from tools.system.own_files import move_to_backup

# The record is missing or damaged.
DAMAGED_RECORD_ERRORS = (OSError, ValueError, LookupError, TypeError)


@dataclass(frozen=True)
class StageProgress:
    best: int  # the most stages that the program has ever passed
    hints: int  # how many hints have been requested for its current failure


def save_result(
    file: Path, program: str, result: BuildResult, new_hints: int, fingerprint: str
) -> StageProgress:
    """Store a result. Requests for hints add up for as long as the failure stays the same."""
    failure = [result.failure.stage, result.failure.why] if result.failure else [None, None]
    best = result.passed
    hints = new_hints
    stored = _load_records(file)
    with suppress(*DAMAGED_RECORD_ERRORS):
        best = max(best, stored[program]["best"])
        if stored[program]["failure"] == failure:
            hints += stored[program]["hints"]
    stored[program] = {
        "best": best,
        "failure": failure,
        "hints": hints,
        "fingerprint": fingerprint,
        "result": asdict(result),
    }
    try:
        write_private_file(file, json.dumps(stored))
    except config.KitError as error:  # the result is still valid
        console.print_error(str(error))
    return StageProgress(best, hints)


def _load_records(file: Path) -> dict[str, Any]:
    """Return the stored records. A file that has none is set aside: it may be somebody else's."""
    with suppress(OSError):
        with suppress(ValueError):
            if isinstance(stored := json.loads(file.read_bytes()), dict):
                return stored
        console.print_line(f"{file} no se entiende, y se llama ahora {move_to_backup(file).name}.")
    return {}


def load_cached_failure(file: Path, program: str, fingerprint: str) -> BuildResult | None:
    """Return the stored result if it is a failure, and the program has not changed since.

    A failure without evidence is not returned: its cause may be a package that is installed now.
    """
    with suppress(*DAMAGED_RECORD_ERRORS):
        record = json.loads(file.read_bytes())[program]
        result = record["result"]
        failure = record["result"]["failure"]
        if fingerprint and record["fingerprint"] == fingerprint and failure["evidence"]:
            failure["evidence"] = FailureEvidence(**failure["evidence"])
            return BuildResult(**result | {"failure": StageFailure(**failure)})
    return None
