"""ecomarket/maildir.py, where it was up to b942c0e."""

from ecomarket.maildir import *  # noqa: F403
