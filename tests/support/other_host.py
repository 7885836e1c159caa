"""A broker of this machine at another address, as a classroom's students see it."""

import socket
import threading
from contextlib import suppress

CHUNK = 65536


class OtherHost:
    """Listens on `host`, one of 127.0.0.0/8, and forwards to `target` on 127.0.0.1; a `with` block.
    macOS has only 127.0.0.1."""

    def __init__(self, target: int, host: str = "127.0.0.2", port: int = 0):
        self.host, self._target = host, target
        self._server = socket.create_server((host, port))
        self.port = self._server.getsockname()[1]
        self._ends: list[socket.socket] = []
        threading.Thread(target=self._accept, daemon=True).start()

    def __enter__(self) -> "OtherHost":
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
