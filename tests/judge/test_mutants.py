"""Each small change of the reference solution fails a stage, gets a warning, or is harmless.

A few mutants are judged by default. To judge all of them:
KIT_MUTANTS=all python -m pytest --faults tests/judge/test_mutants.py
"""

import ast
import os
from concurrent.futures import ThreadPoolExecutor
from textwrap import dedent, indent

import pytest

from tests.support.grading import judge_of, outcome
from tests.support.student_programs import skeleton_with
from tools.judge.stages import catalog

SOLUTION = dedent(catalog.code_for_stage(8))
INDEPENDENT = "the statement and the one before it do not depend on each other"
HARMLESS = {
    "swap channel.queue_declare('mi_espera', durable=True, arguments={'x-m": INDEPENDENT,
    "swap channel.basic_qos(prefetch_count=1)": INDEPENDENT,
    "swap copied = []": INDEPENDENT,
    "swap def move_to(queue, method, properties, body):": INDEPENDENT,
    "swap def on_confirm(frame):": INDEPENDENT,
    "swap channel.queue_declare('mis_fallidos', durable=True)": INDEPENDENT,
    "swap def on_event(channel, method, properties, body):": INDEPENDENT,
    "swap properties.delivery_mode = 2": INDEPENDENT,
    "swap queue = 'mi_espera' if attempt < 3 else 'mis_fallidos'": INDEPENDENT,
    "drop properties.delivery_mode = 2": "a copy inherits the mode of its persistent original",
    "swap channel.basic_publish('', queue, body, properties)": "the copy inherits that mode too",
    "change 1 in attempt = headers.get('intento', 1)": "it makes four attempts instead of three",
    "drop channel.basic_nack(copied.pop())": "if the broker refuses a copy, the original stays"
    " unacked until the next connection, and is not lost",
}
SAMPLE = [
    "swap channel.basic_ack(method.delivery_tag)",
    "change 2 in properties.delivery_mode = 2",
    "change 'mi_cola' in channel.queue_declare('mi_espera', durable=True, arguments={'x-m",
]


def title(statement):
    return ast.unparse(statement).splitlines()[0][:64]


def other_value(value):
    if isinstance(value, bool):
        return not value
    return value + "x" if isinstance(value, str) else 0 if value == 1 else 1


def mutate(tree):
    """Change the tree in one place, yield the name of that change, and undo it."""
    for node in list(ast.walk(tree)):
        for block in getattr(node, "body", []), getattr(node, "orelse", []):
            for index, statement in enumerate(block.copy() if isinstance(block, list) else []):
                block[index] = ast.Pass()
                yield f"drop {title(statement)}"
                block[index] = statement
                if index:
                    block[index - 1 : index + 1] = statement, (previous := block[index - 1])
                    yield f"swap {title(statement)}"
                    block[index - 1 : index + 1] = previous, statement
                yield from change_constants(statement)


def change_constants(statement):
    if isinstance(statement, (ast.FunctionDef, ast.Try)):
        return
    name = title(statement)
    for node in ast.walk(statement.test if isinstance(statement, ast.If) else statement):
        if isinstance(node, ast.Constant):
            value, node.value = node.value, other_value(node.value)
            yield f"change {value!r} in {name}"
            node.value = value


def mutants():
    tree = ast.parse(SOLUTION)
    found = [(name, ast.unparse(tree)) for name in mutate(tree)]
    assert len(dict(found)) == len(found)
    return dict(found)


def test_the_lists_name_only_mutants_that_exist():
    assert {*HARMLESS, *SAMPLE} <= mutants().keys()


@pytest.mark.heavy(reason="it takes many programs through the stages at once")
@pytest.mark.faults
@pytest.mark.any_broker
def test_a_mutant_fails_or_gets_a_warning_unless_it_is_harmless(kit, tmp_path):
    bodies = mutants()
    names = list(bodies) if os.environ.get("KIT_MUTANTS") else SAMPLE

    def is_noticed(name):
        (folder := tmp_path / str(names.index(name))).mkdir()
        judge = judge_of(kit.url, folder / "mío.py", skeleton_with(indent(bodies[name], "    ")))
        return outcome(judge, range(8, 0, -1)) != (None, [])  # the last stage notices the most

    with ThreadPoolExecutor(6) as pool:
        noticed = dict(zip(names, pool.map(is_noticed, names)))
    assert [name for name in names if noticed[name] == (name in HARMLESS)] == []
