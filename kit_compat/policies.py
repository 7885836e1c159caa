"""What terminal/views/policies.py had up to 4.0, before it asked the broker for a policy."""

import re

from common.exchange import Queue
from queue_admin.policies import Setting


def settings_for(queue: Queue, policies: list[dict]) -> list[Setting]:
    """Return the settings of the matching policy with the highest priority.

    They are worked out here because the management API shows them on a queue seconds late."""
    kinds = ("all", "queues", f"{queue.arguments['x-queue-type']}_queues")
    matching = [
        policy
        for policy in policies
        if policy["apply-to"] in kinds and re.search(policy["pattern"], queue.name)
    ]
    highest = max((policy["priority"] for policy in matching), default=0)
    # Between equal priorities the broker's choice is not defined, so all of them count.
    return [
        Setting(policy["name"], key, value)
        for policy in matching
        if policy["priority"] == highest
        for key, value in policy["definition"].items()
    ]
