"""A class loses no confirmed message, has nobody type a password, and tells its students apart."""

import re
from collections.abc import Iterator
from contextlib import suppress

import pika
import pytest

from terminal.management import ManagementClient
from tests.support.kit import Kit, succeeded
from tests.support.teacher import channel, classroom, teachers_computer, up
from tests.support.waiting import wait_until
from tools.brokers.control.sync_channel import Refused
from tools.classroom import definitions, store
from tools.classroom.accounts import Student, distinct_names
from tools.classroom.definitions import SIZE_POLICY

LIMIT_BYTES = 20_000
MESSAGE_BYTES = 1_000
ATTEMPTS = 200
on_both_versions = pytest.mark.also_on_rabbitmq("3.10", reason="policies differ by version")


@pytest.fixture(scope="module")
def teacher(server, tmp_path_factory) -> Iterator[Kit]:
    folder = tmp_path_factory.mktemp("teacher")
    with teachers_computer(folder) as kit, pytest.MonkeyPatch.context() as patch:
        patch.setattr(definitions, "MAX_QUEUE_BYTES", LIMIT_BYTES)
        yield kit


@pytest.fixture
def students(teacher, tmp_path) -> dict[str, str]:
    """Return user -> URL."""
    if made := store.load():
        return {student.user: made.student_url(student) for student in made.students}
    file = tmp_path / "alumnos.csv"
    file.write_text("Ana Gil\nAna Gil\nLuis Mora\n", encoding="utf-8")
    return up(teacher, "--names", str(file))


def limit_as_an_earlier_release(api: ManagementClient, vhost: str) -> None:
    api.request("DELETE", f"policies/{vhost}/{SIZE_POLICY}")
    policy = {"pattern": ".*", "apply-to": "queues", "definition": {"max-length-bytes": 10**8}}
    api.request("PUT", f"operator-policies/{vhost}/{SIZE_POLICY}", policy)


@pytest.mark.heavy(reason="its cases take many seconds together")
@on_both_versions
@pytest.mark.parametrize("is_earlier", [False, True], ids=["new class", "earlier class"])
@pytest.mark.parametrize("queue_type", ["classic", "quorum"])
def test_a_full_queue_of_a_student_refuses_new_messages_and_keeps_the_confirmed(
    teacher, students, queue_type, is_earlier
):
    api = teacher.node.management
    if is_earlier:
        limit_as_an_earlier_release(api, "ana-gil")
    queue = f"photos-{queue_type}-{is_earlier}"
    confirmed = []
    with channel(students["ana-gil"]) as own:
        own.queue_declare(queue, durable=True, arguments={"x-queue-type": queue_type})
        if is_earlier:
            up(teacher)
            assert api.request("GET", "operator-policies") == []
        with suppress(Refused):
            for number in range(ATTEMPTS):
                body = str(number).encode().ljust(MESSAGE_BYTES)
                own.basic_publish("", queue, body, pika.BasicProperties(delivery_mode=2))
                confirmed.append(body)
        assert LIMIT_BYTES // MESSAGE_BYTES <= len(confirmed) < ATTEMPTS
        assert [own.basic_get(queue, auto_ack=True)[2] for _ in confirmed] == confirmed


@pytest.mark.heavy(reason="it takes many seconds")
def test_show_says_that_a_class_drops_its_oldest_messages_until_up_has_run(teacher, students):
    def is_warned() -> bool:
        return "borra sus mensajes más antiguos" in succeeded(classroom(teacher, "show")).stdout

    assert not is_warned()
    limit_as_an_earlier_release(teacher.node.management, "ana-gil")
    assert is_warned()
    up(teacher)
    assert not is_warned()


@on_both_versions
def test_a_students_own_length_limit_drops_the_oldest_only_if_the_queue_asks_for_it(students):
    with channel(students["ana-gil"]) as own:
        own.queue_declare("short", exclusive=True, arguments={"x-max-length": 1})
        own.basic_publish("", "short", b"first")
        with pytest.raises(Refused):
            own.basic_publish("", "short", b"second")
        newest = {"x-max-length": 1, "x-overflow": "drop-head"}
        own.queue_declare("newest", exclusive=True, arguments=newest)
        for body in b"first", b"second":
            own.basic_publish("", "newest", body)
        assert own.basic_get("newest", auto_ack=True)[2] == b"second"


