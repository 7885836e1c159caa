"""The course's assignment in plain pika, soluciones/proyecto, on a real broker."""

import ast
import json
import shlex
import shutil
import sys
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path

import pika
import pytest

from tests.support import accounts, hostile_messages
from tests.support.fault_proxy import Proxy
from tests.support.kit import Kit
from tests.support.names import queues_of
from tests.support.pages import blocks, read
from tests.support.paths import ROOT, write_module
from tests.support.running import Running
from tests.support.waiting import wait_until
from tools.system import dotenv_file
from tools.wire.proxy import AmqpProxy

pytestmark = pytest.mark.slow  # each script is a process
FOLDER = ROOT / "soluciones" / "proyecto"
CONSUMERS = {
    "email_queue": "email_consumer_simple.py",
    "loyalty_queue": "loyalty_consumer_simple.py",
    "analytics_queue": "analytics_consumer.py",
}
DLQ = "dead_letter_queue"
EMAIL = CONSUMERS["email_queue"]
READER = "dead_letter_consumer.py"
SETUP = "setup_queues.py"
FAIL = "simulate_fail_publisher.py"
PASSWORD = "s3creta"
# IDLE and Jupyter replace stdout, and outlive an interruption. Jupyter also has flags of its own.
KERNEL = """
import io, pathlib, sys, time

class Console(io.TextIOBase):
    def write(self, text):
        return sys.__stdout__.write(text)

sys.stdout = Console()
del __file__
try:
    exec(pathlib.Path(sys.argv[-1]).read_text("utf-8"))
except KeyboardInterrupt:
    print("the kernel goes on")
    time.sleep(600)
"""


def publisher(level: int, name: str = "Juan") -> str:
    return (
        f"events_publisher_levels.py --level {level} --nombre {name} --email {name.lower()}@eco.com"
    )


@dataclass
class Project:
    """A copy of the folder, and the vhost that its scripts use."""

    kit: Kit
    folder: Path

    def at(self, url: str) -> Project:
        return replace(self, kit=self.kit.using(url=url))

    def change(self, file: str, old: str, new: str) -> None:
        source = read(self.folder / file)
        assert source.count(old) == 1
        write_module(self.folder / file, source.replace(old, new))

    def shorten_delays(self) -> None:
        """Make each second of a retry's delay last five milliseconds."""
        self.change("rabbit.py", "delay_s * 1000", "delay_s * 5")

    def start(self, command: str) -> Running:
        running = Running([sys.executable, *command.split()], self.kit.environment(), self.folder)
        self.kit.started.append(running)
        return running

    def listen(self, script: str) -> Running:
        running = self.start(script)
        running.wait_for("escucha")
        return running

    def run(self, command: str) -> str:
        running = self.start(command)
        assert running.end() == 0, running.text()
        return running.text()

    def last_words(self, command: str, code: int = 1) -> str:
        """Return the one sentence with which the script fails."""
        running = self.start(command)
        assert running.end() == code, running.text()
        [sentence] = running.err
        assert PASSWORD not in running.text()
        return sentence


@pytest.fixture
def folder(tmp_path) -> Path:
    return shutil.copytree(FOLDER, tmp_path / "proyecto")


@pytest.fixture
def project(kit, folder) -> Project:
    return Project(kit, folder)


@pytest.fixture
def wire(kit):
    """Yield a proxy that can hold a frame. `actions` has what happened to each delivery."""
    address, actions = pika.URLParameters(kit.url), []
    with closing(
        AmqpProxy(
            (address.host, address.port), lambda action, *_: actions.append(action), lambda _: None
        )
    ) as proxy:
        proxy.actions = actions
        proxy.url = kit.url.replace(f":{address.port}/", f":{proxy.port}/")
        yield proxy


@pytest.fixture
def gate(kit):
    """Yield a proxy that refuses connections, as a stopped broker does."""
    with closing(Proxy(pika.URLParameters(kit.url).port)) as proxy:
        proxy.refuses = True
        yield proxy


def test_the_scripts_import_only_pika_dotenv_the_standard_library_and_each_other():
    files = list(FOLDER.glob("*.py"))
    imported = set()
    for file in files:
        for node in ast.walk(ast.parse(read(file))):
            if isinstance(node, ast.Import):
                imported |= {alias.name.partition(".")[0] for alias in node.names}
            elif isinstance(node, ast.ImportFrom):
                imported.add(node.module.partition(".")[0])
    own = {file.stem for file in files}
    assert imported - sys.stdlib_module_names - own == {"pika", "dotenv"}


