"""A patch of 3.0-2, for programs that apply it themselves.

pika 1.5 raises a ValueError for a connection that is cut off as soon as it is accepted
(docs/facts.md, pika 17).
"""

from functools import wraps
from typing import Any


def tell_who_is_cut_off(connection_class: Any) -> None:
    """Make the constructor of this class raise ConnectionResetError instead."""
    connect = connection_class.__init__

    @wraps(connect)
    def tolerant_connect(self: Any, *arguments: Any, **more: Any) -> None:
        try:
            connect(self, *arguments, **more)
        except ValueError as error:
            if "getpeername() failed" not in str(error):
                raise
            raise ConnectionResetError("cut off as soon as it was accepted") from error

    connection_class.__init__ = tolerant_connect
