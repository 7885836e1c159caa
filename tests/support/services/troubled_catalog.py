"""The page's catalog.py, with trouble between a write and its commit."""

import runpy

import trouble
from catalog_models import Change
from sqlalchemy import event

event.listen(Change, "after_insert", lambda _mapper, _connection, row: trouble.cause(row.value))
runpy.run_path("catalog.py")
