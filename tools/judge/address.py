"""Detect a hard-coded broker address. Such a program never connects to the judge's broker."""

import ast
import re
from pathlib import Path

from terminal import console
from tools.judge._modules import parse_module, parse_with_local_imports

URL_VARIABLE = "RABBITMQ_URL"
URL_ADVICE = (
    f"su URL está en la variable de entorno {URL_VARIABLE} (con pika, los parámetros de la conexión"
    f' son pika.URLParameters(os.environ["{URL_VARIABLE}"]), después de import os)'
)


def explain_hard_coded_address(file: Path) -> str:
    """Return why a Python program with a hard-coded address cannot be graded.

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


def explain_refused_connection(file: Path, tried: str, is_nodejs: bool) -> str:
    """Say which address the program tried, and the line to change if its source shows one."""
    line = _find_nodejs_line(file) if is_nodejs else _find_python_line(file)
    where = f" (cambia la línea {line})" if line else ""
    advice = f"su URL está en process.env.{URL_VARIABLE}" if is_nodejs else URL_ADVICE
    return (
        f"el programa intentó conectarse a {console.clean(tried)}{where}, y el juez lo impidió"
        f" porque usa su propio broker: {advice}"
    )


def _find_nodejs_line(file: Path) -> str:
    lines = enumerate(file.read_text("utf-8", "replace").splitlines(), start=1)
    return next((str(n) for n, line in lines if re.search("[\"'`]amqps?://", line)), "")


def _find_python_line(file: Path) -> str:
    for module in parse_with_local_imports(file) or [*filter(None, [parse_module(file)])]:
        nodes = [node for node in ast.walk(module.tree) if isinstance(node, ast.expr)]
        defaults = {  # The program does not use these, because the judge sets the variable.
            part
            for node in nodes
            if isinstance(node, (ast.Call, ast.BoolOp)) and _reads_variable(node)
            for part in ast.walk(node)
        }
        if lines := [n.lineno for n in nodes if _is_hard_coded_address(n) and n not in defaults]:
            name = "" if module.file == file else f" de {module.file.relative_to(file.parent)}"
            return f"{min(lines)}{name}"
    return ""


def _reads_variable(node: ast.Call | ast.BoolOp) -> bool:
    if isinstance(node, ast.BoolOp):
        return isinstance(node.values[0], ast.Call) and _reads_variable(node.values[0])
    return bool(node.args) and getattr(node.args[0], "value", None) == URL_VARIABLE


def _is_hard_coded_address(node: ast.expr) -> bool:
    if isinstance(node, ast.Call):
        name = getattr(node.func, "attr", getattr(node.func, "id", ""))
        return name == "ConnectionParameters"  # pika's class; its default host is localhost
    return (
        isinstance(node, ast.Constant)
        and isinstance(node.value, str)
        and bool(re.match("amqps?://", node.value))
    )
