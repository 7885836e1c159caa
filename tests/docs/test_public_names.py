"""What a reader copies imports only the names that common/ offers."""

import re

import pytest

import common
from tests.support.pages import read
from tests.support.paths import ROOT

PACKAGE = "(?:common|facturas)"  # facturas: its name in the folder that the pages take
MODULES = "|".join(file.stem for file in (ROOT / "common").glob("[a-z]*"))
FILES = [
    file
    for pattern in ("README*.md", "docs/**/*", "tools/templates/**/*")
    for file in sorted(ROOT.glob(pattern))
    if file.suffix in (".md", ".py", ".txt")
]


def internal_names(text: str) -> set[str]:
    """Return what the text imports beyond __all__, and the modules that it sends a reader to."""
    lists = re.findall(rf"from {PACKAGE} import (\([^)]*\)|[\w, *]+)", text)
    names = {name for one in lists for name in re.findall(r"[\w*]+", re.sub(r" as \w+", "", one))}
    modules = re.findall(rf"(?:from |import ){PACKAGE}\.\w+|`{PACKAGE}\.(?:{MODULES})\b", text)
    return names - set(common.__all__) | set(modules)


def test_pages_and_templates_import_only_the_names_of_all():
    found = {file.relative_to(ROOT).as_posix(): internal_names(read(file)) for file in FILES}
    assert {"docs/en/services/outbox.md", "tools/templates/service/config.py"} <= set(found)
    assert {file: names for file, names in found.items() if names} == {}


@pytest.mark.parametrize(
    "text",
    [
        "from common.retry import PermanentError",
        "from facturas import (\n    Settings,\n    from_json,\n)",
        "import facturas.errors",
        "raise `PermanentError` (from `common.retry`)",
    ],
)
def test_an_internal_name_is_noticed(text):
    assert internal_names(text)
