"""Grade the solutions, the kit's own consumer, and wrong and misbehaving programs.

KIT_SEEDS sets how many seeds are used. With more than one, the slow cases run too.
"""

import json
import os
import time
from pathlib import Path

import pytest

from tests.judge.variants import (
    ACK,
    COUNTS_A_MULTIPLE_ACK_ONCE,
    HOSTILE,
    NEVER_ASKS,
    SIMILAR,
    STARTER_FAILS,
    WRONG,
    kit_with_service,
)
from tests.support.checklist import with_heavy_marks
from tests.support.grading import judged, judged_file
from tests.support.paths import ROOT
from tests.support.student_programs import NUMBERS, changed, solution, starter
from tools.judge.challenges import scenarios
from tools.judge.harness.harness import Harness
from tools.judge.harness.program import ProgramUnderTest
from tools.judge.harness.recorder import HistoryRecorder

pytestmark = pytest.mark.faults

SEEDS = int(os.environ.get("KIT_SEEDS", "1"))
by_seed = pytest.mark.parametrize("seed", range(1, SEEDS + 1))
WRONG_IN_CI = {
    "ack before commit",
    "dedup by user",
    "swallows the exception",
    "falls over the poison",
    "counts what is sent as confirmed",
}
JUDGED_ELSEWHERE = [
    pytest.param(number, marks=pytest.mark.heavy(reason="another test of CI grades this solution"))
    for number in (1, 2, 3)
]


@by_seed
@pytest.mark.parametrize("number", NUMBERS if SEEDS > 1 else (*JUDGED_ELSEWHERE, 5, 6, 7))
def test_a_solution_of_the_teachers_page_passes(number, seed, mortal_node, tmp_path):
    mortal_node.start()
    result = judged(mortal_node, solution(number), number, tmp_path, seed)
    assert result.verdict == "valid", repr(result)  # pytest would shorten the object itself


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@by_seed
@pytest.mark.parametrize("number", (1, 2, 3, 4, 5, 7) if SEEDS > 1 else (3,))
def test_the_kits_own_consumer_passes_as_it_is_or_with_one_call(
    number, seed, mortal_node, tmp_path
):
    mortal_node.start()
    file = ROOT / "loyalty_consumer_simple.py"
    if number in (3, 7):
        file = tmp_path / "loyalty.py"
        file.write_text(kit_with_service(), encoding="utf-8")
    result = judged_file(mortal_node, file, number, seed)
    assert result.verdict == "valid", result


@pytest.mark.heavy(reason="it repeats for more starters what test_grade.py checks of one")
@pytest.mark.any_broker
@by_seed
@pytest.mark.parametrize("number", NUMBERS if SEEDS > 1 else (1, 3, 4, 5, 7))
def test_a_starter_breaks_the_rule_it_is_meant_to_and_no_other(number, seed, mortal_node, tmp_path):
    mortal_node.start()
    result = judged(mortal_node, starter(number).read_text("utf-8"), number, tmp_path, seed)
    assert (result.verdict, list(result.broken)) == ("invalid", [STARTER_FAILS[number]])


@pytest.mark.any_broker
@by_seed
@pytest.mark.parametrize(
    "name",
    with_heavy_marks([name for name in WRONG if SEEDS > 1 or name not in SIMILAR], WRONG_IN_CI),
)
def test_a_wrong_program_is_caught_with_the_right_rule(name, seed, mortal_node, tmp_path):
    mortal_node.start()
    number, rule, changes = WRONG[name]
    result = judged(mortal_node, changed(solution(number), changes), number, tmp_path, seed)
    assert result.verdict == "invalid", result
    assert rule in result.broken, result


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.any_broker
@pytest.mark.parametrize("acks_first", [False, True])
def test_a_program_that_does_not_wait_for_a_held_commit_is_asked_about_its_timeout(
    acks_first, mortal_node, tmp_path
):
    mortal_node.start()
    text = starter(1).read_text("utf-8") if acks_first else solution(1)
    # It waits long enough for the judge's other reads.
    impatient = changed(text, (('"loyalty.db"))', '"loyalty.db"), timeout=0.05)'),))
    result = judged(mortal_node, impatient, 1, tmp_path)
    assert "ended" in result.broken and "tiempo de espera" in result.hint, result


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.any_broker
def test_a_program_that_ends_after_the_first_events_is_not_asked_about_its_timeout(
    mortal_node, tmp_path, monkeypatch
):
    monkeypatch.setattr(scenarios, "HELD_COMMIT_S", 30)
    leaves = """    if db.execute("SELECT count(*) FROM accounts").fetchone() == (2,):
        channel.close()
        time.sleep(1)
        raise SystemExit("No quedan eventos.")
"""
    mortal_node.start()
    result = judged(mortal_node, changed(solution(1), ((ACK, ACK + leaves),)), 1, tmp_path)
    assert "ended" in result.broken and "tiempo de espera" not in result.hint, result