# ---------------------------------------------------------------- the two demos


def test_an_event_reaches_each_consumer_without_setup_queues(project):
    email, loyalty, analytics = (project.listen(script) for script in CONSUMERS.values())
    assert "enviado, sin confirmación" in project.run(publisher(1))
    email.wait_for("correo enviado a juan@eco.com")
    loyalty.wait_for("lealtad activada para Juan")
    analytics.wait_for("usuarios nuevos: 1")


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.parametrize(
    "level, delivery_mode, words",
    [
        (1, 1, "enviado, sin confirmación"),
        (2, 2, "enviado, sin confirmación"),
        (3, 2, "confirmado"),
    ],
)
def test_after_setup_queues_an_event_waits_in_each_queue(project, kit, level, delivery_mode, words):
    project.run(SETUP)
    assert project.run(publisher(level)).startswith(words)
    for queue in CONSUMERS:
        kit.wait_for_depth(queue, 1)
        [(properties, body)] = kit.messages(queue)
        assert properties.delivery_mode == delivery_mode
        assert properties.message_id == json.loads(body)["id"]


def test_three_failing_events_pass_each_retry_queue_and_end_as_nine_dead_letters(project, kit):
    project.shorten_delays()
    consumers = {queue: project.listen(script) for queue, script in CONSUMERS.items()}
    project.run(f"{FAIL} --count 3")
    kit.wait_for_depth(DLQ, 9)
    for queue, consumer in consumers.items():
        for attempt, target in enumerate([*(f"{queue}.retry.{s}s" for s in (5, 30, 120)), DLQ], 1):
            assert len(consumer.wait_for(f"intento {attempt} y va a {target}:", 3)) == 3
    reader = project.listen(READER)
    for queue in CONSUMERS:
        assert len(reader.wait_for(f"mensaje fallido de {queue}", 3)) == 3
    reader.wait_for("prueba3@eco.example", 3)
    reader.interrupt()
    kit.wait_for_depth(DLQ, 9)


def test_the_retry_queues_hold_an_event_for_5_30_and_120_seconds(project, kit):
    project.run(SETUP)
    back = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "email_queue"}
    with kit.channel() as channel:
        for seconds in (5, 30, 120):
            queue = f"email_queue.retry.{seconds}s"
            channel.queue_declare(queue, passive=True)
            # The broker refuses any other arguments.
            channel.queue_declare(
                queue, durable=True, arguments=back | {"x-message-ttl": seconds * 1000}
            )


def test_a_retry_returns_only_to_the_consumer_that_failed(project, kit):
    project.shorten_delays()
    project.run(SETUP)
    project.listen(EMAIL)
    project.run(FAIL)
    kit.wait_for_depth(DLQ, 1)
    assert kit.depth("loyalty_queue") == kit.depth("analytics_queue") == 1


# ---------------------------------------------------------------- the reader


def test_the_reader_shows_every_dead_letter_and_leaves_it_however_it_ends(project, kit):
    bodies = [b"%d" % number for number in range(2100)]  # A quorum queue would stop at 2,000.
    with kit.channel() as channel:
        channel.queue_declare(DLQ, durable=True)
    with pika.Connection(pika.URLParameters(kit.url)) as connection:
        channel = connection.channel()
        for body in bodies:
            channel.basic_publish("", DLQ, body)
        kit.wait_for_depth(DLQ, len(bodies))
    for stop in Running.interrupt, lambda reader: reader.process.kill():
        reader = project.listen(READER)
        shown = reader.wait_for("cuerpo:", len(bodies))
        assert shown == [f"  cuerpo: {body}" for body in bodies]
        stop(reader)
        kit.wait_for_depth(DLQ, len(bodies))


def test_no_delivery_limit_deletes_a_dead_letter_where_queues_are_quorum_by_default(project, kit):
    kit.node.management.request("PUT", f"vhosts/{kit.vhost}", {"default_queue_type": "quorum"})
    project.run(SETUP)
    kit.publish(b"fallido", queue=DLQ)
    for _ in range(25):  # RabbitMQ 4's default limit is 20.
        with kit.channel() as channel:
            wait_until(lambda: channel.basic_get(DLQ)[0], "the dead letter")
    kit.wait_for_depth(DLQ, 1)


