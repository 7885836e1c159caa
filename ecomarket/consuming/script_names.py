"""Read from a script's file whether it still runs a consumer of a certain name.

Only the source can tell, because a script may have been edited since it last ran. In doubt, it
still has the name: a needless refusal costs one edit, and a shared ledger costs events.
"""

import ast
import sys
import warnings
from pathlib import Path

# A script that imports only these cannot reach a Consumer in another file.
_WITHOUT_CONSUMER = {"pika", "dotenv", "common", "terminal"} | (
    sys.stdlib_module_names - {"runpy", "importlib"}
)


def may_have_name(file: Path, name: str) -> bool:
    """Return False if the file is gone, gives its Consumer another name, or can run none."""
    try:
        with warnings.catch_warnings(action="ignore"):  # They are not about the running script.
            script = ast.parse(file.read_bytes())
    except OSError, SyntaxError, ValueError:
        return file.exists()
    calls = [node for node in ast.walk(script) if isinstance(node, ast.Call)]
    names = {_name_in(call, script) for call in calls if ast.unparse(call.func) == "Consumer"}
    if names:
        return name in names or None in names
    return not _imported_packages(script) <= _WITHOUT_CONSUMER


def _name_in(call: ast.Call, script: ast.Module) -> object:
    """Return the name that a call gives its Consumer, or None if the script computes it."""
    arguments = [*call.args, *(given.value for given in call.keywords if given.arg == "name")]
    value = arguments[0] if arguments else None
    if isinstance(value, ast.Name):
        value = _only_value_of(value.id, script)
    return value.value if isinstance(value, ast.Constant) else None


def _only_value_of(variable: str, script: ast.Module) -> ast.expr | None:
    """Return what the top of the script assigns to a variable, if nothing else assigns to it."""
    targets = [
        node
        for node in ast.walk(script)
        if isinstance(node, ast.Name) and node.id == variable and isinstance(node.ctx, ast.Store)
    ]
    for statement in script.body:
        if isinstance(statement, ast.Assign) and statement.targets == targets:
            return statement.value
    return None


def _imported_packages(script: ast.Module) -> set[str]:
    modules: list[str] = []
    for node in ast.walk(script):
        if isinstance(node, ast.Import):
            modules += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            modules.append(node.module or "")
    return {module.partition(".")[0] for module in modules}
