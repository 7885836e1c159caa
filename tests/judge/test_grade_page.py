"""The page that `kit.py grade` leaves of the first event that broke a rule, in a real Chromium."""

import sys
from pathlib import Path

import pytest

from terminal import console
from tests.support.browser import HOSTILE as HOSTILE_NAMES
from tests.support.student_programs import solution, starter
from tools.commands.grade import print_result
from tools.judge.challenges.grading import grade
from tools.judge.challenges.scenarios import (
    CHALLENGES,
    Challenge,
    kill_before_ack,
    start_and_warm_up_program,
    wait_until_done_or_stalled,
)
from tools.judge.harness import harness

pytestmark = pytest.mark.any_broker

HOSTILE = HOSTILE_NAMES[:2]


@pytest.fixture
def graded(shared_node, tmp_path, monkeypatch):
    """Grade a program that is killed once, between its commit and its ack."""

    def kill_once(running):
        start_and_warm_up_program(running)
        kill_before_ack(running)
        wait_until_done_or_stalled(running)

    monkeypatch.setattr(harness, "USER_NAMES", HOSTILE)
    monkeypatch.setitem(CHALLENGES, 2, Challenge("muere una vez", kill_once, ("queue", "doubled")))

    def judged(text):
        file = tmp_path / "program.py"
        file.write_text(text, encoding="utf-8")
        return grade(
            shared_node,
            [sys.executable, str(file)],
            2,
            1,
            page_file=tmp_path / ".state" / "reto2.html",
        )

    return judged


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_a_broken_rule_leaves_a_page_of_its_first_event_and_a_valid_program_none(
    graded, page, tmp_path, capsys, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    file = Path(".state") / "reto2.html"
    result = graded(starter(2).read_text("utf-8"))
    assert (result.verdict, result.evidence.page) == ("invalid", str(file))
    print_result(result)
    assert f"abre en el navegador: {file}\n" in capsys.readouterr().out

    page.goto(file.absolute().as_uri())
    page.get_by_text("No se cumple «ningún efecto ocurre dos veces»").wait_for()
    life = page.locator("#life")
    [event] = result.broken["doubled"].events[:1]
    assert life.locator(".id").inner_text() == console.short(event)
    assert any(name in life.locator(".news-line").inner_text() for name in HOSTILE)
    assert life.locator(".what").all_inner_texts() == [
        "publicado",
        "listo",
        "sin ack",
        "efecto",
        "listo, reentregado",
        "sin ack, reentregado",
        "efecto",
    ]
    assert "Efecto: la cuenta tiene 200 puntos." in life.inner_text()
    assert "confirmados" in page.locator(".publisher").inner_text()
    assert page.locator("main b, main img, #life img, #life b").count() == 0

    result = graded(solution(2))
    assert (result.verdict, result.evidence.page) == ("valid", "")
    assert not file.exists()
