"""The reference of common/ is what its docstrings say, and they leave nothing out."""

import re

import common
from tests.support import api_page
from tests.support.pages import read


def test_the_page_is_up_to_date(request):
    if request.config.getoption("--record"):
        api_page.PAGE.write_text(api_page.page(), encoding="utf-8")
    advice = "run: python3 kit.py test -- tests/docs/test_api_page.py --record"
    assert read(api_page.PAGE) == api_page.page(), advice


def test_the_page_has_every_name_that_the_package_offers():
    assert sorted(api_page.offered_names()) == sorted(common.__all__)


def test_every_name_has_a_docstring():
    assert [entry.name for entry in api_page.entries() if not entry.docstring.strip()] == []


def test_every_docstring_names_each_argument():
    assert [
        (entry.name, name)
        for entry in api_page.entries()
        for name in entry.parameters
        if not re.search(rf"\b{name}\b", entry.docstring, re.IGNORECASE)
    ] == []


def test_every_docstring_says_what_is_returned():
    assert [
        entry.name
        for entry in api_page.entries()
        if entry.has_result and not re.search(r"\b(return|yield)s?\b", entry.docstring, re.I)
    ] == []
