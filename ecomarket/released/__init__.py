"""The code that only programs written against an earlier version of the kit need.

common/_earlier_names.py leads their imports here. A program that uses only today's names never
imports this package.
"""

import sys


def is_early_program() -> bool:
    """Whether it was written for cb83851 or ba267de. Later ones import common.terminal."""
    return "common.terminal" not in sys.modules
