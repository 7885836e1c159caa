"""A private, disposable RabbitMQ node for the tests and the demo.

It has its own ports, data folder and epmd (Erlang's name server) and listens on 127.0.0.1 only. It
can be killed, frozen and restarted without affecting any other broker:

    with Node(Path("/tmp/my-node")) as node:
        node.start()
        connect_to(node.url)

It works with any `rabbitmq-server` from 3.10 to 4.3. Standard library only.
"""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import quote

from terminal.cli import EXIT_NO_BROKER
from terminal.config import ROOT, KitError
from terminal.management import ManagementClient
from tools.brokers import portable
from tools.brokers.probes import (
    answers_amqp,
)
from tools.system import processes
from tools.system.ports import (
    accepts,
    free_port,
    is_free,
)
from tools.system.processes import own_group

START_TIMEOUT_S = 90
STOP_TIMEOUT_S = 60
EPMD_TIMEOUT_S = 5
POLL_S = 0.1
HTTP_TIMEOUT_S = 30
MAX_COUNT_AGE_MS = 1000  # age of the message counts with disable_stats and enable_queue_totals
EPMD_KILL_REQUEST, EPMD_NAMES_REQUEST = b"\x00\x01k", b"\x00\x01n"
PORT_USES = {
    "port": "AMQP",
    "management": "página de gestión",
    "distribution": "entre nodos",
    "epmd": "epmd, los nombres de los nodos",
}
OTHER_PORTS = 3  # how often a new node chooses again
ERROR_MARK = re.compile(r"^.*\[error\] (<[\d.]+> )?")
WINDOWS = os.name == "nt"
PORT_KEEPER = Path(__file__).with_name("port_keeper.erl")
KEPT_NODE = ROOT / ".state" / "broker"  # of `kit.py broker up`


class NodeError(KitError):
    """A private node did not start or stop; the message quotes the first error of its log."""

    exit_code = EXIT_NO_BROKER


class PortTaken(NodeError):
    """Another program listens on a port of the node."""


class OldData(NodeError):
    """An older RabbitMQ wrote the node's folder, and this one does not read it."""


def _start_error(text: str) -> type[NodeError]:
    """What kind of error the first one in the log is."""
    if "required feature flag not enabled" in text:
        return OldData
    return PortTaken if "eaddrinuse" in text else NodeError


# ---------------------------------------------------------------- finding a broker


def find_server() -> Path | None:
    """The `rabbitmq-server` of this machine that an ordinary user can run."""
    candidates = _windows_candidates() if WINDOWS else _server_candidates()
    return next((path for path in candidates if path.is_file()), None)


def _windows_candidates() -> Iterator[Path]:
    for found in (portable.server(), shutil.which("rabbitmq-server.bat")):
        if found:
            yield Path(found)
    installed = Path(os.environ.get("PROGRAMFILES", r"C:\Program Files"), "RabbitMQ Server")
    yield from sorted(installed.glob("rabbitmq_server-*/sbin/rabbitmq-server.bat"), reverse=True)


def _server_candidates() -> Iterator[Path]:
    debian = Path("/usr/lib/rabbitmq/bin/rabbitmq-server")
    found = shutil.which("rabbitmq-server")
    if found and Path(found).parent not in (Path("/usr/sbin"), Path("/sbin")):
        yield Path(found)
    yield debian  # Debian's /usr/sbin wrapper rejects ordinary users (docs/facts.md, broker 22)
    if found:
        yield Path(found)
    for prefix in ("/opt/homebrew", "/usr/local", "/home/linuxbrew/.linuxbrew"):
        yield Path(prefix, "opt/rabbitmq/sbin/rabbitmq-server")


# ---------------------------------------------------------------- the node


