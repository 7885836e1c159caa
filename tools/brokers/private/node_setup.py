"""What a private node starts with: its configuration files, its environment and its flags."""

import os
import socket
from collections.abc import Callable, Iterator
from pathlib import Path

from tools.brokers.private import erlang, portable
from tools.brokers.private.node_folder import breaks_disk_monitor, erlang_cookie_folder
from tools.brokers.private.node_ports import NodePorts
from tools.system.files import write_private_file

WINDOWS = os.name == "nt"
MAX_COUNT_AGE_MS = 1000  # of the message counts read with disable_stats and enable_queue_totals
# This permits a plain queue_declare("x") (docs/facts.md, broker 17). It is not in rabbitmq.conf,
# because a RabbitMQ that does not know a setting of that file does not start.
TRANSIENT_QUEUES = "#{transient_nonexcl_queues=>true}"
QUEUE_TICKER = Path(__file__).with_name("queue_ticker.erl")
DEAD_LETTER_WORKERS = Path(__file__).with_name("dead_letter_workers.erl")
MODULE_LOADER = Path(__file__).with_name("module_loader.erl")


class NodeSetup:
    """`configuration` and `stock` are the arguments of Node."""

    def __init__(self, folder: Path, ports: NodePorts, configuration: str, stock: bool) -> None:
        self._folder = folder
        self._ports = ports
        self._configuration = configuration
        self._is_stock = stock
        self._has_workarounds = not stock and not WINDOWS
        self._resolver_file = folder / "inetrc"

    def write_configuration(self, ask_version: Callable[[], str]) -> None:
        (self._folder / "enabled_plugins").write_text("[rabbitmq_management].\n", encoding="utf-8")
        (self._folder / "rabbitmq.conf").write_text(
            "management.tcp.ip = 127.0.0.1\n"
            f"management.tcp.port = {self._ports.management}\n"
            # The default of 512 MiB is too much for a laptop that runs tests.
            "raft.wal_max_size_bytes = 67108864\n" + self._configuration,
            encoding="utf-8",
        )
        # The login goes here because rabbitmq.conf cannot express every character of a password.
        advanced = {
            "default_user": erlang.binary(self._ports.user),
            "default_pass": erlang.binary(self._ports.password),
        }
        if not self._is_stock:
            advanced["permit_deprecated_features"] = TRANSIENT_QUEUES
        if breaks_disk_monitor(self._folder, ask_version):
            advanced["disk_monitor_failure_retries"] = "0"  # The monitor then never starts.
        terms = ", ".join(f"{{{name}, {value}}}" for name, value in advanced.items())
        write_private_file(self._folder / "advanced.config", f"[{{rabbit, [{terms}]}}].\n")
        if not WINDOWS:
            self._resolver_file.write_text(_resolver_configuration(), encoding="utf-8")

    def environment(self) -> dict[str, str]:
        inherited = {
            key: value
            for key, value in os.environ.items()
            if not key.startswith(("RABBITMQ_", "ERL_", "NOTIFY_SOCKET"))
        }
        if self._resolver_file.exists():  # not on Windows, nor if an earlier release started it
            inherited["ERL_INETRC"] = str(self._resolver_file)
        folder = self._folder
        home = erlang_cookie_folder(folder)
        return {
            **inherited,
            **portable.erlang_environment(),
            # Erlang stores its cookie in the home folder.
            "HOME": str(home),
            "HOMEDRIVE": home.drive,
            "HOMEPATH": str(home)[len(home.drive) :],
            "RABBITMQ_NODENAME": f"{self._ports.node_name}@localhost",
            "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1",
            "RABBITMQ_NODE_PORT": str(self._ports.listening),
            "RABBITMQ_DIST_PORT": str(self._ports.distribution),
            "RABBITMQ_MNESIA_BASE": str(folder / "data"),
            "RABBITMQ_LOG_BASE": str(folder),
            "RABBITMQ_LOGS": str(folder / "broker.log"),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(folder / "enabled_plugins"),
            "RABBITMQ_CONFIG_FILE": str(folder / "rabbitmq.conf"),
            "RABBITMQ_ADVANCED_CONFIG_FILE": str(folder / "advanced.config"),
            "RABBITMQ_CONF_ENV_FILE": str(folder / "not-there.conf"),
            # Leave the schedulers unbound. By default, every node binds to the first core.
            "RABBITMQ_SCHEDULER_BIND_TYPE": "u",
            "ERL_EPMD_PORT": str(self._ports.epmd),
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": " ".join(self._erlang_flags()),
            # This makes the start script exec the broker, so that signals reach the broker itself.
            "RUNNING_UNDER_SYSTEMD": "true",
        }

    def flags_before_boot(self) -> Iterator[str]:
        """Unlike those of _erlang_flags(), these flags run before RabbitMQ boots."""
        if self._has_workarounds:
            yield f"-eval ({erlang.function(MODULE_LOADER)})()"
            yield erlang.spawn_flag(DEAD_LETTER_WORKERS, "")

    def _erlang_flags(self) -> Iterator[str]:
        yield "+sbwt none"
        yield "-kernel inet_dist_use_interface {127,0,0,1}"
        yield f"-rabbit quorum_tick_interval {MAX_COUNT_AGE_MS}"
        if self._has_workarounds:
            yield erlang.spawn_flag(QUEUE_TICKER, str(MAX_COUNT_AGE_MS))
        if self._ports.released_marker.exists():
            yield f"-eval catch{self._ports.keeper_call()}"


def _resolver_configuration() -> str:
    """Tell Erlang this computer's names, which can take 35 s to look up on a Mac.

    RabbitMQ asks for them as it starts, and for each connection (docs/facts.md, broker 43)."""
    host = socket.gethostname()
    names = dict.fromkeys(["localhost", host, host.partition(".")[0]])
    listed = ",".join(map(erlang.string, names))
    return f"{{host, {{127,0,0,1}}, [{listed}]}}.\n{{lookup, [file, native]}}.\n"
