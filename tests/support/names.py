"""Take queue names as a student's program does, and see which names are taken."""

from common.exchange import DEAD_LETTER_QUEUE, EXCHANGE
from ecomarket import CONSUMERS


def queues_of(kit) -> set[str]:
    return {each["name"] for each in kit.node.management.request("GET", f"queues/{kit.vhost}")}


def declare_as_a_student(kit, *names: str, arguments: dict | None = None) -> None:
    with kit.channel() as channel:
        for name in names:
            channel.queue_declare(name, durable=True, arguments=arguments)


def declare_a_project(kit, delays_s: tuple[int, ...] = (5, 30, 120)) -> set[str]:
    """Declare the queues that the course's hand-out asks for, and return their names."""

    def leading_to(queue: str) -> dict:
        return {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}

    queues: dict[str, dict] = {DEAD_LETTER_QUEUE: {}}
    for queue in CONSUMERS.values():
        queues[queue] = leading_to(DEAD_LETTER_QUEUE)
        for delay_s in delays_s:
            ttl = {"x-message-ttl": delay_s * 1000}
            queues[f"{queue}.retry.{delay_s}s"] = leading_to(queue) | ttl
    with kit.channel() as channel:
        channel.exchange_declare(EXCHANGE, exchange_type="fanout", durable=True)
        for name, arguments in queues.items():
            channel.queue_declare(name, durable=True, arguments=arguments)
        for queue in CONSUMERS.values():
            channel.queue_bind(queue, EXCHANGE)
    return set(queues)
