"""A fixed address leads to the judge, and what the judge cannot guard does not run unasked."""

import json
import shutil
import socket
from contextlib import nullcontext

import pytest

from terminal import config, questions
from tests.support.grading import judged, run_in_copy, write
from tests.support.student_programs import changed, solution
from tools.commands import grade
from tools.judge import brokers
from tools.judge.hand_in import guard
from tools.system.ports import free_port
from tools.wire.proxy import PLACEHOLDER_PASSWORD

needs_node = pytest.mark.skipif(not shutil.which("node"), reason="no Node on this machine")

CONNECT = "import socket; socket.socket().connect(('127.0.0.1', PORT))"
WITH_ASYNCIO = "import asyncio; asyncio.run(asyncio.open_connection('127.0.0.1', PORT))"
FIXED_URL = "amqp://ana:luna-7@127.0.0.1:PORT/tienda"
# Challenge 1, solved
NODE_CHALLENGE = """\
const {execFileSync} = require("child_process");
const ADD = `import os, sqlite3, sys
db = sqlite3.connect(os.environ["STATE_DIR"] + "/loyalty.db")
db.execute("CREATE TABLE IF NOT EXISTS accounts (user_id PRIMARY KEY, points)")
db.execute("INSERT INTO accounts VALUES (?, 100) ON CONFLICT DO UPDATE SET points = points + 100", sys.argv[1:])
db.commit()`;
require("amqplib").connect("URL").then((connection) => connection.createChannel()).then((channel) =>
  channel.consume("loyalty_queue", (message) => {
    execFileSync("python3", ["-Sc", ADD, JSON.parse(message.content).data.user_id]);
    channel.ack(message);
  }));
"""  # noqa: E501
JAVA = """\
public class Ana {
    public static void main(String[] args) throws Exception {
        String url = System.getenv("RABBITMQ_URL"), effects = System.getenv("EFFECTS_FILE");
        new java.net.Socket("127.0.0.1", PORT).getOutputStream().write(1);
    }
}
"""


@pytest.fixture
def run(tmp_path):
    """Return a function that runs the first of some files, with a listener as the judge."""
    with socket.create_server(("127.0.0.1", 0)) as judge:
        judge.settimeout(10)

        def run(files, port=""):
            write(tmp_path / "ana", {name: files[name].replace("PORT", port) for name in files})
            file = tmp_path / "ana" / next(iter(files))
            return run_in_copy(file, tmp_path, judge_port=judge.getsockname()[1])[1:]

        run.judge = judge
        yield run


def assert_led(run, files, port):
    its_guard, said = run(files, port)
    assert f":{port}, y el juez llevó" in its_guard.warn_of_fixed_address(), said
    assert not its_guard.explain_refusal()
    run.judge.accept()[0].close()


@pytest.mark.heavy("windows", reason="it takes seconds under Wine")
@pytest.mark.parametrize(
    "text",
    [
        CONNECT,
        WITH_ASYNCIO,
        WITH_ASYNCIO.replace("127.0.0.1", "localhost"),
        WITH_ASYNCIO.replace("asyncio.run", "import uvloop; uvloop.run"),
        WITH_ASYNCIO.replace("asyncio.run", "from uvloop.loop import Loop; asyncio.run"),
        f"import winloop; winloop.install(); {WITH_ASYNCIO}",
        "import asyncio, uvloop; asyncio.set_event_loop_policy(uvloop.EventLoopPolicy());"
        + WITH_ASYNCIO,
        "import socket; socket.socket().connect_ex(('localhost', PORT))",
        "import socket; socket.create_connection(('::ffff:127.0.0.1', 'PORT'))",
        "import socket; socket.create_connection(('rabbitmq.invalid', PORT))",
        "import subprocess, sys; subprocess.run([sys.executable, '-I', 'hijo.py'])",
        "import os, dotenv; dotenv.load_dotenv(override=True); os.system('python hijo.py')",
    ],
)
@pytest.mark.windows(reason="asyncio connects in another way there")
def test_a_program_and_its_children_reach_the_judge_and_not_the_teacher(run, teachers_port, text):
    files = {"ana.py": text, "hijo.py": CONNECT, "sitecustomize.py": "", ".env": "PYTHONPATH=."}
    files["uvloop/__init__.py"] = "raise SystemExit('the uvloop of the hand-in')"
    assert_led(run, files, teachers_port)