class Node:
    """One RabbitMQ node in `folder`; the same folder gives the same node again.

    Ports that are not given are chosen among the free ones. The user has all permissions; like the
    ports, it stays what it was at the first start. The nodes of a cluster share one epmd.
    configuration: more lines for rabbitmq.conf.
    """

    def __init__(
        self,
        folder: Path,
        port: int | None = None,
        management_port: int | None = None,
        epmd_port: int | None = None,
        configuration: str = "",
        user: str = "guest",
        password: str = "guest",
    ):
        self.folder = Path(folder).resolve()
        self._room = self.folder / "made-room"  # exists while another program may have `port`
        self._at_start = self.folder / "at-start.erl"
        saved = self.folder / "ports.json"
        if saved.exists():
            kept = _saved_ports(saved)
        else:
            kept = {
                "port": port or free_port(),
                "management": management_port or free_port(),
                "distribution": free_port(),
                "epmd": epmd_port or free_port(),
                "user": user,
                "password": password,
            }
        if "inner" not in kept:
            kept["inner"] = free_port()
            self.folder.mkdir(parents=True, exist_ok=True)
            saved.write_text(json.dumps(kept), encoding="utf-8")
        self._ports = kept
        self.port = kept["port"]
        self.inner_port = kept["inner"]  # where it listens after make_room()
        self.management_port = kept["management"]
        self.name = f"kit-{self.port}"
        self._user, self._password = kept.get("user", "guest"), kept.get("password", "guest")
        self._configuration = configuration
        self._old_log = 0  # characters of the log that earlier starts wrote
        login = f"{quote(self._user, safe='')}:{quote(self._password, safe='')}"
        self.url = f"amqp://{login}@127.0.0.1:{self.port}/%2F"
        self.management_url = f"http://127.0.0.1:{self.management_port}"
        self.management = ManagementClient.for_url(
            self.url, self.management_url, timeout_s=HTTP_TIMEOUT_S
        )
        self._process: subprocess.Popen | None = None

    def __enter__(self) -> "Node":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def pid(self) -> int | None:
        """Process id of the node and of its group, whoever started it; None if it has ended."""
        if self._process is not None and self._process.poll() is None:
            return self._process.pid
        pid = int(_read(self.folder / "pid") or 0)
        return pid if pid and processes.exists(pid) else None

    @property
    def running(self) -> bool:
        """Whether the node runs, started by this object or by another program."""
        pid = self.pid
        if pid is None or (self._process is not None and self._process.pid == pid):
            return pid is not None
        # A pid alone proves little after a reboot, nor does a port that others may have taken.
        return accepts("127.0.0.1", self._ports["distribution"])

    def make_room(self) -> None:
        """Leave `port` to another program, which has two seconds to take it, and listen on
        inner_port; a stopped node does so at its next start. When the other program is gone, the
        node takes `port` back by itself."""
        self._room.touch()
        if self.running:
            self.ctl("eval", self._port_keeper() + ".")

    def has_made_room(self) -> bool:
        return self._room.exists()

    def make_no_room(self) -> None:
        """At the next start, listen on `port`."""
        self._room.unlink(missing_ok=True)

    def at_each_start(self, expression: str) -> None:
        """What the node evaluates when it starts: Erlang without a space or a quote, for the shells
        on its way; "" for nothing."""
        self._at_start.write_text(expression, encoding="utf-8")

    def _port_keeper(self) -> str:
        """A call of what is in PORT_KEEPER: one word without quotes, for the shells on its way."""

        def text(path: Path) -> str:
            return f"[{','.join(str(ord(letter)) for letter in str(path))}]"

        return (
            f"(element(2,file:script({text(PORT_KEEPER)})))"
            f"({self.port},{self.inner_port},{text(self._room)})"
        )

    def start(self, timeout: float = START_TIMEOUT_S) -> None:
        """Start the node with the data in its folder, or thaw it; return when it answers an AMQP
        handshake.

        Raises PortTaken, OldData, NodeError.
        """
        if not self.running:
            self.check_ports()
            self._process = self._spawn()
        else:
            self.thaw()
        if not self.answers_within(timeout):
            self.kill()
            self.check_ports()  # one of them may have been taken since
            error = self._first_error()
            raise _start_error(error)(
                f"El nodo privado de RabbitMQ no arrancó: {error} (log:"
                f" {self.folder / 'broker.log'})"
            )

    def answers_within(self, timeout: float) -> bool:
        """Whether programs reach the node by then; False as soon as it has ended."""
        deadline = time.monotonic() + timeout
        while not answers_amqp("127.0.0.1", self.port):
            if not self.running or time.monotonic() > deadline:
                return False
            time.sleep(POLL_S)
        return True

    def check_ports(self) -> None:
        """Raise PortTaken if the stopped node could not start, for another program has a port."""
        for name, use in PORT_USES.items():
            port = self._ports[name]
            if not is_free(port) and not (name == "epmd" and _is_epmd(port)):
                raise PortTaken(
                    f"Otro programa usa el puerto {port} ({use}) del nodo privado de RabbitMQ:"
                    f" cierra ese programa y repite la orden, o borra la carpeta {self.folder}, con"
                    " sus mensajes, y el nodo nuevo usará otro puerto."
                )

    def kill(self) -> None:
        """Kill the node at once, without a shutdown (SIGKILL to its process group)."""
        pid = self.pid
        if pid is None or not self.running:
            return
        processes.kill(pid)
        deadline = time.monotonic() + STOP_TIMEOUT_S  # its ports are freed a moment after its pid
        while not is_free(self._ports["distribution"]) and time.monotonic() < deadline:
            time.sleep(POLL_S)
        self._wait_for_exit(STOP_TIMEOUT_S)

    def stop(self) -> None:
        """Shut the node down cleanly: it closes its connections and writes its data."""
        self.thaw()
        if self.pid is None or WINDOWS:
            self.ctl("stop")
        else:
            os.kill(self.pid, signal.SIGTERM)
        self._wait_for_exit(STOP_TIMEOUT_S)

    def freeze(self) -> None:
        """Suspend the node: its connections stay open and get no answer."""
        processes.suspend(self._broker_pid())

    def thaw(self) -> None:
        """Resume the node after `freeze`."""
        with suppress(ProcessLookupError):
            processes.resume(self._broker_pid())

    def _broker_pid(self) -> int:
        """On Windows, `pid` is the start script's. Raises ProcessLookupError."""
        own = _read(self.folder / "data" / f"{self.name}@localhost.pid") if WINDOWS else self.pid
        if not own:
            raise ProcessLookupError
        return int(own)

    def ctl(self, *args: str, timeout: float = 120) -> str:
        """Run `rabbitmqctl ARGS` on this node and return its output. Raises NodeError."""
        server = _server()
        command = [str(server.with_name("rabbitmqctl" + server.suffix)), *args]
        try:
            done = subprocess.run(
                command,
                env=self._environment(),
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                encoding="utf-8",
                errors="replace",
                timeout=timeout,
            )
        except subprocess.TimeoutExpired:
            raise NodeError(f"rabbitmqctl {args[0]} no contestó en {timeout:g} s.") from None
        if done.returncode != 0:
            raise NodeError(f"rabbitmqctl {args[0]}: {done.stderr or done.stdout}")
        return done.stdout

    def log(self) -> str:
        """The whole text of the broker's log."""
        return _read(self.folder / "broker.log")

    def close(self, keep_data: bool = False) -> None:
        """Kill the node and its epmd and delete its folder, unless keep_data is set."""
        self.kill()
        kill_epmd(self._ports["epmd"])
        if not keep_data:
            shutil.rmtree(self.folder, ignore_errors=True)

    def _spawn(self) -> subprocess.Popen:
        server = _server()
        self._write_configuration()
        with suppress(OSError):  # Erlang refuses one that others can read, as after a copy
            (self.folder / ".erlang.cookie").chmod(0o600)
        self._old_log = len(self.log())
        with open(self.folder / "console.log", "wb") as console:
            process = subprocess.Popen(
                [str(server)],
                env=self._environment(),
                cwd=self.folder,
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=subprocess.STDOUT,
                **own_group(outlives_terminal=self.folder == KEPT_NODE),
            )
        (self.folder / "pid").write_text(str(process.pid), encoding="utf-8")
        return process

    def _write_configuration(self) -> None:
        (self.folder / "enabled_plugins").write_text("[rabbitmq_management].\n", encoding="utf-8")
        (self.folder / "rabbitmq.conf").write_text(
            "management.tcp.ip = 127.0.0.1\n"
            f"management.tcp.port = {self.management_port}\n"
            # The default of 512 MiB is too much for a laptop that runs tests.
            "raft.wal_max_size_bytes = 67108864\n" + self._configuration,
            encoding="utf-8",
        )
        # In rabbitmq.conf a password could not have every character.
        (self.folder / "advanced.config").write_text(
            f"[{{rabbit, [{{default_user, {_erlang(self._user)}}},"
            f" {{default_pass, {_erlang(self._password)}}}]}}].\n",
            encoding="utf-8",
        )

    def _environment(self) -> dict[str, str]:
        inherited = {
            key: value
            for key, value in os.environ.items()
            if not key.startswith(("RABBITMQ_", "ERL_", "NOTIFY_SOCKET"))
        }
        folder, at_start = self.folder, _read(self._at_start)
        return (
            inherited
            | portable.environment()
            | {
                "HOME": str(
                    folder
                ),  # the Erlang cookie is stored here; on Windows, in the next two
                "HOMEDRIVE": folder.drive,
                "HOMEPATH": str(folder)[len(folder.drive) :],
                "RABBITMQ_NODENAME": f"{self.name}@localhost",
                "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1",
                "RABBITMQ_NODE_PORT": str(self.inner_port if self.has_made_room() else self.port),
                "RABBITMQ_DIST_PORT": str(self._ports["distribution"]),
                "RABBITMQ_MNESIA_BASE": str(folder / "data"),
                "RABBITMQ_LOG_BASE": str(folder),
                "RABBITMQ_LOGS": str(folder / "broker.log"),
                "RABBITMQ_ENABLED_PLUGINS_FILE": str(folder / "enabled_plugins"),
                "RABBITMQ_CONFIG_FILE": str(folder / "rabbitmq.conf"),
                "RABBITMQ_ADVANCED_CONFIG_FILE": str(folder / "advanced.config"),
                "RABBITMQ_CONF_ENV_FILE": str(folder / "not-there.conf"),
                # Unbound: by default, all nodes of a machine crowd onto its first core.
                "RABBITMQ_SCHEDULER_BIND_TYPE": "u",
                "ERL_EPMD_PORT": str(self._ports["epmd"]),
                "ERL_EPMD_ADDRESS": "127.0.0.1",
                "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "+sbwt none"
                " -kernel inet_dist_use_interface {127,0,0,1}"
                f" -rabbit quorum_tick_interval {MAX_COUNT_AGE_MS}"
                + f" -eval catch{self._port_keeper()}" * self.has_made_room()
                + f" -eval {at_start}" * bool(at_start),
                # With this the start script replaces itself with the broker instead of being its
                # parent: signals and waits then reach the broker.
                "RUNNING_UNDER_SYSTEMD": "true",
            }
        )

    def _wait_for_exit(self, timeout: float) -> None:
        deadline = time.monotonic() + timeout
        while self.pid is not None:
            if time.monotonic() > deadline:
                raise NodeError(
                    f"El nodo privado de RabbitMQ no terminó en {timeout:g} s"
                    f" (log: {self.folder / 'broker.log'})."
                )
            time.sleep(POLL_S)
        self._process = None

    def _first_error(self) -> str:
        """The first line of the log of the last start that says what is wrong."""
        lines = (self.log()[self._old_log :] + _read(self.folder / "console.log")).splitlines()
        errors = [line for line in lines if ERROR_MARK.search(line)]
        texts = (ERROR_MARK.sub("", line).strip() for line in errors or reversed(lines))
        return next((text for text in texts if any(map(str.islower, text))), "sin log")