@pytest.mark.parametrize("command", [f"{READER} --summary", f"{SETUP} --reset --force"])
def test_a_flag_of_the_kit_is_refused_before_anything_is_declared(project, kit, command):
    assert "no tiene opciones" in project.last_words(command, code=2)
    assert not queues_of(kit.with_api())


# ---------------------------------------------------------------- confirms


def test_level_3_sends_the_same_event_again_when_its_confirm_is_cut(project, kit, wire):
    project.run(SETUP)
    confirm = wire.catch("confirm")
    running = project.at(wire.url).start(publisher(3))
    wait_until(confirm.caught.is_set, "the confirm")
    wire.cut_connections()
    assert running.end() == 0
    first, second = ((each.message_id, body) for each, body in kit.messages("email_queue"))
    assert first == second


@pytest.mark.parametrize("command", [publisher(3), FAIL])
def test_an_event_that_no_queue_took_is_no_success(project, command):
    assert project.last_words(command).startswith("Ninguna cola recibió")


def test_level_3_waits_longer_each_time_until_the_broker_is_back(project, kit, gate):
    project.run(SETUP)
    running = project.at(gate.url_for(kit.url)).start(publisher(3))
    running.wait_for("otro intento en 1 s")
    running.wait_for("otro intento en 2 s")
    gate.refuses = False
    assert running.end() == 0
    assert kit.depth("email_queue") == 1


def test_a_failed_event_has_no_ack_until_its_copy_is_confirmed(project, kit, wire):
    project.shorten_delays()
    consumer = project.at(wire.url).listen(EMAIL)
    confirm = wire.catch("confirm")
    project.run(FAIL)
    wait_until(confirm.caught.is_set, "the copy's confirm")
    wire.cut_connections()
    consumer.wait_for("escucha", 2)
    kit.wait_for_depth(DLQ, 2)  # the original, and the copy of which the consumer never heard
    assert wire.actions[:2] == ["first", "again"]


def test_a_failed_event_whose_retry_queue_was_deleted_is_not_lost(project, kit):
    project.shorten_delays()
    project.listen(EMAIL)
    with kit.channel() as channel:
        channel.queue_delete("email_queue.retry.5s")
    project.run(FAIL)
    kit.wait_for_depth(DLQ, 1)


# ---------------------------------------------------------------- what breaks


@pytest.mark.also_on_rabbitmq("3.10", reason="each version stops and recovers in its own way")
@pytest.mark.heavy(reason="it restarts a broker under three consumers")
def test_a_restart_of_the_broker_loses_only_level_1_and_the_consumers_go_on(own_kit, folder):
    project = Project(own_kit, folder)
    project.change("rabbit.py", "(5, 30, 120)", "(5,)")
    project.run(SETUP)
    email, reader = project.listen(EMAIL), project.listen(READER)
    project.run(publisher(1, "Uno"))
    project.run(publisher(2, "Dos"))
    project.run(FAIL)
    email.wait_for("va a email_queue.retry.5s")
    own_kit.wait_for_depth("loyalty_queue", 3)

    own_kit.node.stop()
    email.wait_for("otro intento")
    own_kit.node.start()

    project.run(publisher(3, "Tres"))
    email.wait_for("correo enviado a tres@eco.com")
    reader.wait_for("mensaje fallido de email_queue")
    names = [json.loads(body)["data"]["nombre"] for _, body in own_kit.messages("loyalty_queue")]
    assert names == ["Dos", "Prueba 1", "Tres"]


def test_a_consumer_whose_queue_is_deleted_declares_it_again(project, kit):
    consumer = project.listen(EMAIL)
    with kit.channel() as channel:
        channel.queue_delete("email_queue")
    consumer.wait_for("escucha", 2)
    project.run(publisher(3))
    consumer.wait_for("correo enviado a juan@eco.com")


def test_a_consumer_waits_while_the_vhost_has_no_connection_left(project, kit):
    accounts.set_limit(kit, "vhost", "max-connections", 0)
    consumer = project.start(EMAIL)
    consumer.wait_for("otro intento")
    accounts.clear_limit(kit, "vhost", "max-connections")
    consumer.wait_for("escucha")


