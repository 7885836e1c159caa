"""A morning in the classroom: three students and their teacher do everything at once on one broker,
each at a computer of their own."""

import json
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.kit import succeeded
from tests.support.laptops import TEACHER, Laptop, classroom
from tests.support.running import Running
from tests.support.student_programs import solution
from tests.support.waiting import wait_until

EMAIL, LOYALTY = "email_consumer_simple.py", "loyalty_consumer_simple.py"
PUBLISHER = "events_publisher_levels.py"
BROKER = "amqp://guest:guest@{}:5673/%2F"
FOR_ALL = ("--count", "20", "--rate", "0.5")  # for longer than a grading takes


class Person:
    """With two consumers in the own vhost. published: the ids of all events."""

    def __init__(self, laptop: Laptop) -> None:
        self._laptop, self.published = laptop, set[str]()
        self.consumers = [laptop.start(EMAIL), laptop.start(LOYALTY)]
        for consumer in self.consumers:
            consumer.wait_for("escucha")

    def do_all(self, first: int) -> None:
        """Each person begins with another thing."""
        things = [self.demo, self.retry, self.reset, self.grade]
        for thing in (*things[first:], *things[:first]):
            thing()

    def demo(self) -> None:
        """The five minutes of the README."""
        self._publish(PUBLISHER, "--level", "1", "--nombre", "Juan", "--email", "juan@eco.com")

    def retry(self) -> None:
        self._publish("simulate_fail_publisher.py", "--mode", "flaky", "--times", "2")

    def reset(self) -> None:
        succeeded(self._laptop.run("setup_queues.py", "--reset", "--yes", "--force"))
        succeeded(self._laptop.run("setup_queues.py", "--check"))

    def grade(self) -> None:
        (self._laptop.folder / "reto1.py").write_text(solution(1), encoding="utf-8")
        graded = succeeded(self._laptop.run("kit.py", "grade", "reto1.py", "--seed", "7"))
        assert "VÁLIDO" in graded.stdout

    def _publish(self, *command: str) -> None:
        self.published |= ids(succeeded(self._laptop.run(*command, "--json")).stdout)
        wait_until(self.has_all, "the own events", lambda: self.consumers[0].text())

    def has_all(self) -> bool:
        return all(done_by(consumer) >= self.published for consumer in self.consumers)


def ids(printed: str) -> set[str]:
    return {json.loads(line)["id"][-8:] for line in printed.splitlines()}


def done_by(consumer: Running) -> set[str]:
    """The events whose effect it reports."""
    return set(re.findall(r"(?:correo enviado|lealtad activada) .* id (\w+) ", consumer.text()))


@pytest.fixture
def room(tmp_path):
    """Return the computers of a class that is up, and the URL of each student."""
    with classroom(tmp_path, students=3) as (teacher, laptops):
        with (teacher.folder / ".env").open("a", encoding="utf-8") as settings:
            settings.write(f"RABBITMQ_URL={BROKER.format('127.0.0.1')}\n")
        made = succeeded(teacher.run("kit.py", "classroom", "up", "--students", "3", "--json"))
        yield teacher, laptops, [json.loads(line)["url"] for line in made.stdout.splitlines()]
        succeeded(teacher.run("kit.py", "classroom", "down", "--yes"))


def test_three_students_and_their_teacher_work_at_once_and_nobody_notices_another(room):
    teacher, laptops, urls = room
    with ThreadPoolExecutor() as at_once:
        for joined in at_once.map(
            lambda laptop, url: laptop.run("kit.py", "join", url), laptops, urls
        ):
            succeeded(joined)
        people = list(at_once.map(Person, [teacher, *laptops]))
        listeners = [laptop.start(LOYALTY, "--vhost", "clase") for laptop in laptops]
        for listener in listeners:
            listener.wait_for("En el vhost clase recibes")
        for_all = at_once.submit(
            teacher.run,
            PUBLISHER,
            "--level",
            "3",
            "--nombre",
            "Ana",
            "--email",
            "ana@eco.com",
            "--json",
            "--vhost",
            "clase",
            *FOR_ALL,
        )
        for end in [at_once.submit(person.do_all, first) for first, person in enumerate(people)]:
            end.result()
        published = ids(succeeded(for_all.result()).stdout)
    for person in people:
        assert [done_by(consumer) for consumer in person.consumers] == [person.published] * 2
    for listener in listeners:
        wait_until(lambda: done_by(listener) >= published, "the teacher's events", listener.text)
        assert done_by(listener) == published
        assert "Sin conexión" not in listener.text()
    shown = succeeded(teacher.run("kit.py", "classroom", "show", "--json"))
    states = [json.loads(line) for line in shown.stdout.splitlines()]
    assert [state["programs"] for state in states] == [[EMAIL, f"{LOYALTY} (2)"]] * 3
    assert [(state["dead"], state["without_consumer"]) for state in states] == [(0, [])] * 3
    refused = laptops[0].run("setup_queues.py", "--url", BROKER.format(TEACHER))
    assert refused.returncode == 78 and "guest solo suele valer" in refused.stderr