def _saved_ports(file: Path) -> dict:
    try:
        return json.loads(file.read_text(encoding="utf-8"))
    except ValueError:  # other ports would be another node, without these messages
        raise NodeError(
            f"{file} está dañado, quizá por un apagón o un disco lleno: cambia el"
            " nombre de su carpeta y el kit creará un broker vacío."
        ) from None


def kept_node() -> Node | None:
    """The node of `kit.py broker up`, running or not."""
    return Node(KEPT_NODE) if (KEPT_NODE / "ports.json").exists() else None


@contextmanager
def new_node(folder: Path, configuration: str = "") -> Iterator[Node]:
    """Yield a started node; on other ports if a program takes one between choice and start."""
    for last in (*[False] * OTHER_PORTS, True):
        # Its end deletes the folder, and with it the choice of ports.
        with Node(folder, configuration=configuration) as node:
            try:
                node.start()
            except PortTaken:
                if last:
                    raise
                continue
            yield node
            return


def kill_epmd(port: int) -> None:
    """Stop the epmd that a stopped node leaves running, and wait until its port is free; it exits
    only when no node is left."""
    deadline = time.monotonic() + EPMD_TIMEOUT_S
    while time.monotonic() < deadline:
        try:
            with socket.create_connection(("127.0.0.1", port), 1) as epmd:
                epmd.sendall(EPMD_KILL_REQUEST)
                epmd.recv(2)
        except OSError:
            return  # nothing listens there
        time.sleep(POLL_S)


def _is_epmd(port: int) -> bool:
    """An epmd that an earlier node or the rest of a cluster runs serves this node too."""
    try:
        with socket.create_connection(("127.0.0.1", port), 1) as epmd:
            epmd.sendall(EPMD_NAMES_REQUEST)
            return epmd.recv(4) == port.to_bytes(4, "big")
    except OSError:
        return False


def _erlang(text: str) -> str:
    """The text's bytes in UTF-8, as Erlang writes them."""
    return f"<<{','.join(map(str, text.encode()))}>>"


def _server() -> Path:
    server = find_server()
    if server is None:
        raise NodeError("No se encontró rabbitmq-server en este equipo.")
    return server


def _read(path: Path) -> str:
    with suppress(FileNotFoundError):
        return path.read_text(encoding="utf-8", errors="replace")
    return ""
