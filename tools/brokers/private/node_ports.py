"""The ports and the login of a private node, which are saved in its folder."""

import json
from contextlib import suppress
from pathlib import Path

from tools.brokers.control.node_errors import NodeError, PortTaken
from tools.brokers.private import epmd, erlang
from tools.system.files import write_private_file
from tools.system.ports import free_port, is_free
from tools.system.wait import wait_until

BOARD_TIMEOUT_S = 10  # for the board to close the port of a node that has stopped
PORT_KEEPER = Path(__file__).with_name("port_keeper.erl")
PORT_USES = {
    "port": "AMQP",
    "management": "página de gestión",
    "distribution": "entre nodos",
    "epmd": "epmd, los nombres de los nodos",
}


class NodePorts:
    """Reads ports.json, or writes it for a new node. Raises NodeError if it is damaged.

    The arguments count only for a new node. Ports that are None are chosen among the free ones."""

    def __init__(
        self,
        folder: Path,
        amqp: int | None,
        management: int | None,
        epmd_port: int | None,
        user: str,
        password: str,
    ) -> None:
        self._folder = folder
        file = folder / "ports.json"
        if file.exists():
            saved = _read_ports(file)
        else:
            saved = {
                "port": amqp or free_port(),
                "management": management or free_port(),
                "distribution": free_port(),
                "epmd": epmd_port or free_port(),
                "user": user,
                "password": password,
            }
        if "inner" not in saved:  # a new node, or one of an early release
            saved["inner"] = free_port()
            write_private_file(file, json.dumps(saved))
        self._saved = saved
        self.amqp: int = saved["port"]
        self.inner: int = saved["inner"]  # The node listens here while `amqp` is released.
        self.management: int = saved["management"]
        self.distribution: int = saved["distribution"]
        self.epmd: int = saved["epmd"]
        self.user: str = saved.get("user", "guest")
        self.password: str = saved.get("password", "guest")
        self.node_name = f"kit-{self.amqp}"
        self.management_url = f"http://127.0.0.1:{self.management}"
        self.released_marker = folder / "made-room"  # It exists while `amqp` is released.

    @property
    def listening(self) -> int:
        return self.inner if self.released_marker.exists() else self.amqp

    def keeper_call(self) -> str:
        """Return the Erlang call that moves the node to `inner`, until `amqp` is free again."""
        marker = erlang.string(str(self.released_marker))
        return f"({erlang.function(PORT_KEEPER)})({self.amqp},{self.inner},{marker})"

    def check(self) -> None:
        """Raise PortTaken if another program uses a port of this stopped node."""
        if self.released_marker.exists():  # the board closes the port when it notices the stop
            wait_until(lambda: is_free(self.amqp), BOARD_TIMEOUT_S)
        for name, use in PORT_USES.items():
            port = self._saved[name]
            # The node can share an epmd that an earlier start or another cluster member left.
            if not is_free(port) and not (name == "epmd" and epmd.is_answering(port)):
                raise PortTaken(
                    f"Otro programa usa el puerto {port} ({use}) del nodo privado de RabbitMQ:"
                    f" cierra ese programa y repite el comando, o borra la carpeta {self._folder},"
                    " con sus mensajes, y el nodo nuevo usará otro puerto."
                )


def _read_ports(file: Path) -> dict:
    with suppress(ValueError, LookupError, TypeError):
        saved = json.loads(file.read_text(encoding="utf-8"))
        if all(isinstance(saved[name], int) for name in PORT_USES):
            return saved
    # Do not choose new ports: the node's name, and so its data, depends on its port.
    raise NodeError(
        f"{file} está dañado, quizá por un apagón o un disco lleno: cambia el"
        " nombre de su carpeta y el kit creará un broker vacío."
    )
