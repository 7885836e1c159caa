"""A private RabbitMQ node, run from the `rabbitmq-server` of this machine (3.9 to 4.3).

It has its own ports, data folder and epmd, and listens on 127.0.0.1 only. It can be killed, frozen
and restarted without affecting any other broker:

    with new_node(Path("/tmp/my-node")) as node:
        connect_to(node.url)

Standard library only.
"""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from terminal import config, console
from terminal.cli import EXIT_NO_BROKER
from terminal.config import ROOT, KitError
from terminal.management import ManagementClient
from terminal.urls import BrokerUrl
from tools.brokers import epmd, known_logins, portable
from tools.brokers.install import find_server
from tools.brokers.node_folder import (
    breaks_disk_monitor,
    breaks_restart,
    erlang_cookie_folder,
    find_previous_location,
    has_wildcard_syntax,
    runtime_folder,
    update_stored_paths,
)
from tools.brokers.probes import answers_amqp
from tools.system import processes
from tools.system.files import make_private, read_or_empty, write_private_file
from tools.system.ports import can_connect, free_port, is_free
from tools.system.shell import command_line
from tools.system.wait import wait_until

LOCAL_NODE = ROOT / ".state" / "broker"  # the folder of the node of `kit.py broker up`
START_TIMEOUT_S = 180  # a start needs about 10 s of CPU, which a busy machine gives slowly
STOP_TIMEOUT_S = 60
HTTP_TIMEOUT_S = 30
CTL_TIMEOUT_S = 120
BOARD_TIMEOUT_S = 10  # for the board to close the port of a node that has stopped
POLL_S = 0.1
MAX_START_ATTEMPTS = 4  # of a new node whose ports are taken
# A node needs a file for each connection and several for each queue, and a Mac's terminal allows
# 256. Every macOS grants this many. With a huge limit, Erlang would reserve much memory.
MAX_OPEN_FILES = 10_240
MAX_COUNT_AGE_MS = 1000  # of the message counts read with disable_stats and enable_queue_totals
MAX_CLASS_MESSAGE_BYTES = 1_048_576  # the kit's own messages have at most 256 KiB
# This permits a plain queue_declare("x") (docs/facts.md, broker 17). It is not in rabbitmq.conf,
# because a RabbitMQ that does not know a setting of that file does not start.
TRANSIENT_QUEUES = "#{transient_nonexcl_queues=>true}"
PORT_USES = {
    "port": "AMQP",
    "management": "página de gestión",
    "distribution": "entre nodos",
    "epmd": "epmd, los nombres de los nodos",
}
ERROR_PREFIX = re.compile(r"^.*\[error\] (<[\d.]+> )?")
ERLANG_ADDRESS = re.compile(r"\{(\d+),(\d+),(\d+),(\d+)\}")
WINDOWS = os.name == "nt"
PORT_KEEPER = Path(__file__).with_name("port_keeper.erl")
CLASS_LISTENER = Path(__file__).with_name("class_listener.erl")
QUEUE_TICKER = Path(__file__).with_name("queue_ticker.erl")
DEAD_LETTER_WORKERS = Path(__file__).with_name("dead_letter_workers.erl")
MODULE_LOADER = Path(__file__).with_name("module_loader.erl")


class NodeError(KitError):
    """A private node did not start, stop or answer."""

    exit_code = EXIT_NO_BROKER


class PortTaken(NodeError):
    """Another program listens on one of the node's ports."""


class OldData(NodeError):
    """An older RabbitMQ wrote the node's data, and the installed one cannot read it."""