@pytest.mark.slow
@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
def test_asyncio_is_led_from_a_numeric_address_to_a_real_broker(kit, teachers_port, tmp_path, host):
    program = f"""import asyncio
async def greet():
    reader, writer = await asyncio.open_connection({host!r}, {teachers_port})
    writer.write(b"AMQP\\0\\0\\x09\\x01")
    print(b"RabbitMQ" in await reader.readuntil(b"en_US"))
asyncio.run(greet())"""
    write(tmp_path / "ana", {"ana.py": program})
    port = int(kit.url.rpartition(":")[2].partition("/")[0])
    assert run_in_copy(tmp_path / "ana/ana.py", tmp_path, judge_port=port)[2] == "True"


@needs_node
@pytest.mark.parametrize(
    "call", ["connect(PORT, '127.0.0.1')", "connect({port: 'PORT', host: 'rabbitmq.invalid'})"]
)
def test_a_program_for_node_reaches_the_judge_and_not_the_teacher(run, teachers_port, call):
    assert_led(run, {"ana.js": f"require('net').{call}.end().unref()"}, teachers_port)


def test_the_usual_port_is_led_whatever_the_settings_say(run, teachers_port):
    text = "import socket; socket.create_connection(('rabbitmq.invalid', PORT))"
    assert_led(run, {"ana.py": text}, "5672")


def test_the_broker_of_the_env_file_is_led_although_a_variable_hides_it(
    run, teachers_port, monkeypatch
):
    monkeypatch.setenv("RABBITMQ_URL", f"amqp://127.0.0.1:{free_port()}")
    monkeypatch.setattr(config, "dotenv", lambda: {"RABBITMQ_URL": f"amqp://[::1]:{teachers_port}"})
    assert_led(run, {"ana.py": CONNECT}, teachers_port)


@pytest.mark.parametrize("port", [5672, 5671, 15672, 15671])
def test_the_usual_ports_are_closed_to_what_is_not_led(run, teachers_port, port):
    """The program only raises the event that precedes a connection."""
    its_guard, _ = run(
        {"ana.py": f"import sys; sys.audit('socket.connect', None, ('::1', {port}))"}
    )
    assert f"conectarse a [::1]:{port}, y el juez lo impidió" in its_guard.explain_refusal()


@pytest.mark.parametrize(
    "name, text",
    [
        ("ana.py", WITH_ASYNCIO),
        pytest.param("ana.js", "require('net').connect(PORT, '127.0.0.1')", marks=needs_node),
    ],
    ids=["python", "node"],
)
def test_a_port_with_tls_is_refused(run, teachers_port, monkeypatch, name, text):
    monkeypatch.setenv("RABBITMQ_URL", f"amqps://127.0.0.1:{teachers_port}")
    its_guard, said = run({name: text}, teachers_port)
    assert f"127.0.0.1:{teachers_port}" in its_guard.explain_refusal(), said


def test_a_whole_url_in_place_of_a_host_is_not_led_and_shows_no_password(run, teachers_port):
    its_guard, _ = run(
        {"ana.py": f"import socket; socket.getaddrinfo({FIXED_URL!r}, PORT)"}, teachers_port
    )
    refusal = its_guard.explain_refusal()
    assert "URLParameters" in refusal and "luna" not in refusal
    assert not its_guard.warn_of_fixed_address()


def test_a_wrong_setting_stops_grade_instead_of_its_guard(teachers_port, tmp_path, monkeypatch):
    monkeypatch.setenv("QUEUE_TYPE", "quorun")
    monkeypatch.setattr(brokers, "open_broker", lambda *_: pytest.fail("it starts a broker"))
    write(tmp_path, {"reto1.py": CONNECT})
    with pytest.raises(config.ConfigError, match="QUEUE_TYPE"):
        grade.main(tmp_path, None, None, 1, yes=True)


def test_any_other_port_is_left_alone(run, teachers_port):
    with socket.create_server(("127.0.0.1", 0)) as service:
        its_guard, said = run({"ana.py": CONNECT}, str(service.getsockname()[1]))
    assert (said, its_guard.warn_of_fixed_address(), its_guard.explain_refusal()) == ("", "", "")


@pytest.mark.any_broker
@pytest.mark.parametrize("in_students_vhost", [False, True])
def test_a_fixed_address_with_its_login_and_vhost_is_graded_with_a_warning(
    kit, shared_node, teachers_port, tmp_path, in_students_vhost
):
    url = f'URL = "{FIXED_URL}"\n'.replace("PORT", teachers_port)
    text = changed(solution(4), (("STATE =", f"{url}STATE ="),))
    result = judged(kit.url if in_students_vhost else shared_node, text, 4, tmp_path)
    assert result.verdict == "valid" and "luna" not in repr(result), repr(result)
    assert f"dirección fija 127.0.0.1:{teachers_port}" in result.warnings[0]


