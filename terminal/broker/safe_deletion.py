"""Delete queues and virtual hosts in an order that does not break the broker.

If a queue is deleted while its messages expire, RabbitMQ may stop all retries on that node until it
restarts (docs/facts.md, broker 38). Such a queue is therefore purged right before it is deleted.

A purge does not protect a queue that is still being fed, but a policy does. The policy lets a queue
lose messages, and a killed program would leave it behind. So only a virtual host gets it, whose
deletion takes the policy with it.

Standard library only, because `kit.py doctor` imports it before pika is installed. So the callers
bring the connection, and the reply codes are numbers.
"""

import time
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from typing import Any
from urllib.error import HTTPError
from urllib.parse import quote

from common.exchange import retry_delay_s

# A purge is refused without the read permission, and for a missing queue. A deletion is not.
PURGE_REFUSALS = (403, 404)
PURGE_PAUSE_S = 0.05
MAX_PURGES = 10  # A program may never stop publishing to the queue.
PURGE_AND_DELETE_PERMISSIONS = {"configure": ".*", "write": "", "read": ".*"}
POLICY_NAME = "kit-deleting-this-vhost"
# With this overflow, a queue leaves at-least-once, and the broker ends its dead-letter worker.
POLICY = {
    "pattern": ".*",
    "apply-to": "queues",
    "priority": 1_000_000,
    "definition": {"overflow": "drop-head"},
}


def delete_queues(connection: Any, queues: Iterable[str], expiring: Collection[str] = ()) -> None:
    """Delete these queues, one after the other. Raises pika's errors.

    `expiring` names those whose messages may expire, besides the kit's retry queues. No other queue
    is purged, because the broker closes the connection of a program that purges a stream."""
    channel = connection.channel()
    for queue in queues:
        if queue in expiring or retry_delay_s(queue) is not None:
            try:
                _purge_until_empty(channel, queue)
            except Exception as error:
                if getattr(error, "reply_code", None) not in PURGE_REFUSALS:
                    raise
                channel = connection.channel()
        channel.queue_delete(queue)
    channel.close()


def _purge_until_empty(channel: Any, queue: str) -> None:
    """Purge the queue until a purge finds nothing, because more messages may be on their way."""
    for _ in range(MAX_PURGES):
        if not channel.queue_purge(queue).method.message_count:
            return
        time.sleep(PURGE_PAUSE_S)


def delete_vhost(request: Callable[..., Any], user: str, name: str) -> None:
    """Delete a virtual host with the request() of a ManagementClient, whose errors it raises."""
    vhost = quote(name, safe="")
    listed = request("GET", f"queues/{vhost}?disable_stats=true&columns=name,arguments")
    at_risk = [
        queue["name"] for queue in listed if dead_letters_at_least_once(queue.get("arguments"))
    ]
    policy = f"policies/{vhost}/{POLICY_NAME}"
    try:
        if at_risk and not _put_policy(request, policy):
            _purge_and_delete(request, user, vhost, at_risk)
        request("DELETE", f"vhosts/{vhost}")
    except BaseException:  # The virtual host may live on.
        with suppress(Exception):
            request("DELETE", policy)
        raise


def _put_policy(request: Callable[..., Any], path: str) -> bool:
    """Return whether the broker has accepted POLICY."""
    try:
        request("PUT", path, POLICY)
    except HTTPError:
        return False
    return True


def _purge_and_delete(
    request: Callable[..., Any], user: str, vhost: str, queues: list[str]
) -> None:
    # Even an administrator needs a permission to purge.
    request("PUT", f"permissions/{vhost}/{quote(user, safe='')}", PURGE_AND_DELETE_PERMISSIONS)
    for queue in queues:
        path = f"queues/{vhost}/{quote(queue, safe='')}"
        with suppress(HTTPError):  # A queue that has stopped is deleted with the virtual host.
            request("DELETE", f"{path}/contents")
            request("DELETE", path)


def dead_letters_at_least_once(arguments: dict[str, Any] | None) -> bool:
    """Return whether the arguments select at-least-once dead-lettering.

    This is the kind that the deletion of a queue can break.
    """
    return (arguments or {}).get("x-dead-letter-strategy") == "at-least-once"
