"""Callers share one channel, and each waits for its confirm, as requests of a web application do.

    python callers.py kit|aio-pika URL QUEUE COUNT BODY

It prints the seconds from the first confirm to the last: an application connects only once.
"""

import asyncio
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from common.publishing.channel import ConfirmedChannel
from common.settings import Settings

CALLERS = 32


def with_threads(url: str, queue: str, count: int, body: bytes) -> float:
    def caller(first: int) -> None:
        for number in range(first, count, CALLERS):
            channel.publish(body, str(number), routing_key=queue)

    settings = Settings((url,), exchange="", declare=lambda _: None)
    with ConfirmedChannel(settings) as channel, ThreadPoolExecutor(CALLERS) as pool:
        channel.publish(body, "0", routing_key=queue)
        started_at = time.perf_counter()
        list(pool.map(caller, range(1, CALLERS + 1)))
        return time.perf_counter() - started_at


async def with_tasks(url: str, queue: str, count: int, body: bytes) -> float:
    import aio_pika  # the kit's own environment does not have it

    async def caller(first: int) -> None:
        for number in range(first, count, CALLERS):
            message = aio_pika.Message(body, message_id=str(number), delivery_mode=2)
            await channel.default_exchange.publish(message, queue, mandatory=True)

    async with await aio_pika.connect(url) as connection:
        channel = await connection.channel(publisher_confirms=True, on_return_raises=True)
        await channel.default_exchange.publish(aio_pika.Message(body), queue)
        started_at = time.perf_counter()
        await asyncio.gather(*map(caller, range(1, CALLERS + 1)))
        return time.perf_counter() - started_at


if __name__ == "__main__":
    name, url, queue, count, file = sys.argv[1:]
    arguments = url, queue, int(count), Path(file).read_bytes()
    print(with_threads(*arguments) if name == "kit" else asyncio.run(with_tasks(*arguments)))
