"""What draws and checks the broker's queues in a terminal."""

import sys

import common

# As in common/, each module answers to the names that it had in released versions.
sys.modules[__name__].__class__ = type(common)
