"""Make a broker of this machine reachable at another address, as if it were another computer."""

import socket
import threading
from contextlib import suppress

CHUNK = 65536


class OtherHost:
    """A context manager that listens on `host` and forwards to port `target` of 127.0.0.1.

    `host` is an address of 127.0.0.0/8. macOS has only 127.0.0.1."""

    def __init__(self, target: int, host: str = "127.0.0.2", port: int = 0):
        self.host, self._target = host, target
        self._server = socket.create_server((host, port))
        self.port = self._server.getsockname()[1]
        self._ends: list[socket.socket] = []
        threading.Thread(target=self._accept, daemon=True).start()

    def __enter__(self) -> OtherHost:
        return self

    def __exit__(self, *_: object) -> None:
        for end in [self._server, *self._ends]:
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
            end.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                near, _ = self._server.accept()
                far = socket.create_connection(("127.0.0.1", self._target))
                self._ends += near, far
                for pair in ((near, far), (far, near)):
                    threading.Thread(target=_pump, args=pair, daemon=True).start()


def _pump(source: socket.socket, sink: socket.socket) -> None:
    with suppress(OSError):
        while chunk := source.recv(CHUNK):
            sink.sendall(chunk)
    with suppress(OSError):
        sink.shutdown(socket.SHUT_WR)