@pytest.mark.any_broker
def test_the_quoted_output_has_no_password_and_is_otherwise_whole(shared_node, tmp_path):
    event = '{"id":"e1","email":"ana@eco.example"}'
    program = f"print({event!r}, {FIXED_URL!r})\nPlainCredentials('ana', 'luna-7')"
    output = judged(shared_node, program, 1, tmp_path).evidence.output
    assert output[0] == f"{event} amqp://ana@127.0.0.1:PORT/tienda" and "luna" not in repr(output)


@pytest.mark.any_broker
def test_a_program_in_a_students_vhost_does_not_get_her_password(kit, tmp_path):
    program = "import os, urllib.parse as u\nexit(u.urlsplit(os.environ['RABBITMQ_URL']).password)"
    assert [*judged(kit.url, program, 1, tmp_path).evidence.output] == [PLACEHOLDER_PASSWORD]


# ---------------------------------------------------------------- Node, Java and other commands


@pytest.fixture
def grade_one(shared_node, tmp_path, monkeypatch, capsys):
    """Return a function that grades one program in challenge 1, and returns its JSON."""
    monkeypatch.setattr(brokers, "open_broker", lambda *_: nullcontext(shared_node))
    monkeypatch.setattr(grade, "RESULTS_FOLDER", tmp_path / ".state")
    monkeypatch.setattr("terminal.console._output._json_mode", True)
    monkeypatch.setattr(questions, "at_terminal", lambda: False)
    monkeypatch.chdir(tmp_path)

    def grade_one(file=None, command=None, yes=False):
        grade.main(file, command, [1], 1, yes)
        return json.loads(capsys.readouterr().out)

    return grade_one


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.any_broker
@pytest.mark.parametrize("way", ["file", "command"])
def test_a_challenge_in_node_is_graded_beside_a_running_broker_without_a_question(
    node, grade_one, teachers_port, way
):
    text = NODE_CHALLENGE.replace("URL", FIXED_URL.replace("PORT", teachers_port))
    write(node, {"reto1.js": text})
    result = grade_one(node / "reto1.js") if way == "file" else grade_one(command="node reto1.js")
    assert result["verdict"] == "valid", result
    assert f"dirección fija 127.0.0.1:{teachers_port}" in result["warnings"][0]


@pytest.mark.any_broker
def test_another_command_runs_beside_a_running_broker_only_with_a_yes(
    grade_one, teachers_port, only_the_settings_name_brokers, tmp_path
):
    result = grade_one(command="touch huella")
    assert result["verdict"] == "ungraded" and f"127.0.0.1:{teachers_port}" in result["reason"]
    assert not (tmp_path / "huella").exists()
    grade_one(command="touch huella", yes=True)
    assert (tmp_path / "huella").exists()


@pytest.mark.any_broker
@pytest.mark.parametrize("name", ["Ana.java", "reto1/Ana.java"])
def test_java_in_a_folder_is_not_run_beside_a_running_broker_even_with_yes(
    table_of, teachers_port, only_the_settings_name_brokers, name
):
    text = JAVA.replace("PORT", teachers_port)
    row = table_of({name: text if name == "Ana.java" else text.replace("EFFECTS_", "")})[name]
    assert row["veredicto"] == "SIN CALIFICAR"
    assert f"tu broker de 127.0.0.1:{teachers_port}: detén ese broker" in row["frase"]


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.any_broker
@pytest.mark.skipif(not shutil.which("java"), reason="no Java on this machine")
@pytest.mark.parametrize("variable", ["EFFECTS_FILE", "STATE_DIR"])
def test_without_a_running_broker_java_is_run_and_its_fixed_address_gets_no_mark(
    table_of, only_the_settings_name_brokers, monkeypatch, variable
):
    port = str(free_port())
    monkeypatch.setenv("RABBITMQ_URL", f"amqp://127.0.0.1:{port}")
    text = JAVA.replace("PORT", port).replace("EFFECTS_FILE", variable)
    row = table_of({"reto1.java": text})["reto1.java"]
    assert row["veredicto"] == "SIN CALIFICAR"
    assert "setUri()" in row["frase"] and "java.net.ConnectException" in row["frase"]


@pytest.mark.parametrize(
    "command, is_node",
    [
        (["node", "a.js"], True),
        (["/opt/node/bin/node", "a.js"], True),
        (["npm", "start"], False),
        (["node.sh"], False),
        ('"C:/Program Files/nodejs/node.exe" a.js', True),
        ("java -jar node", False),
    ],
)
def test_only_a_command_that_starts_node_itself_has_a_guard(command, is_node):
    assert guard.is_guarded(command, None) is is_node