def test_a_body_that_is_no_event_ends_in_the_dlq_byte_for_byte(project, kit):
    project.shorten_delays()
    project.listen(EMAIL)
    names = ("empty", "not UTF-8", "not JSON", "100,000 deep", "null", "a list", "data is a list")
    bodies = [hostile_messages.MALFORMED[name] for name in names]
    for body in bodies:
        kit.publish(body)
    kit.wait_for_depth(DLQ, len(bodies))
    assert sorted(body for _, body in kit.messages(DLQ)) == sorted(bodies)


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_odd_headers_and_properties_do_not_keep_a_failed_event_from_the_dlq(project, kit):
    project.shorten_delays()
    consumer = project.listen(EMAIL)
    counts = ("many", -1, 4, 2**63 - 1, True, [3], None)
    headers = [{"x-failures": count} for count in counts] + [
        hostile_messages.HEADERS[name] for name in ("cycle", "CC", "400 deep", "100 KB in one")
    ]
    odd = [{"headers": each} for each in headers] + list(hostile_messages.PROPERTIES.values())
    with hostile_messages.raw_values():
        for properties in odd:
            kit.publish(b"?", properties=pika.BasicProperties(**properties))
    kit.wait_for_depth(DLQ, len(odd))
    assert "otro intento" not in consumer.text()


# ---------------------------------------------------------------- how a script ends


@pytest.mark.parametrize("command", [EMAIL, SETUP, publisher(1), publisher(3)])
def test_a_wrong_password_or_vhost_ends_a_script_with_the_brokers_reason(project, kit, command):
    wrong_password = project.at(kit.url.replace("guest:guest", f"guest:{PASSWORD}"))
    assert "ACCESS_REFUSED" in wrong_password.last_words(command)
    assert f"vhost {kit.vhost}-no not found):" in project.at(f"{kit.url}-no").last_words(command)


@pytest.mark.parametrize("command", [EMAIL, publisher(1), publisher(3)])
def test_an_exchange_of_another_type_ends_a_script_with_the_brokers_reason(project, kit, command):
    with kit.channel() as channel:
        channel.exchange_declare("user_events", "topic", durable=True)
    assert "received 'fanout' but current is 'topic'" in project.last_words(command)


@pytest.mark.parametrize(
    "mistake, error",
    [
        ("int(body)", "ValueError"),
        ("open('registros/fallidos.txt')", "FileNotFoundError"),
        ("raise TimeoutError", "TimeoutError"),
        ("channel.basic_publish('', 'x' * 300, body)", "pika.exceptions.ShortStringTooLong"),
    ],
)
def test_python_shows_a_students_own_error_and_the_message_stays(project, kit, mistake, error):
    project.change(READER, "headers = properties.headers or {}", mistake)
    reader = project.listen(READER)
    kit.publish(b"fallido", queue=DLQ)
    reader.wait_for(mistake)
    assert reader.end() == 1
    assert reader.err[-1].startswith(error)
    kit.wait_for_depth(DLQ, 1)


def test_a_call_that_the_broker_does_not_answer_in_time_is_no_error_of_the_student(project, kit):
    with kit.channel() as channel:
        channel.queue_declare(DLQ, durable=True)
    kit.publish(b"fallido", queue=DLQ)
    impatient = "while True: channel.queue_declare(method.routing_key, passive=True, timeout=0)"
    project.change(READER, "headers = properties.headers or {}", impatient)
    project.start(READER).wait_for("No hay conexión con el broker: otro intento")
    kit.wait_for_depth(DLQ, 1)


def test_a_consumer_quotes_a_reply_that_may_pass_and_goes_on_when_it_has(project, kit):
    project.change("rabbit.py", "queue_bind(queue, EXCHANGE)", "queue_bind(queue, 'pedidos')")
    consumer = project.start(EMAIL)
    consumer.wait_for("NOT_FOUND - no exchange 'pedidos'")
    with kit.channel() as channel:
        channel.exchange_declare("pedidos", "fanout")
    wait_until(lambda: kit.consumers("email_queue"), "the consumer")


def test_an_address_that_cannot_be_read_is_not_shown(project):
    unreadable = project.at(f"amqp://guest:{PASSWORD}/1@127.0.0.1")
    assert unreadable.last_words(EMAIL).startswith("RABBITMQ_URL no es válida")


