"""A program with its broker's address written in it never meets the judge's."""

import ast
import re
import warnings
from pathlib import Path

from terminal.text_files import read_text

VARIABLE = "RABBITMQ_URL"
ADVICE = f'su URL está en la variable de entorno {VARIABLE} (en Python, os.environ["{VARIABLE}"])'


def written_in(file: Path) -> str:
    """Why such a Python program cannot be graded; "" if it may ask for its address, or if only a
    run can tell."""
    try:
        text = read_text(file)
        with warnings.catch_warnings():  # those of a newer Python about its strings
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
        return name == "ConnectionParameters"  # of pika, with a host or without: localhost
    return (
        isinstance(node, ast.Constant)
        and isinstance(node.value, str)
        and bool(re.match("amqps?://", node.value))
    )
