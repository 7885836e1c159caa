"""A private RabbitMQ node, run from the `rabbitmq-server` of this machine (3.9 to 4.3).

It has its own ports, data folder and epmd, and listens on 127.0.0.1 only. It can be killed, frozen
and restarted without affecting any other broker:

    with new_node(Path("/tmp/my-node")) as node:
        connect_to(node.url)

This module runs its process. node_ports.py, node_setup.py, node_folder.py and class_listener.py
have the rest. Standard library only.
"""

import os
import shutil
import signal
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from terminal import console
from terminal.config import ROOT
from terminal.management import ManagementClient
from terminal.urls import BrokerUrl
from tools.brokers.control.node_errors import (
    MovedData,
    NodeError,
    PortTaken,
    error_class,
    first_error,
)
from tools.brokers.control.probes import answers_amqp
from tools.brokers.control.rabbitmqctl import CTL_TIMEOUT_S, run_ctl
from tools.brokers.private import epmd
from tools.brokers.private.class_listener import ClassListener
from tools.brokers.private.install import find_server
from tools.brokers.private.node_folder import (
    breaks_restart,
    find_previous_location,
    has_wildcard_syntax,
    runtime_folder,
    update_stored_paths,
)
from tools.brokers.private.node_ports import NodePorts
from tools.brokers.private.node_setup import WINDOWS, NodeSetup
from tools.brokers.reaping import start_reaper
from tools.system import processes
from tools.system.files import make_private, read_or_empty, write_private_file
from tools.system.ports import can_connect, is_free
from tools.system.shell import command_line
from tools.system.wait import wait_until

LOCAL_NODE = ROOT / ".state" / "broker"  # the folder of the node of `kit.py broker up`
START_TIMEOUT_S = 180  # a start needs about 10 s of CPU, which a busy machine gives slowly
STOP_TIMEOUT_S = 60
HTTP_TIMEOUT_S = 30
POLL_S = 0.1
MAX_START_ATTEMPTS = 4  # of a new node whose ports are taken
# A node needs a file for each connection and several for each queue, and a Mac's terminal allows
# 256. Every macOS grants this many. With a huge limit, Erlang would reserve much memory.
MAX_OPEN_FILES = 10_240


