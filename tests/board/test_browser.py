"""Without a browser, the tests of the board's page are skipped; in CI they fail."""

import pytest

from tests.support import browser


@pytest.mark.parametrize(
    "lacks, words",
    [("find_browser", "no Chromium on PATH"), ("has_driver", "no playwright in this Python")],
)
@pytest.mark.parametrize("required, outcome", [("", pytest.skip), ("1", pytest.fail)])
def test_a_missing_browser_skips_or_fails(monkeypatch, lacks, words, required, outcome):
    monkeypatch.setattr(browser, "find_browser", lambda: "chromium")
    monkeypatch.setattr(browser, "has_driver", lambda: True)
    monkeypatch.setattr(browser, lacks, lambda: None)
    monkeypatch.setenv("KIT_REQUIRE_BROWSER", required)
    with pytest.raises(outcome.Exception, match=words), browser.chromium():
        pass
