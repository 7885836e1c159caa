"""Show each repetition within a test, at the end of the run and in the JUnit report.

tests/conftest.py registers this module as a plugin.
"""

import pytest

PROPERTY = "repeated"
_reasons: list[str] = []  # of the test that is running


def note(reason: str) -> None:
    """Record that the test that is running tries something again."""
    _reasons.append(reason)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    if call.when == "setup" and getattr(item, "execution_count", 1) > 1:  # pytest-rerunfailures
        note("the test has failed, and is marked as flaky")
    item.user_properties += [(PROPERTY, reason) for reason in _reasons]
    _reasons.clear()
    return (yield)


def pytest_terminal_summary(terminalreporter):
    reasons_by_test = {}
    for reports in terminalreporter.stats.values():
        for report in reports:
            properties = getattr(report, "user_properties", ())
            reasons = [reason for name, reason in properties if name == PROPERTY]
            # A later report of a test also has the properties of its earlier ones.
            if reasons and len(reasons) > len(reasons_by_test.get(report.nodeid, ())):
                reasons_by_test[report.nodeid] = reasons
    for test, reasons in sorted(reasons_by_test.items()):
        for reason in reasons:
            terminalreporter.write_line(f"REPEATED {test} - {reason}")