class MovedData(NodeError):
    """The node's data was written in another folder, and the installed RabbitMQ needs it there."""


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
        self._released_marker = self.folder / "made-room"  # exists while `port` is released
        self._class_host_file = self.folder / "class-host"
        self._resolver_file = self.folder / "inetrc"
        self._started_in_file = self.folder / "started-in"
        self._legacy_start_call = self.folder / "at-start.erl"
        ports_file = self.folder / "ports.json"
        if ports_file.exists():
            saved = _read_ports(ports_file)
        else:
            saved = {
                "port": port or free_port(),
                "management": management_port or free_port(),
                "distribution": free_port(),
                "epmd": epmd_port or free_port(),
                "user": user,
                "password": password,
            }
        if "inner" not in saved:  # a new node, or one of an early release
            saved["inner"] = free_port()
            write_private_file(ports_file, json.dumps(saved))
        self._ports = saved
        self.port: int = saved["port"]
        self.inner_port: int = saved["inner"]  # it listens here after release_port()
        self.management_port: int = saved["management"]
        self.name = f"kit-{self.port}"
        self._user = saved.get("user", "guest")
        self._password = saved.get("password", "guest")
        self._local_users = "guest", self._user  # a class's computers cannot log in as these
        self.url = BrokerUrl(f"amqp://127.0.0.1:{self.port}/%2F").with_login(
            self._user, self._password
        )
        self.management_url = f"http://127.0.0.1:{self.management_port}"
        self.management = ManagementClient.for_url(
            self.url, self.management_url, timeout_s=HTTP_TIMEOUT_S
        )
        self._configuration = configuration
        self._is_stock = stock
        self._has_workarounds = not stock and not WINDOWS
        self._log_offset = 0  # where the latest start begins in the log
        self._process: subprocess.Popen | None = None

    def __enter__(self) -> "Node":
        """Make this a temporary node: it is deleted with the block, or if this program dies."""
        self._reaper = start_reaper("node", str(self.folder))
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
        with self._reaper:
            processes.kill(self._reaper.pid)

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
        return can_connect("127.0.0.1", self._ports["distribution"])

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
            self.check_ports()
            self._process = self._spawn()
        if not self.answers_within(timeout):
            self.kill()
            self.check_ports()  # another program may have taken one in the meantime
            error = self._first_error()
            log = self.folder / ("broker.log" if self.log()[self._log_offset :] else "console.log")
            raise _error_class(error)(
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

    def check_ports(self) -> None:
        """Raise PortTaken if another program uses a port of this stopped node."""
        if self.has_released_port():  # the board closes the port when it notices the stop
            wait_until(lambda: is_free(self.port), BOARD_TIMEOUT_S, POLL_S)
        for name, use in PORT_USES.items():
            port = self._ports[name]
            # The node can share an epmd that an earlier start or another cluster member left.
            if not is_free(port) and not (name == "epmd" and epmd.is_answering(port)):
                raise PortTaken(
                    f"Otro programa usa el puerto {port} ({use}) del nodo privado de RabbitMQ:"
                    f" cierra ese programa y repite el comando, o borra la carpeta {self.folder},"
                    " con sus mensajes, y el nodo nuevo usará otro puerto."
                )

    def kill(self) -> None:
        """Kill the node without a clean shutdown (SIGKILL to its process group)."""
        pid = self.pid
        if pid is None or not self.running:
            return
        processes.kill(pid)
        # Its ports stay in use for a moment after the process has gone.
        wait_until(lambda: is_free(self._ports["distribution"]), STOP_TIMEOUT_S)
        self._wait_for_exit()

    def stop(self) -> None:
        """Shut the node down cleanly: it closes its connections and writes its data.

        If it has not exited in time, kill it and say so."""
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
            epmd.stop(self._ports["epmd"])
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
            return run_ctl([program], args, self._environment(), timeout=timeout)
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
        self._released_marker.touch()
        if self.running:
            self.ctl("eval", self._port_keeper_call() + ".")

    def has_released_port(self) -> bool:
        return self._released_marker.exists()

    @property
    def _listening_port(self) -> int:
        return self.inner_port if self.has_released_port() else self.port

    def cancel_release(self) -> None:
        """Make a stopped node listen on `port` at its next start."""
        self._released_marker.unlink(missing_ok=True)

    def _port_keeper_call(self) -> str:
        marker = _erlang_string(str(self._released_marker))
        return f"({_erlang_function(PORT_KEEPER)})({self.port},{self.inner_port},{marker})"

    # ------------------------------------------------------------ listening for a class

    @property
    def class_host(self) -> str:
        """The IPv4 address that listen_for_class() was last given, or "" if there is none."""
        if self._legacy_start_call.exists():
            # Earlier releases stored the whole call, with the path of a source file that has since
            # moved. Only the address in it is still valid.
            match = ERLANG_ADDRESS.search(read_or_empty(self._legacy_start_call))
            return ".".join(match.groups()) if match else ""
        return read_or_empty(self._class_host_file).strip()

    def listen_for_class(self, host: str) -> None:
        """Also listen at this address, until the node stops, and remember it. With "", forget it.

        Raises PortTaken or KitError."""
        if host:
            try:
                known_logins.ensure_no_default_logins(
                    self.ctl, self._listening_port, self._password_advice, self._local_users
                )
            except KitError:
                self._set_class_listener("")
                raise
        self._set_class_listener(host)
        self._class_host_file.write_text(host, encoding="utf-8")
        self._legacy_start_call.unlink(missing_ok=True)

    def _password_advice(self, user: str) -> str:
        """A plain rabbitmqctl does not reach a private node, so the advice names its page."""
        return (
            f"Dale otra contraseña en {self.management_url}/#/users/{user}, o borra ahí esa"
            " cuenta, y ejecuta python kit.py classroom up."
        )

    def _set_class_listener(self, host: str) -> None:
        address = "{" + host.replace(".", ",") + "}" if host else "none"
        users = f"[{','.join(map(_erlang_string, self._local_users))}]"
        arguments = f"{address},{self.port},{self.management_port},{users}"
        function = _erlang_function(CLASS_LISTENER)
        answer = self.ctl("eval", f"({function})({arguments},{MAX_CLASS_MESSAGE_BYTES}).")
        if "eaddrinuse" in answer:
            raise PortTaken(
                f"Otro programa usa en {host} el puerto {self.port} o el {self.management_port},"
                " por los que entrarían los estudiantes: ciérralo y repite el comando."
            )
        if answer.strip().splitlines()[-1:] != ["ok"]:  # Erlang may print a warning first.
            raise KitError(
                f"El broker no pudo abrirse a la red del aula: {' '.join(answer.split())[:200]}"
            )

    # ------------------------------------------------------------ the process

    def _spawn(self) -> subprocess.Popen:
        server = _server()
        is_kept = self.folder == LOCAL_NODE.resolve()
        if find_previous_location(self.folder):  # one that check_folder() has let pass
            update_stored_paths(self.folder)
        self._write_configuration()
        self._log_offset = len(self.log())
        processes.raise_open_file_limit(MAX_OPEN_FILES)  # the node inherits it
        environment = self._environment() | {"ERL_AFLAGS": " ".join(self._flags_before_boot())}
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

    def _write_configuration(self) -> None:
        (self.folder / "enabled_plugins").write_text("[rabbitmq_management].\n", encoding="utf-8")
        (self.folder / "rabbitmq.conf").write_text(
            "management.tcp.ip = 127.0.0.1\n"
            f"management.tcp.port = {self.management_port}\n"
            # The default of 512 MiB is too much for a laptop that runs tests.
            "raft.wal_max_size_bytes = 67108864\n" + self._configuration,
            encoding="utf-8",
        )
        # The login goes here because rabbitmq.conf cannot express every character of a password.
        advanced = {
            "default_user": _erlang_binary(self._user),
            "default_pass": _erlang_binary(self._password),
        }
        if not self._is_stock:
            advanced["permit_deprecated_features"] = TRANSIENT_QUEUES
        if breaks_disk_monitor(self.folder, self._ask_version):
            advanced["disk_monitor_failure_retries"] = "0"  # The monitor then never starts.
        terms = ", ".join(f"{{{name}, {value}}}" for name, value in advanced.items())
        write_private_file(self.folder / "advanced.config", f"[{{rabbit, [{terms}]}}].\n")
        if not WINDOWS:
            self._resolver_file.write_text(_resolver_configuration(), encoding="utf-8")

    def _environment(self) -> dict[str, str]:
        inherited = {
            key: value
            for key, value in os.environ.items()
            if not key.startswith(("RABBITMQ_", "ERL_", "NOTIFY_SOCKET"))
        }
        if self._resolver_file.exists():  # not on Windows, nor if an earlier release started it
            inherited["ERL_INETRC"] = str(self._resolver_file)
        folder = self.folder
        home = erlang_cookie_folder(folder)
        return {
            **inherited,
            **portable.erlang_environment(),
            # Erlang stores its cookie in the home folder.
            "HOME": str(home),
            "HOMEDRIVE": home.drive,
            "HOMEPATH": str(home)[len(home.drive) :],
            "RABBITMQ_NODENAME": f"{self.name}@localhost",
            "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1",
            "RABBITMQ_NODE_PORT": str(self._listening_port),
            "RABBITMQ_DIST_PORT": str(self._ports["distribution"]),
            "RABBITMQ_MNESIA_BASE": str(folder / "data"),
            "RABBITMQ_LOG_BASE": str(folder),
            "RABBITMQ_LOGS": str(folder / "broker.log"),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(folder / "enabled_plugins"),
            "RABBITMQ_CONFIG_FILE": str(folder / "rabbitmq.conf"),
            "RABBITMQ_ADVANCED_CONFIG_FILE": str(folder / "advanced.config"),
            "RABBITMQ_CONF_ENV_FILE": str(folder / "not-there.conf"),
            # Leave the schedulers unbound. By default, every node binds to the first core.
            "RABBITMQ_SCHEDULER_BIND_TYPE": "u",
            "ERL_EPMD_PORT": str(self._ports["epmd"]),
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": " ".join(self._erlang_flags()),
            # This makes the start script exec the broker, so that signals reach the broker itself.
            "RUNNING_UNDER_SYSTEMD": "true",
        }

    def _flags_before_boot(self) -> Iterator[str]:
        """Unlike those of _erlang_flags(), these flags run before RabbitMQ boots."""
        if self._has_workarounds:
            yield f"-eval ({_erlang_function(MODULE_LOADER)})()"
            yield _spawn_flag(DEAD_LETTER_WORKERS, "")

    def _erlang_flags(self) -> Iterator[str]:
        yield "+sbwt none"
        yield "-kernel inet_dist_use_interface {127,0,0,1}"
        yield f"-rabbit quorum_tick_interval {MAX_COUNT_AGE_MS}"
        if self._has_workarounds:
            yield _spawn_flag(QUEUE_TICKER, str(MAX_COUNT_AGE_MS))
        if self.has_released_port():
            yield f"-eval catch{self._port_keeper_call()}"

    def _broker_pid(self) -> int:
        """Return the pid of the Erlang VM. Raises ProcessLookupError.

        On Windows it differs from `pid`, which belongs to the start script."""
        pid_file = self.folder / "data" / f"{self.name}@localhost.pid"
        pid = read_or_empty(pid_file) if WINDOWS else self.pid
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

    def _first_error(self) -> str:
        """Return the first error logged by the latest start, or else its last line of output."""
        output = self.log()[self._log_offset :] + read_or_empty(self.folder / "console.log")
        lines = output.splitlines()
        errors = [line for line in lines if ERROR_PREFIX.search(line)]
        texts = (ERROR_PREFIX.sub("", line).strip() for line in errors or reversed(lines))
        # Skip banners such as "BOOT FAILED".
        return next((text for text in texts if any(map(str.islower, text))), "sin log")


def start_reaper(kind: str, name: str) -> subprocess.Popen:
    """Start the process that removes a "node" or a "container" when this program has ended."""
    return subprocess.Popen(
        [sys.executable, "-m", "tools.brokers._reaper", kind, name],
        cwd=ROOT,
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        **processes.new_process_group_options(outlives_terminal=True),
    )


def run_ctl(
    program: list[str],
    arguments: Sequence[str],
    environment: dict[str, str],
    text: str = "",
    timeout: float = CTL_TIMEOUT_S,
) -> str:
    """Run a rabbitmqctl with `text` as its input, and return its output. Raises NodeError."""
    try:
        done = subprocess.run(
            command_line([*program, *arguments]),
            cwd=config.ROOT,
            env=environment,
            input=text,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=timeout,
        )
    except subprocess.TimeoutExpired:
        raise NodeError(f"rabbitmqctl {arguments[0]} no contestó en {timeout:g} s.") from None
    if done.returncode != 0:
        raise NodeError(f"rabbitmqctl {arguments[0]}: {done.stderr or done.stdout}")
    return done.stdout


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
    except (OSError, ValueError):
        return 0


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


def _resolver_configuration() -> str:
    """Tell Erlang this computer's names, which can take 35 s to look up on a Mac.

    RabbitMQ asks for them as it starts, and for each connection (docs/facts.md, broker 43)."""
    host = socket.gethostname()
    names = dict.fromkeys(["localhost", host, host.partition(".")[0]])
    listed = ",".join(map(_erlang_string, names))
    return f"{{host, {{127,0,0,1}}, [{listed}]}}.\n{{lookup, [file, native]}}.\n"


def _error_class(logged: str) -> type[NodeError]:
    if "required feature flag not enabled" in logged:
        return OldData
    return PortTaken if "eaddrinuse" in logged else NodeError


def _server() -> Path:
    server = find_server()
    if server is None:
        raise NodeError("No se encontró rabbitmq-server en este equipo.")
    return server


# Erlang expressions pass through the shell scripts that start RabbitMQ, so these functions write
# them without spaces or quotes.


def _spawn_flag(file: Path, arguments: str) -> str:
    """Return the flag that runs the function in an .erl file in a process of its own."""
    return f"-eval spawn(erlang,apply,[{_erlang_function(file)},[{arguments}]])"


def _erlang_function(file: Path) -> str:
    """Return an expression that evaluates to the function in an .erl file."""
    return f"element(2,file:script({_erlang_string(str(file))}))"


def _erlang_string(text: str) -> str:
    return f"[{','.join(str(ord(letter)) for letter in text)}]"


def _erlang_binary(text: str) -> str:
    """Return a literal for a configuration file. A shell would take its << for a redirection."""
    return f"<<{','.join(map(str, text.encode()))}>>"