@pytest.mark.heavy(reason="it judges a solution again, with little time")
@pytest.mark.any_broker
def test_a_right_program_is_not_failed_when_the_time_runs_out_before_the_broker_is_killed(
    mortal_node, tmp_path, monkeypatch
):
    def use_up_the_time(harness):
        harness.kill_program()
        harness.time_limit_s = 0

    monkeypatch.setattr(scenarios, "kill_at_commit", use_up_the_time)
    monkeypatch.setattr("tests.support.grading.MAX_REPETITIONS", 0)
    mortal_node.start()
    slow_start = changed(solution(7), (("import pika\n", "import pika\ntime.sleep(1)\n"),))
    result = judged(mortal_node, slow_start, 7, tmp_path)
    assert (result.verdict, result.cause) == ("unknown", "timeout"), result


@pytest.mark.heavy(reason="it judges one of the wrong programs again")
@pytest.mark.any_broker
def test_the_verdict_on_a_sound_event_among_the_dead_letters_has_its_body(mortal_node, tmp_path):
    mortal_node.start()
    number, rule, changes = WRONG["gives up at the first failure"]
    result = judged(mortal_node, changed(solution(number), changes), number, tmp_path)
    assert json.loads(result.evidence.body)["id"] == result.broken[rule].events[0]


@pytest.mark.heavy(reason="it repeats two verdicts with a judge that is slowed down")
@pytest.mark.any_broker
@pytest.mark.parametrize(
    "text, first", [(NEVER_ASKS, "answers"), (solution(6), None)], ids=["never asks", "right"]
)
def test_a_slow_machine_changes_no_verdict_on_a_publisher(
    text, first, mortal_node, tmp_path, monkeypatch
):
    """The broker's routing events and the program's claims reach the judge late."""

    def slowed(function):
        def late(*arguments):
            time.sleep(0.03)
            function(*arguments)

        return late

    monkeypatch.setattr(HistoryRecorder, "on_routed", slowed(HistoryRecorder.on_routed))
    monkeypatch.setattr(
        ProgramUnderTest,
        "_record_claimed_outcome",
        slowed(ProgramUnderTest._record_claimed_outcome),
    )
    mortal_node.start()
    result = judged(mortal_node, text, 6, tmp_path)
    assert result.verdict == ("invalid" if first else "valid"), result
    assert next(iter(result.broken), None) == first, result


@pytest.mark.heavy(reason="it repeats a verdict with a judge that is slowed down")
@pytest.mark.any_broker
@pytest.mark.parametrize("is_right", [False, True], ids=["wrong", "right"])
def test_a_slow_machine_changes_no_verdict_on_a_retry_that_waits_in_memory(
    is_right, mortal_node, tmp_path, monkeypatch
):
    """The judge publishes so slowly that the service's failures are over before the first kill."""
    publish = Harness.publish
    monkeypatch.setattr(
        Harness,
        "publish",
        lambda harness, *events, pace_s=0: publish(harness, *events, pace_s=4 * pace_s),
    )
    number, rule, changes = WRONG["acks what still has to wait"]
    mortal_node.start()
    text = solution(number) if is_right else changed(solution(number), changes)
    result = judged(mortal_node, text, number, tmp_path)
    assert result.verdict == "valid" if is_right else rule in result.broken, result


@pytest.mark.heavy(reason="its publisher keeps the judge busy for most of a minute")
@pytest.mark.any_broker
def test_a_publisher_that_counts_a_multiple_ack_once_is_caught(mortal_node, tmp_path):
    mortal_node.start()
    result = judged(mortal_node, COUNTS_A_MULTIPLE_ACK_ONCE, 6, tmp_path)
    assert "answers" in result.broken


@pytest.mark.any_broker
@pytest.mark.parametrize(
    "count, reason", [(0, "no publicó nada"), (5, "solo publicó 5 de los 120 eventos")]
)
def test_a_publisher_that_ignores_count_is_told_how_much_it_published(
    count, reason, mortal_node, tmp_path
):
    mortal_node.start()
    fixed_count = [('os.environ.get("COUNT", 5)', str(count))]
    text = changed(starter(6).read_text(encoding="utf-8"), fixed_count)
    result = judged(mortal_node, text, 6, tmp_path)
    assert result.verdict == "unknown" and reason in result.reason, result


@pytest.mark.any_broker
def test_a_judge_whose_broker_does_not_answer_says_so(mortal_node, tmp_path):
    mortal_node.start()
    mortal_node.kill()
    result = judged(mortal_node, solution(1), 1, tmp_path)
    assert result.verdict == "unknown" and "falló el broker del juez" in result.reason


@pytest.mark.heavy(reason="each case judges a whole challenge, for a rare program")
@pytest.mark.any_broker
@pytest.mark.parametrize("name", HOSTILE)
def test_nothing_is_left_of_a_hostile_program(name, mortal_node, tmp_path):
    mortal_node.start()
    text, verdict, rule = HOSTILE[name]
    result = judged(mortal_node, text.replace("LEFT", str(tmp_path / "left")), 1, tmp_path)
    assert (result.verdict, next(iter(result.broken), None)) == (verdict, rule), result
    for pid in (tmp_path / "left").read_text("utf-8").split() if "LEFT" in text else ():
        state = Path(f"/proc/{pid}/stat")
        assert not state.exists() or ") Z " in state.read_text("utf-8")
