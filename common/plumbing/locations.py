"""Find the line of the program's own code at which an error was raised."""

import os
import sys
import traceback
from pathlib import Path

_PACKAGE_FOLDER = Path(__file__).parents[1]
_STANDARD_LIBRARY = Path(os.__file__).parent
_SITE_PACKAGES_NAMES = {"site-packages", "dist-packages"}


def deepest_user_frame(
    error: BaseException, *skipped: Path, kept: Path | None = None
) -> traceback.FrameSummary | None:
    """Return the deepest frame outside this package, the libraries and the `skipped` folders.

    The file `kept` is never skipped. If the program itself is an installed package, return the
    frame that these helpers called."""
    installed = None
    own = None
    for frame, line in traceback.walk_tb(error.__traceback__):
        file = Path(frame.f_code.co_filename)
        is_skipped = file != kept and any(map(file.is_relative_to, (_PACKAGE_FOLDER, *skipped)))
        if file.name.startswith("<") or is_skipped:
            continue
        summary = traceback.FrameSummary(str(file), line, frame.f_code.co_name, lookup_line=False)
        if _SITE_PACKAGES_NAMES.intersection(file.parts):
            installed = installed or summary
        elif not file.is_relative_to(_STANDARD_LIBRARY):
            own = summary
    return own or installed


def is_application_error(error: BaseException) -> bool:
    """Return whether the application or one of its libraries raised the error.

    Errors of pika and of this package do not count. An error of the standard library is
    attributed to its caller.
    """
    for frame, _ in reversed(list(traceback.walk_tb(error.__traceback__))):
        package = str(frame.f_globals.get("__name__")).partition(".")[0]
        if package == "pika" or Path(frame.f_code.co_filename).is_relative_to(_PACKAGE_FOLDER):
            return False
        if package not in sys.stdlib_module_names:
            return True
    return False


def format_frame_location(frame: traceback.FrameSummary | None) -> str:
    """Return a text such as "billing.py:12 (bill)", or "" without a frame.

    Others read it in a dead letter, so it has no folder, no source code and no variable."""
    return f"{Path(frame.filename).name}:{frame.lineno} ({frame.name})" if frame else ""
