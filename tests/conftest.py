"""Options and fixtures of all tests. Their helpers are in tests/support.

A test uses only brokers that the test run started, so it may kill them. Without a rabbitmq-server
on this machine, the tests share a container, and those that start a node are skipped. Without
Docker too, the tests that need a broker are skipped, or fail if KIT_REQUIRE_BROKER or CI is set
(kit.py test sets the first).

With KIT_THROUGH_RELAY=1, all that the tests publish and consume also passes through the relay of
the board, which must not change what they find.

.ci/run sets KIT_STAGE, which chooses the tests of a stage: see tests/support/stages.py.
"""

import gc
import os
import random
import signal
import uuid
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

pytest.register_assert_rewrite("tests.support")  # before the imports, for readable failures

from terminal.broker.greeting import require_quorum_queues
from terminal.config import ConfigError
from terminal.config.sources import OVERRIDDEN_ON_PURPOSE
from terminal.urls import BrokerUrl
from terminal.windows import as_typed_here
from tests.support import repetitions, scheduling, selection, stages
from tests.support.docker import new_project_name
from tests.support.kit import Kit, own_vhost
from tests.support.nodes import NEEDS_NATIVE_NODE, broker_named_in, perhaps_relayed
from tests.support.paths import WINDOWS
from tests.support.startup import sitecustomize
from tests.windows import choice
from tools.brokers.for_tests import new_shared_broker
from tools.brokers.kinds.base import NoBroker
from tools.brokers.private.node import find_server, new_node
from tools.commands.test import variables_for
from tools.system import dev_tools
from tools.system.packages import has_apt

SEED = os.environ.get("KIT_SEED") or uuid.uuid4().hex
STAGE = os.environ.get("KIT_STAGE")
IS_WINDOWS_STAGE = STAGE in ("windows", "heavy-windows")
MAX_LOG_LINES = 10
ONLY_QUICK = "Estas son solo las pruebas rápidas. Para todas: python3 kit.py test --yes --all"
GAVE_UP = "reason: reached_max_restart_intensity"


class BrokerSkip(pytest.skip.Exception):
    """A test is skipped because no broker can be started."""


def pytest_addoption(parser):
    parser.addoption("--faults", action="store_true", help="also run the tests marked `faults`")
    parser.addoption(
        "--only-broker",
        action="store_true",
        help="only the tests about the broker: to repeat them on another version",
    )
    parser.addoption(
        "--record", action="store_true", help="write what the lab prints now into its pages"
    )


def pytest_configure(config):
    if STAGE and STAGE not in stages.STAGES:
        names = ", ".join(sorted(stages.STAGES))
        raise pytest.UsageError(f"KIT_STAGE is {STAGE!r}: choose from {names}")
    if STAGE:  # A pytest that a test starts must not write the report of this stage.
        os.environ.pop("PYTEST_ADDOPTS", None)
    config.pluginmanager.register(repetitions)
    # With & or nohup a shell ignores these signals, and the scripts would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    if not WINDOWS:
        signal.signal(signal.SIGHUP, signal.SIG_DFL)
        # With this handler, a run that is ended from outside still tears down its fixtures.
        signal.signal(signal.SIGTERM, signal.default_int_handler)
    if STAGE and is_worker(config) and not WINDOWS:
        # Linux divides the CPU among sessions (`man 7 sched`, autogroup), and each node and each
        # consumer has one. In a single session, all workers together would get as much as one node.
        os.setsid()
    os.environ[OVERRIDDEN_ON_PURPOSE] = "1"  # The user's own .env must not add a warning.
    # No test may touch the container or the volume of the developer's own `docker compose up`.
    os.environ["COMPOSE_PROJECT_NAME"] = new_project_name()


def is_worker(config) -> bool:
    return hasattr(config, "workerinput")  # pytest-xdist sets it


def pytest_ignore_collect(collection_path):
    """Under Wine, each worker would take many seconds to import files of which no test runs."""
    is_test_file = collection_path.match("test_*.py")
    if IS_WINDOWS_STAGE and is_test_file and not choice.has_tests_for_windows(collection_path):
        return True


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Keep the garbage collector from going through the thousands of tests again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config, items):
    for item in items:
        selection.add_markers(item)
        selection.check_flaky(item)
        selection.check_reasons(item)
        stages.check_has_stage(item)
    if STAGE:
        keep(config, items, [item for item in items if STAGE in stages.stages_of(item)])
    else:
        keep(config, items, [item for item in items if selection.is_wanted(item, config)])
    if WINDOWS:
        choice.skip_what_cannot_run(items)
        choice.repeat_after_a_silent_start(items)
    else:
        choice.skip_what_needs_windows(items)
    yield  # pytest applies -m and -k, and pytest-split chooses its group
    if is_worker(config):
        items[:] = scheduling.longest_files_first(items)


def pytest_terminal_summary(terminalreporter, config):
    if not STAGE and selection.is_bare_run(config):
        terminalreporter.write_line(as_typed_here(ONLY_QUICK))