@pytest.mark.heavy(reason="it takes many seconds")
@on_both_versions
def test_the_kits_queues_keep_at_least_once_and_pass_their_checks(teacher, students):
    own = teacher.using(url=students["luis-mora"], management=teacher.node.management_url)
    own.call_ok("setup_queues.py")
    own.call_ok("setup_queues.py", "--check")
    own.call_ok("kit.py", "smoke", "--timeout", "60")
    assert "política" not in own.call_ok("kit.py", "doctor").stdout
    # Only a queue with at-least-once has a dead-letter worker.
    workers = "proplists:get_value(active, supervisor:count_children(rabbit_fifo_dlx_sup))."
    queues = teacher.node.management.request("GET", "queues?columns=arguments")
    wanted = sum("x-dead-letter-strategy" in queue["arguments"] for queue in queues)
    wait_until(lambda: int(teacher.node.ctl("eval", workers)) == wanted, "a worker for each queue")


def test_a_password_on_the_sheet_is_in_no_command_but_join(students):
    made = store.load()
    sheet = (store.FOLDER / store.SHEET).read_text(encoding="utf-8")
    rest = re.sub(r"kit\.py join (<span>)?amqp://\S+", "", sheet)
    assert "amqp://" not in rest and made.teacher.password not in rest


def test_the_teacher_reaches_the_students_in_the_shared_vhost_without_a_password(teacher, students):
    ana = teacher.using(url=students["ana-gil"])
    consumer = ana.start("loyalty_consumer_simple.py", "--vhost", "clase", "--limit", "1")
    consumer.wait_for("En el vhost clase recibes")
    event = "--level", "3", "--nombre", "Juan", "--email", "juan@eco.com", "--vhost", "clase"
    assert ana.call("events_publisher_levels.py", *event).returncode != 0
    teacher.call_ok("events_publisher_levels.py", *event)
    consumer.wait_for("Juan")
    assert consumer.end() == 0


def test_two_students_of_one_name_differ_in_show_and_on_the_sheet(teacher, students):
    shown = succeeded(classroom(teacher, "show")).stdout
    sheet = (store.FOLDER / store.SHEET).read_text(encoding="utf-8")
    for title in "Ana Gil (ana-gil)", "Ana Gil (ana-gil-2)", "Luis Mora":
        assert f"\n{title}  " in shown and f"<h2>{title}</h2>" in sheet


@pytest.mark.parametrize(
    "first, second", [("Ana Peña", "ANA PENA"), ("Ana María López Gil", "Ana María López Paz")]
)
def test_names_that_differ_only_in_accents_or_past_the_column_get_their_user(first, second):
    names = distinct_names([Student(first, "ana", ""), Student(second, "ana-2", "")], columns=12)
    assert names["ana"].endswith(" (ana)") and names["ana-2"].endswith(" (ana-2)")


@pytest.mark.heavy(reason="it takes many seconds")
@on_both_versions
def test_down_counts_what_it_deletes_and_leaves_the_brokers_retries_working(teacher, students):
    api = teacher.node.management
    limit_as_an_earlier_release(api, "ana-gil")
    teacher.using(url=students["luis-mora"]).publish_event()  # too new for the statistics
    for user in "ana-gil", "ana-gil-2":  # Only its size limit now proves whose each vhost is.
        api.request("DELETE", f"users/{user}")
    said = succeeded(classroom(teacher, "down", "--yes")).stdout
    assert int(re.findall(r"sus colas y (\d+) eventos", said)[0]) >= 3
    assert "Contando los eventos" in said and "Vhosts borrados: 5 de 5." in said
    assert [vhost["name"] for vhost in api.request("GET", "vhosts")] == ["/"]
    assert teacher.node.ctl("eval", "is_pid(whereis(rabbit_fifo_dlx_sup)).").strip() == "true"
