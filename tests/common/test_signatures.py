"""Debuggers and generators of documentation can read the signatures that common/ offers."""

import inspect
import typing

import pytest

import common


def definitions_in(value):
    """Yield a function, or a class or module with what it defines or inherits from common/."""
    if isinstance(value, property):
        value = value.fget
    if inspect.isroutine(value) or inspect.isclass(value):
        if not (getattr(value, "__module__", None) or "").startswith("common."):
            return
        yield value
    if inspect.isclass(value) or inspect.ismodule(value):
        for name, member in inspect.getmembers(value):
            if (name == "__init__" or not name.startswith("_")) and not inspect.ismodule(member):
                yield from definitions_in(member)


@pytest.mark.parametrize("name", common.__all__)
def test_the_annotations_of_each_public_name_can_be_evaluated(name):
    offered = getattr(common, name)
    definitions = list(definitions_in(offered))
    assert definitions or isinstance(offered, str)
    for definition in definitions:
        typing.get_type_hints(definition)
        # An error without a constructor has that of a built-in, which has no signature.
        if not inspect.isclass(definition) or inspect.isfunction(definition.__init__):
            inspect.signature(definition)
