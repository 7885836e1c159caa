import logging

import pytest


class Records(logging.Handler):
    def __init__(self):
        super().__init__()
        self.codes, self.text = [], ""

    def emit(self, record):
        self.text += f"{record.getMessage()}\n"
        self.codes.append(record.code)


@pytest.fixture
def records(monkeypatch):
    """Return what common/ logs during the test."""
    logger, handler = logging.getLogger("common"), Records()
    monkeypatch.setattr(logger, "handlers", [handler])
    return handler
