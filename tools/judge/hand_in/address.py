"""Detect a hard-coded broker address. Without a guard, such a program never finds the judge."""

import ast
import re
from pathlib import Path

from tools.judge.hand_in.modules import parse_module, parse_with_local_imports

URL_VARIABLE = "RABBITMQ_URL"
URL_ADVICE = (
    f"su URL está en la variable de entorno {URL_VARIABLE} (con pika, los parámetros de la conexión"
    f' son pika.URLParameters(os.environ["{URL_VARIABLE}"]), después de import os)'
)
NODE_URL_ADVICE = (
    f"su URL está en la variable de entorno {URL_VARIABLE} (con amqplib, pásale a connect()"
    f" process.env.{URL_VARIABLE})"
)
JAVA_URL_ADVICE = (
    f'si lleva escrita la dirección del broker, pásale a setUri() System.getenv("{URL_VARIABLE}")'
)


def explain_hard_coded_address(file: Path) -> str:
    """Return why a Python program with a hard-coded address cannot be run without a guard.

    Return an empty string if it may read RABBITMQ_URL, or if only running it can tell.
    """
    modules = parse_with_local_imports(file) or [*filter(None, [parse_module(file)])]
    if any(URL_VARIABLE in module.text for module in modules):
        return ""
    for module in modules:
        if module.file != file and URL_VARIABLE.lower() in module.text:
            continue  # A library for settings may fill such a field from the variable.
        expressions = (node for node in ast.walk(module.tree) if isinstance(node, ast.expr))
        if lines := [node.lineno for node in expressions if _is_hard_coded_address(node)]:
            where = "" if module.file == file else f" de {module.file.relative_to(file.parent)}"
            return (
                f"la línea {min(lines)}{where} lleva escrita la dirección de un broker, y el juez"
                f" usa el suyo: {URL_ADVICE}"
            )
    return ""


def _is_hard_coded_address(node: ast.expr) -> bool:
    if isinstance(node, ast.Call):
        name = getattr(node.func, "attr", getattr(node.func, "id", ""))
        return name == "ConnectionParameters"  # pika's class; its default host is localhost
    return (
        isinstance(node, ast.Constant)
        and isinstance(node.value, str)
        and bool(re.match("amqps?://", node.value))
    )
