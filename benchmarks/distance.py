"""A TCP proxy that puts a broker at a distance: python distance.py PORT BROKER_PORT ROUND_TRIP_MS

Each chunk is delayed by itself, so that many can be under way, as on a long cable.
"""

import asyncio
import sys
from contextlib import suppress


async def forward(source: asyncio.StreamReader, sink: asyncio.StreamWriter, delay_s: float) -> None:
    loop = asyncio.get_running_loop()
    with suppress(OSError):
        while chunk := await source.read(65536):
            loop.call_later(delay_s, sink.write, chunk)
    loop.call_later(delay_s, sink.close)


async def main(port: int, broker_port: int, round_trip_ms: int) -> None:
    async def serve(from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        from_broker, to_broker = await asyncio.open_connection("127.0.0.1", broker_port)
        one_way_s = round_trip_ms / 2000
        await asyncio.gather(
            forward(from_client, to_broker, one_way_s), forward(from_broker, to_client, one_way_s)
        )

    server = await asyncio.start_server(serve, "127.0.0.1", port)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main(*map(int, sys.argv[1:])))
