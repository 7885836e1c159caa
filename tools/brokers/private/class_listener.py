"""Make a private node listen also on the classroom's network (class_listener.erl)."""

import re
from collections.abc import Callable
from pathlib import Path

from terminal.config import KitError
from tools.brokers.control import known_logins
from tools.brokers.control.node_errors import PortTaken
from tools.brokers.private import erlang
from tools.brokers.private.node_ports import NodePorts
from tools.system.files import read_or_empty

CLASS_LISTENER = Path(__file__).with_name("class_listener.erl")
MAX_CLASS_MESSAGE_BYTES = 1_048_576  # the kit's own messages have at most 256 KiB
ERLANG_ADDRESS = re.compile(r"\{(\d+),(\d+),(\d+),(\d+)\}")


class ClassListener:
    """The class's address of the node in `folder`. `ctl` runs that node's rabbitmqctl."""

    def __init__(self, folder: Path, ports: NodePorts, ctl: Callable[..., str]) -> None:
        self._file = folder / "class-host"
        self._earlier_file = folder / "at-start.erl"
        self._ports = ports
        self._ctl = ctl
        self._local_users = "guest", ports.user  # a class's computers cannot log in as these

    @property
    def host(self) -> str:
        """The IPv4 address that listen() was last given, or "" if there is none."""
        if self._earlier_file.exists():
            # Earlier releases stored the whole call, with the path of a source file that has since
            # moved. Only the address in it is still valid.
            match = ERLANG_ADDRESS.search(read_or_empty(self._earlier_file))
            return ".".join(match.groups()) if match else ""
        return read_or_empty(self._file).strip()

    def listen(self, host: str) -> None:
        """Also listen at this address, until the node stops, and remember it. With "", forget it.

        Raises PortTaken or KitError."""
        if host:
            try:
                known_logins.ensure_no_default_logins(
                    self._ctl, self._ports.listening, self._password_advice, self._local_users
                )
            except KitError:
                self._set_address("")
                raise
        self._set_address(host)
        self._file.write_text(host, encoding="utf-8")
        self._earlier_file.unlink(missing_ok=True)

    def _password_advice(self, user: str) -> str:
        """A plain rabbitmqctl does not reach a private node, so the advice names its page."""
        return (
            f"Dale otra contraseña en {self._ports.management_url}/#/users/{user}, o borra ahí esa"
            " cuenta, y ejecuta python kit.py classroom up."
        )

    def _set_address(self, host: str) -> None:
        address = "{" + host.replace(".", ",") + "}" if host else "none"
        users = f"[{','.join(map(erlang.string, self._local_users))}]"
        arguments = f"{address},{self._ports.amqp},{self._ports.management},{users}"
        function = erlang.function(CLASS_LISTENER)
        answer = self._ctl("eval", f"({function})({arguments},{MAX_CLASS_MESSAGE_BYTES}).")
        if "eaddrinuse" in answer:
            raise PortTaken(
                f"Otro programa usa en {host} el puerto {self._ports.amqp} o el"
                f" {self._ports.management}, por los que entrarían los estudiantes: ciérralo y"
                " repite el comando."
            )
        if answer.strip().splitlines()[-1:] != ["ok"]:  # Erlang may print a warning first.
            raise KitError(
                f"El broker no pudo abrirse a la red del aula: {' '.join(answer.split())[:200]}"
            )
