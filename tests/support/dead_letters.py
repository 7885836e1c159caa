"""Put dead letters into a queue, and read what the script prints about them."""

import json

from ecomarket import events
from tests.support.kit import failed_headers

SCRIPT = "dead_letter_consumer.py"
DLQ = "dead_letter_queue"
NO_NETWORK = OSError("sin red")


def dead_letter(
    kit, consumer: str = "email", error: Exception = NO_NETWORK, headers=None, body=None
) -> str:
    """Publish a dead letter as a consumer of the kit does. Return its event id."""
    event = events.user_created("Zoë Ñandú", "zoe@eco.com")
    first = failed_headers(headers, error, 0.3, consumer)
    last = failed_headers(first, error, None, consumer)
    kit.publish(
        body or events.encode(event), queue=DLQ, properties=events.properties(event, 2, last)
    )
    return event.id


def objects(result) -> list[dict]:
    lines = result.out if hasattr(result, "out") else result.stdout.splitlines()
    return [json.loads(line) for line in lines]