class Node:
    """One RabbitMQ node, stored in `folder`.

    Ports that are not given are chosen among the free ones. The ports and the user, who has all
    permissions, are saved in the folder and used again from then on. `configuration` holds more
    lines for rabbitmq.conf. The nodes of a cluster share one `epmd_port`.

    A `stock` node starts without the kit's .erl files, which work around faults of RabbitMQ. The
    kit's guarantees are tested on such nodes (docs/dev/private-node.md).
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
        stock: bool = False,
    ):
        self.folder = Path(folder).resolve()
        self._started_in_file = self.folder / "started-in"
        self.ports = NodePorts(self.folder, port, management_port, epmd_port, user, password)
        self.port = self.ports.amqp
        self.inner_port = self.ports.inner  # it listens here after release_port()
        self.management_port = self.ports.management
        self.name = self.ports.node_name
        self.url = BrokerUrl(f"amqp://127.0.0.1:{self.port}/%2F").with_login(
            self.ports.user, self.ports.password
        )
        self.management_url = self.ports.management_url
        self.management = ManagementClient.for_url(
            self.url, self.management_url, timeout_s=HTTP_TIMEOUT_S
        )
        self._setup = NodeSetup(self.folder, self.ports, configuration, stock)
        self._log_offset = 0  # where the latest start begins in the log
        self._process: subprocess.Popen | None = None

    def __enter__(self) -> Node:
        """Make this a temporary node: it is deleted with the block, or if this program dies."""
        self._reaper = start_reaper("node", str(self.folder))
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
        with self._reaper:
            processes.kill(self._reaper.pid)

    @property
    def class_listener(self) -> ClassListener:
        return ClassListener(self.folder, self.ports, self.ctl)

    @property
    def started_in(self) -> Path:
        """The path that the node's folder had at its latest start."""
        return Path(read_or_empty(self._started_in_file) or self.folder)

    @property
    def is_copy(self) -> bool:
        """Whether this folder was copied from another, to which its saved process belongs."""
        original = self.started_in
        if not os.path.exists(original / "ports.json") or not self.folder.exists():
            return False
        return not original.samefile(self.folder) and _read_pid(original) == _read_pid(self.folder)

    @property
    def pid(self) -> int | None:
        """The id of the node's process and process group, or None if it has exited."""
        if self._process is not None and self._process.poll() is None:
            return self._process.pid
        pid = _read_pid(self.folder)
        return pid if pid and processes.exists(pid) and not self.is_copy else None

    @property
    def running(self) -> bool:
        """Whether the node runs, started by this object or by another program."""
        pid = self.pid
        if pid is None or (self._process is not None and self._process.pid == pid):
            return pid is not None
        # After a reboot the saved pid may belong to another process, so check a port too.
        return can_connect("127.0.0.1", self.ports.distribution)

    # ------------------------------------------------------------ starting and stopping

    def start(self, timeout: float = START_TIMEOUT_S) -> None:
        """Start the node, or thaw it if it runs, and return when it answers an AMQP handshake.

        Raises NodeError, PortTaken, OldData or MovedData.
        """
        # After a copy, others may be able to read these. Erlang would then reject the cookie.
        for path in self.folder, self.folder / "ports.json", self.folder / ".erlang.cookie":
            make_private(path)
        if self.running:
            self.thaw()
        else:
            self.check_folder()
            self.ports.check()
            self._process = self._spawn()
        if not self.answers_within(timeout):
            self.kill()
            self.ports.check()  # another program may have taken one in the meantime
            logged = self.log()[self._log_offset :]
            error = first_error(logged + read_or_empty(self.folder / "console.log"))
            log = self.folder / ("broker.log" if logged else "console.log")
            raise error_class(error)(
                f"El nodo privado de RabbitMQ no arrancó: {error} (log: {log})"
            )

    def answers_within(self, timeout: float) -> bool:
        """Wait until the node answers on its port. Return False if it exits or the time is up."""
        has_answered = False

        def answers_or_has_exited() -> bool:
            nonlocal has_answered
            has_answered = answers_amqp("127.0.0.1", self.port)
            return has_answered or not self.running

        wait_until(answers_or_has_exited, timeout, POLL_S)
        return has_answered

    def check_folder(self) -> None:
        """Raise MovedData if this stopped node would use the data of another folder.

        Raise NodeError if it would lose messages in this one."""
        former = find_previous_location(self.folder)
        if former and not has_wildcard_syntax(former):  # It cannot go back to such a path.
            raise MovedData(
                f"Los datos del broker se crearon en {former}, y esta versión de RabbitMQ solo los"
                " lee allí. Para conservar sus mensajes, usa la carpeta original del kit, o"
                " devuélvele a esta su nombre y su lugar de antes."
            )
        if breaks_restart(self.folder, self._ask_version):
            advice = (
                "quita esos signos del nombre de la carpeta, o mueve el kit a otra ruta, y repite"
                " el comando (el broker conserva lo que tenga guardado)"
                if self.folder.is_relative_to(ROOT)
                else "pon en la variable de entorno TMPDIR una carpeta sin esos signos, y repite"
                " el comando"
            )
            raise NodeError(
                "El broker no se arranca, porque RabbitMQ 3 pierde mensajes en una ruta con"
                f" corchetes, llaves o una barra invertida en un nombre, como {self.folder}:"
                f" {advice}."
            )

    def kill(self) -> None:
        """Kill the node without a clean shutdown (SIGKILL to its process group)."""
        pid = self.pid
        if pid is None or not self.running:
            return
        processes.kill(pid)
        # Its ports stay in use for a moment after the process has gone.
        wait_until(lambda: is_free(self.ports.distribution), STOP_TIMEOUT_S)
        self._wait_for_exit()

    def stop(self) -> bool:
        """Shut the node down cleanly: it closes its connections and writes its data.

        Return whether it has done all that. If it has not exited in time, kill it and say so."""
        self.thaw()
        if self.pid is None:
            self.ctl("stop")
        elif WINDOWS:
            with suppress(NodeError):  # The command waits for the node, which may never stop.
                self.ctl("stop")
        else:
            os.kill(self.pid, signal.SIGTERM)
        if not wait_until(lambda: self.pid is None, STOP_TIMEOUT_S) and self.running:
            self.kill()
            console.print_line(
                f"El nodo privado de RabbitMQ no se paró en {STOP_TIMEOUT_S} s, así que el kit ha"
                " matado su proceso. Sus colas durables conservan los mensajes persistentes que"
                f" había confirmado (log: {self.folder / 'broker.log'}).",
                "warn",
            )
        self._wait_for_exit()
        return not self._broker_pid_file.exists()  # A node that dies leaves it behind.

    def freeze(self) -> None:
        """Suspend the node: its connections stay open and get no answer."""
        processes.suspend(self._broker_pid())

    def thaw(self) -> None:
        """Resume the node after freeze()."""
        with suppress(ProcessLookupError):
            processes.resume(self._broker_pid())

    def close(self, keep_data: bool = False) -> None:
        """Kill the node and its epmd. Delete its folder unless `keep_data` is set."""
        self.kill()
        if not self.is_copy:
            epmd.stop(self.ports.epmd)
        shutil.rmtree(runtime_folder(self.folder), ignore_errors=True)
        if not keep_data:
            shutil.rmtree(self.folder, ignore_errors=True)

    def ctl(self, *args: str, text: str = "", timeout: float = CTL_TIMEOUT_S) -> str:
        """Run `rabbitmqctl ARGS` on this node and return its output. Raises NodeError.

        A `text` is written to a file, whose name becomes the last argument. The rabbitmqctl of 3.13
        hangs if it has to read its input."""
        server = _server()
        program = str(server.with_name("rabbitmqctl" + server.suffix))
        if not text:
            return run_ctl([program], args, self._setup.environment(), timeout=timeout)
        with tempfile.TemporaryDirectory(dir=self.folder) as private:
            file = Path(private, "input.json")
            write_private_file(file, text)
            return self.ctl(*args, str(file), timeout=timeout)

    def log(self) -> str:
        """Return the whole text of the broker's log."""
        return read_or_empty(self.folder / "broker.log")

    # ------------------------------------------------------------ sharing the port with the board

    def release_port(self) -> None:
        """Stop listening on `port` and listen on `inner_port`, now or at the next start.

        Another program then has two seconds to bind `port`. The node reclaims it as soon as it is
        free after that."""
        self.ports.released_marker.touch()
        if self.running:
            self.ctl("eval", self.ports.keeper_call() + ".")

    def has_released_port(self) -> bool:
        return self.ports.released_marker.exists()

    def cancel_release(self) -> None:
        """Make a stopped node listen on `port` at its next start."""
        self.ports.released_marker.unlink(missing_ok=True)

    # ------------------------------------------------------------ the process

    def _spawn(self) -> subprocess.Popen:
        server = _server()
        is_kept = self.folder == LOCAL_NODE.resolve()
        if find_previous_location(self.folder):  # one that check_folder() has let pass
            update_stored_paths(self.folder)
        self._setup.write_configuration(self._ask_version)
        self._log_offset = len(self.log())
        processes.raise_open_file_limit(MAX_OPEN_FILES)  # the node inherits it
        environment = self._setup.environment()
        environment["ERL_AFLAGS"] = " ".join(self._setup.flags_before_boot())
        (self.folder / "data").mkdir(exist_ok=True)
        self._started_in_file.write_text(str(self.folder), encoding="utf-8")
        with open(self.folder / "console.log", "wb") as output:
            process = subprocess.Popen(
                command_line([str(server)]),
                env=environment,
                cwd=self.folder,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                **processes.new_process_group_options(outlives_terminal=is_kept),
            )
        (self.folder / "pid").write_text(str(process.pid), encoding="utf-8")
        if is_kept:  # With these copies, stray_node() finds the node after its folder is deleted.
            runtime = runtime_folder(self.folder)
            for name in "ports.json", "pid":
                write_private_file(runtime / name, read_or_empty(self.folder / name))
            # `broker down` may stop it from outside, and takes a zombie for alive without /proc.
            threading.Thread(target=process.wait, daemon=True).start()
        return process

    def _ask_version(self) -> str:
        """Return the version of the installed RabbitMQ. Erlang may print a warning before it."""
        return self.ctl("version").strip().rpartition("\n")[2]

    @property
    def _broker_pid_file(self) -> Path:
        return self.folder / "data" / f"{self.name}@localhost.pid"

    def _broker_pid(self) -> int:
        """Return the pid of the Erlang VM. Raises ProcessLookupError.

        On Windows it differs from `pid`, which belongs to the start script."""
        pid = read_or_empty(self._broker_pid_file) if WINDOWS else self.pid
        if not pid:
            raise ProcessLookupError
        return int(pid)

    def _wait_for_exit(self) -> None:
        if not wait_until(lambda: self.pid is None, STOP_TIMEOUT_S):
            raise NodeError(
                f"El nodo privado de RabbitMQ no terminó en {STOP_TIMEOUT_S} s"
                f" (log: {self.folder / 'broker.log'})."
            )
        self._process = None


