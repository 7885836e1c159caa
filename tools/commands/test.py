"""`kit.py test`: run pytest on private brokers, which the tests may kill.

The markers that select the tests are set in tests/support/selection.py.
"""

import compileall
import os
import subprocess
import sys
from argparse import Namespace
from collections import Counter
from collections.abc import Sequence
from pathlib import PurePosixPath

from terminal import console, questions
from terminal.broker.greeting import require_quorum_queues
from terminal.config import ROOT, KitError
from terminal.exit_codes import EXIT_CHECK_FAILED, EXIT_INTERRUPTED, EXIT_NO_BROKER, EXIT_OK
from terminal.namesakes import PACKAGES
from tools.brokers import discovery
from tools.brokers.for_tests import new_shared_broker
from tools.brokers.kinds.base import NoBroker
from tools.brokers.kinds.container import Container
from tools.brokers.private.node import Node
from tools.commands.reach import changed_files, find_affected_tests, find_tests
from tools.system import dev_tools

# Tests wait much of the time, so each core gets two workers. With more, a node on a slow machine
# gets so little CPU that its confirms time out.
WORKERS = min(6, 2 * (os.process_cpu_count() or 1))
# A quick test runs fewer programs at a time.
QUICK_WORKERS = min(6, 3 * (os.process_cpu_count() or 1))
SHARED_NODE = "KIT_TEST_NODE"  # environment variable: the folder of the node that workers share
SHARED_CONTAINER = "KIT_TEST_CONTAINER"  # in its place: the name and the two ports of a container
COMPILED = (*PACKAGES, "tools")
LEFT_OUT = """No se han ejecutado estas pruebas:
  - las lentas, y las que necesitan Chromium, Firefox, PostgreSQL, Docker o un servidor de correo;
  - las que prueban con un broker el tablero, el juez, la clase, los comandos y las páginas{faults}.
Para ejecutarlas todas: python3 kit.py test --yes --all"""
FAULTS = ";\n  - las que matan procesos y brokers para buscar pérdidas (--faults las añade)"
NO_CHANGE = """No se ha ejecutado ninguna prueba: nada ha cambiado desde {commit}.
Para probar los commits de tu rama: python3 kit.py test --changed main"""
NO_NODES = """No se han ejecutado las pruebas que necesitan RabbitMQ instalado en este equipo.
Con apt-get y permisos de administrador, o con Homebrew, este mismo comando lo instala con --yes.
Para Windows, mira docs/estudiantes/instalar.md."""
NO_FAULTS = "No se han ejecutado las pruebas que matan procesos y brokers (--faults las añade)."


def run(arguments: Namespace) -> int:
    """Run pytest and return its exit code."""
    discovery.stop_it_on_signals()
    if arguments.changed:
        return run_changed(arguments)
    code = run_tests(arguments)
    if is_quick(arguments) and code != EXIT_INTERRUPTED:
        console.print_line(LEFT_OUT.format(faults="" if arguments.faults else FAULTS))
    return code


def run_changed(arguments: Namespace) -> int:
    """Run the test files that the changes can reach, and say which were left out."""
    changes = changed_files(ROOT, arguments.changed)
    if not changes:
        console.print_line(NO_CHANGE.format(commit=arguments.changed))
        return EXIT_CHECK_FAILED
    tests = find_tests(ROOT)
    reached: set[str] = set()
    for change in changes:
        reached |= find_affected_tests(change, tests)
        if reached == tests:
            console.print_line(f"Con el cambio en {change}, puede fallar cualquier prueba.")
            break
    console.print_line(f"Se ejecutan {len(reached)} de {len(tests)} archivos de pruebas.")
    code = run_tests(arguments, sorted(reached))
    if code != EXIT_INTERRUPTED:
        print_unreached(tests - reached)
        if not (arguments.faults or arguments.all):
            console.print_line(NO_FAULTS)
    return code


def print_unreached(files: set[str]) -> None:
    if files:
        console.print_line("No se han ejecutado los archivos a los que no afectan los cambios:")
    for folder, count in sorted(Counter(PurePosixPath(file).parent for file in files).items()):
        console.print_line(f"  - {count} de {folder}/")


def run_tests(arguments: Namespace, files: Sequence[str] = ()) -> int:
    """Return pytest's exit code. Without a broker, run what needs none, and then raise NoBroker."""
    install_tools(arguments)
    for package in COMPILED:  # with PYTHONDONTWRITEBYTECODE, each script would compile it again
        compileall.compile_dir(ROOT / package, quiet=2)
    try:
        return run_with_broker(arguments, files)
    except NoBroker:
        console.print_line("No hay broker: se ejecutan solo las pruebas que no lo necesitan.")
        options = pytest_options(arguments, has_broker=False)
        if run_pytest([*worker_options(arguments), *options, *files]) == EXIT_INTERRUPTED:
            return EXIT_INTERRUPTED
        raise


