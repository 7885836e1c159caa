"""The node of `kit.py broker up`. Behind the board it takes its port back by itself. Open to a
class, it goes on listening on 127.0.0.1, and its own administrator may connect from there only."""

import sys
from contextlib import suppress
from pathlib import Path
from urllib.parse import unquote, urlsplit

from terminal import console
from terminal.config import KitError
from tools.board.earlier_connections import Earlier
from tools.brokers.discovery import Broker
from tools.brokers.management import Administrator
from tools.brokers.node import Node, PortTaken
from tools.brokers.probes import answers_amqp
from tools.classroom import store

ROOM_PORT = Path(__file__).with_name("room_port.erl")
MAX_BYTES = 1_048_576  # of a message; the kit sends 256 KiB at most
TAKE_S = 10  # until it has its port again
FILES = 10_240  # that a broker may open: each connection is one. A Mac's terminal allows 256


class LocalBroker:
    """host: this computer's address for a class."""

    where, own = "node", True

    def __init__(self, node: Node, host: str = "") -> None:
        self._node, self._host = node, host
        self.url, self.management_url = node.url, node.management_url
        self.address = f"amqp://{host}:{node.port}"
        self.pages = f"http://{host}:{node.management_port}"
        self.broker = Broker(node.url, node.management_url, f"nodo privado en {node.folder}")
        self.port, self.inner = node.port, ("127.0.0.1", node.inner_port)
        self._earlier = Earlier(node.url, node.management_url, node.port)
        self.start, self.stop, self.kill = node.start, node.stop, node.kill
        self.freeze, self.thaw = node.freeze, node.thaw

    def shut_down(self) -> bool:
        self._node.stop()
        self._node.close(keep_data=True)
        console.print_line(
            f"Nodo parado; sus datos siguen en la carpeta {self._node.folder};"
            " bórrala para empezar de cero."
        )
        return True

    # ------------------------------------------------------------ behind the board

    def has_port(self) -> bool:
        return (
            self._node.running
            and not self._node.has_made_room()
            and answers_amqp("127.0.0.1", self.port)
        )

    def room(self) -> str:
        with suppress(KitError):
            classroom = store.load()
            if classroom and classroom.where == self.where:
                return classroom.host.replace("127.0.0.1", "")
        return ""

    def make_room(self) -> None:
        self._node.thaw()
        self._node.make_room()

    def take_port(self) -> None:
        if not self._node.running:
            self._node.make_no_room()
        elif not self._node.answers_within(TAKE_S):
            raise KitError(
                f"El broker no ha recuperado el puerto {self.port}: si lo tiene otro"
                " programa, ciérralo."
            )

    def notice(self, url: str) -> str:
        return self._earlier.bring_in()

    # ------------------------------------------------------------ for a class

    def open(self, administrator: Administrator) -> None:
        """Let in who reaches the host's address, also after a restart. Raises KitError."""
        function, arguments = self._room_port(f"{{{self._host.replace('.', ',')}}}")
        self._run(function, arguments)
        # Beside the start, which the function waits for.
        self._node.at_each_start(f"spawn(erlang,apply,[{function},[{arguments}]])")

    def close(self, administrator: Administrator) -> None:
        """Let in nobody but this computer's own programs."""
        self._run(*self._room_port("none"))
        self._node.at_each_start("")

    def _room_port(self, host: str) -> tuple[str, str]:
        """What is in ROOM_PORT, and its arguments, without a space or a quote: for the shells on
        their way, like the port keeper's."""
        node, user = self._node, unquote(urlsplit(self.url).username or "guest")
        return (
            f"element(2,file:script({_erlang(str(ROOM_PORT))}))",
            f"{host},{node.port},{node.management_port},{_erlang(user)},{MAX_BYTES}",
        )

    def _run(self, function: str, arguments: str) -> None:
        answer = self._node.ctl("eval", f"({function})({arguments}).")
        if "eaddrinuse" in answer:
            raise PortTaken(
                f"Otro programa usa en {self._host} el puerto {self._node.port} o el"
                f" {self._node.management_port}, por los que entrarían los alumnos:"
                " ciérralo y repite la orden."
            )
        if answer.strip() != "ok":
            raise KitError(
                f"El broker no pudo abrirse a la red del aula: {' '.join(answer.split())[:200]}"
            )


def allow_many_connections() -> None:
    """To a node that this process starts."""
    if sys.platform != "win32":
        import resource

        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        if soft != resource.RLIM_INFINITY and soft < FILES:
            most = FILES if hard == resource.RLIM_INFINITY else min(FILES, hard)
            resource.setrlimit(resource.RLIMIT_NOFILE, (most, hard))


def _erlang(text: str) -> str:
    return f"[{','.join(str(ord(letter)) for letter in text)}]"