def local_node() -> Node | None:
    """Return the node of `kit.py broker up`, running or not, or None if it was never created."""
    return Node(LOCAL_NODE) if (LOCAL_NODE / "ports.json").exists() else None


def stray_node() -> Node | None:
    """Return the node of `kit.py broker up` if it runs, and its folder was deleted or moved."""
    runtime = runtime_folder(LOCAL_NODE)
    is_whole = all((LOCAL_NODE / name).exists() for name in ("ports.json", "data"))
    pid = _read_pid(runtime)
    if pid and not (is_whole and pid == _read_pid(LOCAL_NODE)) and Node(runtime).running:
        return Node(runtime)
    node = local_node()
    has_moved = node and not os.path.exists(node.started_in / "ports.json")
    return node if node and has_moved and node.running else None


def refuse_stray_node() -> None:
    """Raise NodeError if there is a stray_node(): it still answers, but cannot store anything."""
    if node := stray_node():
        raise NodeError(
            f"El nodo privado de RabbitMQ (proceso {node.pid}) sigue en marcha, pero su carpeta se"
            " ha borrado o movido, y ya no puede guardar mensajes: páralo con python kit.py broker"
            " down, y arráncalo de nuevo."
        )


@contextmanager
def new_node(folder: Path, configuration: str = "", stock: bool = False) -> Iterator[Node]:
    """Yield a started node, and delete it afterwards.

    If another program takes one of its ports before it starts, try again with other ports."""
    for attempt in range(1, MAX_START_ATTEMPTS + 1):
        # Closing the node deletes its folder, so the next attempt chooses new ports.
        with Node(folder, configuration=configuration, stock=stock) as node:
            try:
                node.start()
            except PortTaken:
                if attempt == MAX_START_ATTEMPTS:
                    raise
                continue
            yield node
            return


def _read_pid(folder: Path) -> int:
    """Return the saved process id, or 0 if its file is missing or damaged."""
    try:
        return int((folder / "pid").read_text(encoding="utf-8"))
    except OSError, ValueError:
        return 0


def _server() -> Path:
    server = find_server()
    if server is None:
        raise NodeError("No se encontró rabbitmq-server en este equipo.")
    return server
