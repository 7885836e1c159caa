"""A ledger notes which events are done. sqlite.py is the one that comes with the helpers."""
