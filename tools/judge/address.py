"""Detect a hard-coded broker address. Such a program never connects to the judge's broker."""

import ast
import re
import threading
import warnings
from pathlib import Path

from terminal.text_files import read_text

VARIABLE = "RABBITMQ_URL"
ADVICE = f'su URL está en la variable de entorno {VARIABLE} (en Python, os.environ["{VARIABLE}"])'
_parse_lock = threading.Lock()  # in Python 3.11, ast.parse() fails if two threads run it at once


def why_hard_coded(file: Path) -> str:
    """Return why a Python program with a hard-coded address cannot be graded.

    Return an empty string if it may read RABBITMQ_URL, or if only running it can tell.
    """
    try:
        text = read_text(file)
        # Newer Pythons warn about invalid escape sequences.
        with _parse_lock, warnings.catch_warnings():
            warnings.simplefilter("ignore")
            tree = ast.parse(text)
    except (OSError, ValueError, SyntaxError, RecursionError, MemoryError):
        return ""
    lines = [
        node.lineno for node in ast.walk(tree) if isinstance(node, ast.expr) and _is_address(node)
    ]
    if VARIABLE in text or not lines:
        return ""
    return (
        f"la línea {min(lines)} lleva escrita la dirección de un broker, y el juez usa el suyo:"
        f" {ADVICE}"
    )


def _is_address(node: ast.expr) -> bool:
    if isinstance(node, ast.Call):
        name = getattr(node.func, "attr", getattr(node.func, "id", ""))
        return name == "ConnectionParameters"  # pika's class; its default host is localhost
    return (
        isinstance(node, ast.Constant)
        and isinstance(node.value, str)
        and bool(re.match("amqps?://", node.value))
    )
