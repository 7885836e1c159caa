"""Constants that earlier versions had, or had under another name."""

from ecomarket.database import NO_DATA_LOST
from queue_admin.policies import RISKY_KEYS

COMFORT = NO_DATA_LOST
GIVE_UP_S = 10
LOSE_MESSAGES = RISKY_KEYS
