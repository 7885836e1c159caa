"""What the scripts print. Nothing that an event carries reaches the terminal unfiltered.

_output.py    writes to stdout and stderr
_backlog.py   does so from another thread
_text.py      makes the text: without control characters, and in tables and bars
_outcomes.py  the lines of a consumer
stopping.py   how Ctrl-C and SIGTERM end a script
"""

from terminal.console._outcomes import OUTCOMES, print_deliveries, print_report, print_totals
from terminal.console._output import (
    CUT_SHORT,
    OutputError,
    PipeClosed,
    drop_output,
    end_at_closed_pipe,
    has_closed_pipe,
    in_background,
    is_json_mode,
    out,
    paint,
    print_error,
    print_json,
    print_line,
    print_notice,
    print_question,
    set_up,
    takes_escape_codes,
    width,
)
from terminal.console._text import (
    SHORT_ID,
    bar,
    bars,
    clean,
    clock,
    format_number,
    reason,
    short,
    table,
)

__all__ = [
    "CUT_SHORT",
    "OUTCOMES",
    "SHORT_ID",
    "OutputError",
    "PipeClosed",
    "bar",
    "bars",
    "clean",
    "clock",
    "drop_output",
    "end_at_closed_pipe",
    "format_number",
    "has_closed_pipe",
    "in_background",
    "is_json_mode",
    "out",
    "paint",
    "print_deliveries",
    "print_error",
    "print_json",
    "print_line",
    "print_notice",
    "print_question",
    "print_report",
    "print_totals",
    "reason",
    "set_up",
    "short",
    "table",
    "takes_escape_codes",
    "width",
]
