"""Take queue names as a student's program does, and see which names are taken."""


def queues_of(kit) -> set[str]:
    return {each["name"] for each in kit.node.management.request("GET", f"queues/{kit.vhost}")}


def declare_as_a_student(kit, *names: str, arguments: dict | None = None) -> None:
    with kit.channel() as channel:
        for name in names:
            channel.queue_declare(name, durable=True, arguments=arguments)
