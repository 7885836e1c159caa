"""The pages that a class follows: their commands are run, and their output is compared.

    python kit.py test -- tests/docs/test_lab.py tests/docs/test_readme.py --record

writes the current output into the pages, and makes the pictures again. Read the
difference before you commit it.
"""

import re
import shutil
from pathlib import Path

import pytest

from ecomarket import CONSUMERS
from terminal.config import DEFAULTS
from tests.faults.account import count_done
from tests.support.lab import (
    STEP,
    Lab,
)
from tests.support.logins import log_in
from tests.support.mail_server import MailServer
from tests.support.pages import TWINS, parts, pattern, read
from tests.support.paths import ROOT, copy_packages
from tests.support.signups import stored_users
from tests.support.smoke import definitions

README = ROOT / "README.md"
ENGLISH_README = ROOT / TWINS["README.md"]
LAB = ROOT / "docs" / "estudiantes" / "laboratorio.md"
DEMOS = ROOT / "docs" / "estudiantes" / "demos.md"
EXPERIMENTS = sorted(ROOT.glob("docs/estudiantes/laboratorio/*.md"))
# The experiment that needs RabbitMQ 4.3
[NATIVE] = ROOT.glob("docs/estudiantes/laboratorio/10-*.md")
EXERCISES = ROOT / "docs" / "estudiantes" / "cambiar-el-kit.md"
WORKSHOP = ROOT / "docs" / "estudiantes" / "taller.md"
TEXT_BLOCK = re.compile(r"^```text\n.*?^```$", re.MULTILINE | re.DOTALL)


# ---------------------------------------------------------------- reading a page


def test_a_line_of_a_page_matches_only_equivalent_output():
    line = "10:31:02 falló → email_queue.retry.1s · id 2bd64516 · intento 1"
    printed = "08:00:00 falló → email_queue.retry.1s · id 2d74dd14 · intento 1"
    assert re.fullmatch(pattern(line), printed)
    assert not re.fullmatch(pattern(line), printed.replace("intento 1", "intento 2"))
    assert not re.fullmatch(pattern(line), printed.replace("1s", "2s"))


# ---------------------------------------------------------------- playing a page


def play(lab: Lab, *pages: Path, chosen=lambda part: True) -> None:
    """Play the chosen parts of the pages. With --record, write what was printed into them."""
    lab.play("".join(part for page in pages for part in parts(read(page)) if chosen(part)))
    if lab.record:
        write_output(lab.recorded, pages, chosen)
        if pages[0] == README:
            write_output(lab.recorded, [ENGLISH_README], chosen)


def write_output(recorded: list[str], pages, chosen) -> None:
    bodies = iter(recorded)
    for page in pages:
        written = [
            TEXT_BLOCK.sub(lambda _: f"```text\n{next(bodies)}```", part) if chosen(part) else part
            for part in parts(read(page))
        ]
        page.write_text("".join(written), encoding="utf-8")


@pytest.fixture
def record(request) -> bool:
    return request.config.getoption("--record")


def delays_on(page: Path) -> str:
    return re.search(r"^RETRY_DELAYS=(\S+)$", read(page), re.MULTILINE)[1]


def clean_up_of(readme: Path) -> list[str]:
    """Return the scripts of the paragraph that ends the demos, each with its arguments."""
    [paragraph] = [text for text in read(readme).split("\n\n") if "--discard --error" in text]
    return re.findall(r"`python (?!kit\.py)(.+?)`", paragraph)


@pytest.mark.quick  # whoever runs the README's test command is about to play its demos
def test_the_readme_shows_what_the_scripts_print(kit, record):
    kit = kit.with_api().using(delays=DEFAULTS["RETRY_DELAYS"])
    lab = Lab(kit, record)
    play(lab, README, DEMOS, chosen=lambda part: "\nTerminal 1:\n" in part)
    assert len(lab.recorded) > 5 and kit.report("email_consumer_simple.py") == {"emails": 2}
    assert kit.report("loyalty_consumer_simple.py") == {"accounts": 2, "points": 200}
    for command in clean_up_of(README):
        kit.run_ok(*command.split())
    kit.run_ok("setup_queues.py", "--check")


def test_the_lab_page_shows_what_the_scripts_print(own_kit, smtp_python, tmp_path, record):
    with MailServer(smtp_python, tmp_path / "mail") as mail:
        lab = Lab(own_kit.using(delays=delays_on(LAB)), record, mail)
        play(lab, LAB, *(page for page in EXPERIMENTS if page != NATIVE))
    assert len(lab.recorded) > 20