def keep(config, items: list, wanted: list) -> None:
    config.hook.pytest_deselected(items=list(set(items) - set(wanted)))
    items[:] = wanted


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report():
    report = yield
    if STAGE and not IS_WINDOWS_STAGE:
        stages.fail_if_skipped(report, STAGE)  # a whole file can skip itself
    return report


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    """Fail a test that its stage skips. Add to the report of a failure the errors that the broker
    logged about the test's vhost, and the supervisors that have given up."""
    report = yield
    if STAGE and not (IS_WINDOWS_STAGE and stages.runs_on_linux(item)):
        stages.fail_if_skipped(report, STAGE)
    if report.skipped and call.excinfo and call.excinfo.errisinstance(BrokerSkip):
        # pytest prints a reason once for each place, so these hundreds of tests get the same one.
        report.longrepr = __file__, 1, report.longrepr[-1]
    fixtures = getattr(item, "funcargs", {})
    kit = fixtures.get("own_kit") or fixtures.get("kit")
    if report.failed and isinstance(kit, Kit) and kit.node:  # A parameter may have that name too.
        vhost, log = BrokerUrl(kit.url).vhost, kit.node.log().splitlines()
        if lines := [line for line in log if "[error]" in line and vhost in line][:MAX_LOG_LINES]:
            report.sections.append(("Errors in the broker's log", "\n".join(lines)))
        # A report names its supervisor two lines above the reason.
        if stopped := [line for line, reason in zip(log, log[2:]) if GAVE_UP in reason]:
            report.sections.append(("Supervisors that have given up", "\n".join(stopped)))
    return report


@pytest.fixture(scope="session", autouse=True)
def no_stage_for_children():
    """A pytest that a test starts is no part of this stage."""
    for name in ("KIT_STAGE", "KIT_SHARD", "KIT_REPORT"):
        os.environ.pop(name, None)


@pytest.fixture(scope="session", autouse=True)
def temporary_root_for_children(tmp_path_factory):
    """Keep a pytest that a test starts away from the temporary folders of earlier runs.

    It would delete them before it exits, which takes minutes after a run of all tests.
    """
    os.environ["PYTEST_DEBUG_TEMPROOT"] = str(tmp_path_factory.mktemp("children"))


@pytest.fixture(autouse=True)
def seeded(request):
    """Give a test that is repeated the same random numbers as the first time."""
    random.seed(f"{SEED} {request.node.nodeid}")


@pytest.fixture(scope="session", autouse=True)
def deprecations():
    """Yield the open file in which this process and its children log the kit's deprecated calls."""
    with TemporaryDirectory() as folder, pytest.MonkeyPatch.context() as patch:
        log = Path(folder, "deprecations.txt")
        patch.setenv(sitecustomize.LOG_VARIABLE, str(log))
        patch.setenv("PYTHONPATH", str(Path(sitecustomize.__file__).parent), prepend=os.pathsep)
        with log.open("w+", encoding="utf-8") as stream:
            yield stream


@pytest.fixture(autouse=True)
def no_deprecated_call(deprecations):
    """Fail a test during which the kit has used something that a later Python will remove."""
    sitecustomize.log_deprecations(deprecations.name)  # pytest undoes this after each test.
    yield
    if logged := deprecations.read():
        pytest.fail(f"DeprecationWarning in the kit's own code:\n{logged}", pytrace=False)


@pytest.fixture(scope="session")
def server():
    """Find the rabbitmq-server of this machine."""
    return find_server() or pytest.skip(NEEDS_NATIVE_NODE)


@pytest.fixture(scope="session")
def shared_node(pytestconfig):
    """A broker for the tests that do not kill it: that of `kit.py test`, or one of its own. Each
    test uses its own vhost."""
    with ExitStack() as stack:
        broker = broker_named_in(os.environ) or start_shared_broker(stack, pytestconfig)
        yield stack.enter_context(perhaps_relayed(broker))


def start_shared_broker(stack: ExitStack, config):
    try:
        # Docker may take minutes to download the image, so the line that says so must be seen.
        with config.pluginmanager.getplugin("capturemanager").global_and_fixture_disabled():
            broker = stack.enter_context(new_shared_broker())
    except NoBroker as error:
        advice = as_typed_here(str(error))
    else:
        if not STAGE and selection.is_bare_run(config):
            stop_if_too_old(broker.url)
        return broker_named_in(variables_for(broker))
    if os.environ.get("KIT_REQUIRE_BROKER") or os.environ.get("CI"):
        pytest.fail(advice, pytrace=False)
    raise BrokerSkip(advice)


def stop_if_too_old(url: str) -> None:
    try:
        require_quorum_queues(url, "ejecutar las pruebas")
    except ConfigError as error:
        pytest.exit(str(error), error.exit_code)


@pytest.fixture(scope="session")
def mortal_node(server, tmp_path_factory):
    """Return a node for the tests that kill, freeze and restart it, one after the other."""
    folder = tmp_path_factory.mktemp("mortal-node")
    with new_node(folder, stock=True) as own, perhaps_relayed(own) as node:
        yield node


@pytest.fixture
def kit(shared_node, tmp_path):
    """Return a Kit that uses its own vhost on the shared node."""
    with own_vhost(shared_node, tmp_path) as own:
        yield own


@pytest.fixture
def own_kit(mortal_node, tmp_path):
    """Return a Kit on a node that the test may kill: own_kit.node."""
    mortal_node.start()
    with own_vhost(mortal_node, tmp_path) as own:
        yield own
        if os.name != "nt" and mortal_node.running:
            mortal_node.thaw()  # a test that fails may leave it frozen


# ---------------------------------------------------------------- a browser


@pytest.fixture(scope="module")
def browser():
    """A Chromium for the tests of one file."""
    from tests.support.browser import chromium

    with chromium() as found:
        yield found


@pytest.fixture
def page(browser):
    """Return an empty page on a projector."""
    from tests.support.browser import projector

    with projector(browser) as empty:
        yield empty


# ---------------------------------------------------------------- mail


@pytest.fixture(scope="session")
def smtp_python():
    """Return the path of a Python that can run tests/support/smtp_server.py."""
    if not dev_tools.has_smtp_server():
        reason = (
            f"no {dev_tools.SMTP_PACKAGE} on this machine:"
            " python kit.py test --yes --all installs it on Debian"
        )
        (pytest.fail if os.environ.get("CI") and has_apt() else pytest.skip)(reason)
    return dev_tools.SMTP_PYTHON
