"""The table of a class's folder.

jobs.py finds the programs, batch.py runs each, rows.py chooses the rows, and table.py writes them.
"""