def run_with_broker(arguments: Namespace, files: Sequence[str]) -> int:
    """Return the exit code of the run. Raises NoBroker before any test has run."""
    options = [*pytest_options(arguments), *files]
    if is_quick(arguments) and not arguments.faults:
        # A container is enough for these tests, so installing RabbitMQ is the last resort.
        shared_broker = new_shared_broker(install=lambda: ensure_server(arguments.yes))
    else:
        has_server = ensure_server(arguments.yes)
        if has_server and has_chosen_tests(arguments):
            return run_pytest(options)  # pytest starts a node if one of them needs it.
        shared_broker = new_shared_broker()
    # Starting a broker costs as much as fifty tests, so the workers share one that no test kills.
    with shared_broker as broker:
        require_quorum_queues(broker.url, "ejecutar las pruebas")
        code = run_pytest([*worker_options(arguments), *options], variables_for(broker))
    needs_nodes = arguments.all or arguments.faults or arguments.only_broker
    if needs_nodes and isinstance(broker, Container) and code == EXIT_OK:
        console.print_error(NO_NODES)
        return EXIT_NO_BROKER
    return code


def ensure_server(yes: bool) -> bool:
    """Install RabbitMQ if it is missing and the user agrees. Return whether it is installed."""
    try:
        discovery.require_server(yes)
    except NoBroker:  # Its advice is for the demo, which can use more kinds of broker.
        return False
    except KitError as error:
        console.print_error(str(error))
        return False
    return True


def variables_for(broker: Node | Container) -> dict[str, str]:
    """Return the environment variables with which a pytest finds this broker."""
    if isinstance(broker, Container):
        return {SHARED_CONTAINER: f"{broker.name} {broker.port} {broker.management_port}"}
    return {SHARED_NODE: str(broker.folder)}


def has_chosen_tests(arguments: Namespace) -> bool:
    return bool(arguments.pytest) and not arguments.all


def is_quick(arguments: Namespace) -> bool:
    return not (arguments.all or arguments.only_broker or arguments.changed or arguments.pytest)


def install_tools(arguments: Namespace) -> None:
    """Install what this run needs besides RabbitMQ, with --yes or after asking."""
    required = dev_tools.XDIST | (dev_tools.RERUNS if arguments.rerun_failed else {})
    programs = []
    if arguments.all or arguments.only_broker:
        required |= dev_tools.EXTRAS
        programs = dev_tools.missing_apt_packages()
    packages = dev_tools.missing_python_packages(required)
    if programs:
        console.print_line(f"Estas pruebas instalan con apt-get: {', '.join(programs)}.")
    if packages:
        console.print_line(f"Estas pruebas instalan en .venv, con pip: {', '.join(packages)}.")
    if (programs or packages) and (arguments.yes or questions.confirm("¿Instalarlo?")):
        dev_tools.install(programs, packages)
    elif programs or packages:
        console.print_line("No se instala nada; con --yes se instala sin preguntar.")


def pytest_options(arguments: Namespace, has_broker: bool = True) -> list[str]:
    options = []
    if is_quick(arguments):
        options += ["-m", "quick or faults" if has_broker else "(quick or faults) and not broker"]
    elif not has_broker:
        options += ["-m", "not broker"]
    if arguments.faults or arguments.all:
        options.append("--faults")
    if arguments.only_broker:
        options.append("--only-broker")
    if arguments.rerun_failed:
        options += rerun_options()
    return options + arguments.pytest


def rerun_options() -> list[str]:
    """Enable the plugin that repeats the tests marked `flaky`; pyproject.toml disables it."""
    if dev_tools.missing_python_packages(dev_tools.RERUNS):
        console.print_line("Falta pytest-rerunfailures: no se repite ninguna prueba.")
        return []
    return ["-p", "rerunfailures", "-raR"]


def worker_options(arguments: Namespace) -> list[str]:
    if has_chosen_tests(arguments):  # For a few tests, workers would not pay off.
        return []
    if is_quick(arguments) and not arguments.faults:
        return parallel_options(QUICK_WORKERS)
    return parallel_options(WORKERS)


def parallel_options(workers: int) -> list[str]:
    """Give each worker one whole file after another, in the order of collection."""
    if dev_tools.missing_python_packages(dev_tools.XDIST):
        console.print_line("Falta pytest-xdist: las pruebas van una tras otra, y tardan más.")
        return []
    return [f"-n{workers}", "--dist=loadfile", "--no-loadscope-reorder", "--max-worker-restart=0"]


def run_pytest(options: list[str], variables: dict[str, str] | None = None) -> int:
    # With KIT_REQUIRE_BROKER a missing broker fails the tests instead of skipping them.
    environment = os.environ | {"KIT_REQUIRE_BROKER": "1", "PYTHONUTF8": "1"} | (variables or {})
    environment.pop("PYTHONDONTWRITEBYTECODE", None)  # each worker would compile all tests again
    sys.stdout.flush()
    process = subprocess.Popen(
        [sys.executable, "-m", "pytest", *options], cwd=ROOT, env=environment
    )
    try:
        return process.wait()
    except KeyboardInterrupt:
        process.wait()  # pytest also receives the Ctrl-C, and stops its brokers
        return EXIT_INTERRUPTED
    except SystemExit:  # SIGTERM or SIGHUP, which may have reached only this process
        process.terminate()
        process.wait()
        raise