@pytest.mark.only_on_rabbitmq("4.3", reason="older quorum queues have no delayed retries")
def test_the_lab_page_shows_the_delayed_retries_of_rabbitmq_4_3(own_kit, record):
    if [int(number) for number in own_kit.node.ctl("version").split(".")] < [4, 3]:
        pytest.skip("the delayed retries of quorum queues came with RabbitMQ 4.3")
    lab = Lab(own_kit.using(delays=delays_on(LAB)), record)
    play(lab, NATIVE)
    assert len(lab.recorded) > 3


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.parametrize("event_format", ["cloudevents", "flat"])
def test_the_eight_exercises_work_as_described(kit, tmp_path, record, monkeypatch, event_format):
    monkeypatch.setenv("EVENT_FORMAT", event_format)
    root = workshop_in(kit, tmp_path / "kit", record).root
    titles = [part.partition("\n")[0] for part in parts(read(EXERCISES)) if "```diff" in part]
    assert len(titles) == 9

    def do(*numbers: int) -> None:
        chosen = tuple(titles[number - 1] for number in numbers)
        play(Lab(kit, record, root=root), EXERCISES, chosen=lambda part: part.startswith(chosen))

    def types_in(queue: str) -> list[str]:
        return [properties.type for properties, _ in kit.messages(queue)]

    do(1, 2, 3, 4)
    kit.with_api().run_ok(str(root / "setup_queues.py"), "--check")
    do(5)
    assert types_in("email_queue") == ["UsuarioCreado", "PuntosOtorgados"]
    do(6)
    assert types_in("email_queue") == ["UsuarioCreado", "UsuarioBorrado"]
    assert stored_users(kit) == set()
    do(7)
    assert types_in("email_queue") == ["UsuarioCreado"] * 3 and types_in("sms_queue") == []
    assert sorted(types_in("analytics_queue")) == ["PuntosOtorgados"] * 2 + ["UsuarioCreado"] * 3
    do(8)
    assert types_in("analytics_queue") == ["PedidoCreado"] * 3
    kit.with_api().run_ok(str(root / "setup_queues.py"), "--check")
    do(9)
    assert not [each for each in definitions(kit) if "sms" in str(each)]


def workshop_in(kit, folder: Path, record: bool) -> Lab:
    copy_packages(folder, "docs")
    for script in ROOT.glob("*.py"):
        shutil.copy(script, folder)
    return Lab(kit, record, root=folder)


@pytest.mark.any_broker
def test_the_workshop_page_works_as_described(own_kit, tmp_path, record):
    def has_every_effect() -> bool:
        effects = [count_done(own_kit, name) for name in (*CONSUMERS, "coupon")]
        return effects == [6, 5, 6, 2]

    def is_on_the_board() -> bool:
        """Wait for the first event and for the dead letter, while the board is still open."""
        first = lab.board.step(name="Juan", place="exchange")
        return first["n"] < lab.board.step(place="queue:dead_letter_queue")["n"]

    lab = workshop_in(own_kit, tmp_path / "kit", record)
    lab.is_finished = lambda: has_every_effect() and is_on_the_board()
    play(lab, WORKSHOP, chosen=lambda part: "\nTerminal " in part)
    assert own_kit.report("users_service.py") == {"users": 4, "waiting": 0}
    assert own_kit.report("loyalty_consumer_simple.py") == {"accounts": 5, "points": 500}
    for command in (
        "dead_letter_consumer.py --discard --error CrashLoop",
        "setup_queues.py --free",
    ):
        assert f"`python {command}`" in read(WORKSHOP)
    own_kit.run_ok("dead_letter_consumer.py", "--discard", "--error", "CrashLoop", "--yes")
    own_kit.run_ok("setup_queues.py", "--free")
    with log_in(own_kit.url, "guest", "guest") as channel:
        assert channel.queue_declare("loyalty_queue", durable=True).method.message_count == 0


@pytest.mark.heavy(reason="it takes minutes under Wine")
@pytest.mark.only_on_windows(reason="the test above does more; Wine cannot restart a broker")
def test_the_three_tests_of_the_workshop_work_on_windows(kit, tmp_path):
    lab = workshop_in(kit, tmp_path / "kit", record=False)
    play(lab, WORKSHOP, chosen=lambda part: "\nTerminal " in part and "kit.py" not in part)
    assert kit.report("users_service.py") == {"users": 3, "waiting": 0}


# ---------------------------------------------------------------- the text


def test_both_readmes_have_the_same_steps():
    spanish, english = (
        [step[0] for step in STEP.finditer(read(path))] for path in (README, ENGLISH_README)
    )
    assert english == spanish
    assert clean_up_of(ENGLISH_README) == clean_up_of(README)


def test_the_pages_test_of_a_handler_passes_without_a_broker_and_can_fail(monkeypatch):
    names = {}
    exec(re.search(r"```python\n(.*?)```", read(EXERCISES), re.DOTALL)[1], names)
    names["test_un_usuario_nuevo_recibe_100_puntos"]()
    monkeypatch.setattr("loyalty_consumer_simple.WELCOME_POINTS", 99)
    with pytest.raises(AssertionError):
        names["test_un_usuario_nuevo_recibe_100_puntos"]()
