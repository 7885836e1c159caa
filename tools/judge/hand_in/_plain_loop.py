"""What a hand-in gets for uvloop and winloop: asyncio's own loop. Standard library only.

Those packages connect in C, where the guard sees nothing. isolation.py copies this file into the
hand-in's Python, where _import_fallback.py finds it under both names.
"""

import asyncio
from typing import Any

__version__ = "0.0.0"
Loop = asyncio.EventLoop
new_event_loop = asyncio.new_event_loop
run = asyncio.run


def install() -> None:
    """Do nothing, because asyncio's loop is the default."""


def __getattr__(name: str) -> Any:
    if name == "EventLoopPolicy":  # asyncio warns whoever reads it, and will drop it.
        return asyncio.DefaultEventLoopPolicy
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
