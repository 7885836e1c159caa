"""Start the broker that the tests share: a private node or, without RabbitMQ, a container.

`kit.py test` and a plain `pytest` both get it here. It is never a broker that was already running.
"""

import os
import shutil
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from terminal import console
from tools.brokers import discovery
from tools.brokers.control.node_errors import NodeError
from tools.brokers.kinds import compose
from tools.brokers.kinds.base import NoBroker
from tools.brokers.kinds.container import Container, temporary_container
from tools.brokers.private.install import find_server
from tools.brokers.private.node import Node, new_node

RAM_DISK_FOLDER = Path("/dev/shm")  # Linux has it
MIN_FREE_BYTES = 2 * 1024**3  # a container, or a machine with little memory, has less there
STARTING_CONTAINER = (
    "Arrancando con Docker un RabbitMQ solo para las pruebas (la primera vez descarga la imagen)…"
)
NO_BROKER = """No se han ejecutado las pruebas que necesitan un broker.
Arrancan el suyo, y nunca usan uno que ya esté en marcha. Resuelve uno de estos dos problemas:
  - {docker_problem}
  - RabbitMQ no está instalado. Con apt-get y permisos de administrador, o con Homebrew, lo instala
    python3 kit.py test --yes. Para Windows, mira docs/estudiantes/instalar.md."""


@contextmanager
def new_shared_broker(install: Callable[[], bool] | None = None) -> Iterator[Node | Container]:
    """Yield a started broker, and remove it afterwards. Raises NoBroker or NodeError.

    If Docker cannot start one either, install() is called. It returns whether RabbitMQ is there."""
    with ExitStack() as stack:
        yield _start_node_or_container(stack, install)


def _start_node_or_container(
    stack: ExitStack, install: Callable[[], bool] | None
) -> Node | Container:
    if not find_server():
        try:
            return _start_container(stack)
        except NodeError as problem:
            if not (install and install()):
                raise NoBroker(NO_BROKER.format(docker_problem=problem)) from None
    console.print_line(discovery.STARTING)
    return stack.enter_context(new_node(create_shared_node_folder(), stock=True))


def _start_container(stack: ExitStack) -> Container:
    if problem := compose.find_engine_problem():
        clause = problem.value
        raise NodeError(f"{clause[0].upper()}{clause[1:]}.")
    console.print_line(STARTING_CONTAINER)
    return stack.enter_context(temporary_container())


def create_shared_node_folder() -> Path:
    """Create a temporary folder for the tests' node, in memory if there is room.

    The tests create and delete thousands of quorum queues, and each of them waits for the
    disk several times.
    """
    has_room = (
        os.access(RAM_DISK_FOLDER, os.W_OK)
        and shutil.disk_usage(RAM_DISK_FOLDER).free > MIN_FREE_BYTES
    )
    return Path(tempfile.mkdtemp(prefix="kit-test-", dir=RAM_DISK_FOLDER if has_room else None))
