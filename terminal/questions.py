"""Ask the person at the terminal for a yes or a no."""

import sys

from terminal import console, windows

YES = "s", "si", "sí", "y", "yes"


def at_terminal() -> bool:
    """Return whether a person can answer a question."""
    return bool(sys.stdin) and windows.is_terminal(sys.stdin)


def confirm(question: str) -> bool:
    """Ask a yes-or-no question. Without a terminal, the answer is no."""
    if not at_terminal():
        return False
    console.print_question(f"{question} [s/N]")
    try:
        return sys.stdin.readline().strip().lower() in YES
    except OSError, ValueError:  # The terminal was closed, or it sent bytes that are not text.
        return False