@pytest.mark.parametrize("command", [SETUP, publisher(1), publisher(3)])
def test_without_a_broker_a_script_that_has_an_end_says_so(project, kit, gate, command):
    project.change("events_publisher_levels.py", "(1, 2, 4, 8, 16)", "(0, 0)")
    url = gate.url_for(kit.url).replace("guest:guest", f"guest:{PASSWORD}")
    assert project.at(url).last_words(command).startswith("No hay conexión con el broker")


def test_ctrl_c_ends_a_script_without_a_traceback(project, kit, gate):
    waiting = [project.at(gate.url_for(kit.url)).start(each) for each in (EMAIL, publisher(3))]
    for running in waiting:
        running.wait_for("otro intento")
    for running in (*waiting, project.listen(EMAIL)):
        running.interrupt()
        assert running.err == []


# ---------------------------------------------------------------- where it runs


@pytest.mark.parametrize("place", ["its folder", "the kit's folder", "a copy with its own .env"])
def test_the_queues_are_made_at_the_broker_of_dotenv(project, kit, gate, tmp_path, place):
    project.change("rabbit.py", "127.0.0.1:5672", f"127.0.0.1:{gate.port}")  # not a real broker's
    home = project.folder if place == "a copy with its own .env" else tmp_path
    dotenv_file.write(home / ".env", {"RABBITMQ_URL": kit.url})
    environment = kit.environment()
    del environment["RABBITMQ_URL"]
    cwd = project.folder if place == "its folder" else tmp_path
    running = Running([sys.executable, str(project.folder / SETUP)], environment, cwd)
    kit.started.append(running)
    assert running.end() == 0, running.text()
    assert {*CONSUMERS, DLQ} <= set(queues_of(kit.with_api()))


def test_the_environment_takes_precedence_over_dotenv(project, kit):
    (project.folder / ".env").write_text(f"RABBITMQ_URL={kit.url}-no\n")
    project.run(SETUP)
    assert DLQ in queues_of(kit.with_api())


def test_a_dotenv_in_another_encoding_gets_one_sentence(project):
    (project.folder / ".env").write_text(f"RABBITMQ_PASSWORD={PASSWORD}\n", "utf-16")
    assert project.last_words(SETUP).startswith("No se puede leer .env")


@pytest.mark.parametrize(
    "change",
    [
        "import pika; pika.__version__ = '1.3.2'; del pika.Connection",
        "import pika; pika.__version__ = '1.5.1'",
        "import sys; sys.modules['dotenv'] = None",
    ],
)
def test_an_old_pika_or_a_missing_package_gets_one_sentence(project, change):
    project.change(SETUP, "import rabbit", f"{change}; import rabbit")
    assert "pika 1.5.2 o posterior y python-dotenv" in project.last_words(SETUP)


def test_in_a_notebooks_cell_the_reader_runs_and_its_interruption_spares_the_kernel(project, kit):
    write_module(project.folder / "kernel.py", KERNEL)
    kernel = project.listen(f"kernel.py -f {READER}")
    kit.publish(b"fallido", queue=DLQ)
    kernel.wait_for("b'fallido'")
    kernel.ctrl_c()
    kernel.wait_for("the kernel goes on")
    kit.wait_for_depth(DLQ, 1)


# ---------------------------------------------------------------- the page


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_the_page_leads_from_the_kits_queues_to_these_and_back(project, kit):
    kit = kit.using(delays="5,30,120").with_api()
    page = read(FOLDER / "README.md")
    there, back = (body for _, body in blocks(page) if "setup_queues.py --" in body)

    def follow(block: str) -> None:
        for line in block.splitlines():
            _, script, *flags = shlex.split(line, comments=True)
            if script.startswith("soluciones/proyecto/"):
                project.run(Path(script).name)
            else:
                kit.call_ok(script, *flags, typed="s\n")

    kit.call_ok(SETUP)
    for script in (SETUP, EMAIL):
        assert "PRECONDITION_FAILED" in project.last_words(script)
    follow(there)
    project.run(publisher(3))
    assert [len(kit.messages(queue)) for queue in CONSUMERS] == [1, 1, 1]

    kit.publish(b"fallido", queue=DLQ)  # The page's commands leave dead letters.
    assert kit.call(SETUP).returncode == 78
    follow(back)
    kit.call_ok(SETUP, "--check")
