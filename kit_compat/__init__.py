"""Keeps the programs of earlier versions working. To read or change the kit, ignore this package.

names.py lists the earlier names, finder.py serves them, and retired.py explains those that are
gone. The other modules hold earlier code, and are loaded only for a program that asks for it.

    version  commit
    1.0      cb83851   The first two releases had no number of their own.
    2.0      ba267de
    3.0-1    8c6b579   Three releases called themselves 3.0.
    3.0-2    710ba27
    3.0-3    80d967d
    4.0      b942c0e
    5.0      732e5c7
    6.0      c71c4c8
    7.0      8dec19e
    8.0      4b31e9c
    9.0      7331dc3
    10.0     729ae5a7
    11.0     80fd082e
    11.1     210a907e
    11.2     fd771b8c
"""

import sys


def is_early_program() -> bool:
    """Whether it was written for 1.0 or 2.0. Later ones import common.terminal."""
    return "common.terminal" not in sys.modules
