"""A student who only follows the hints gets a program that also works outside the judge."""

import re

import pytest

from tests.support.grading import checked, judge_of
from tests.support.pages import read
from tests.support.running import Running
from tests.support.student_programs import skeleton_with
from tests.support.waiting import wait_until
from tools.judge.hand_in import source_code
from tools.judge.stages import catalog
from tools.judge.stages.hints import REASONS
from tools.system.ports import free_port

pytestmark = [pytest.mark.slow, pytest.mark.any_broker]


@pytest.fixture(params=[".py", ".js"])
def file(request, tmp_path):
    folder = request.getfixturevalue("node") if request.param == ".js" else tmp_path
    return folder / f"mi_consumidor{request.param}"


def follow_the_hints(url, file):
    """Replace the body of start() with the second hint whenever a stage fails."""
    judge = judge_of(url, file, skeleton_with("", file.suffix))
    for stage in range(1, 9):
        if failure := (result := checked(judge, stage)).failure:
            _, hint = catalog.format_hints(failure.why, stage, file.suffix == ".js")
            judge = judge_of(url, file, skeleton_with(hint.partition("\n")[2], file.suffix))
            result = checked(judge, stage)
        assert (result.failure, result.warnings) == (None, [])
    return judge


@pytest.mark.heavy(reason="it takes a program through all stages, in each language")
def test_the_hints_lead_to_a_program_that_obeys_simulated_failures_by_hand(kit, file):
    judge = follow_the_hints(kit.url, file)
    for stage in 4, 5, 6, 7:  # later hints have changed the code that passed these
        assert checked(judge, stage).failure is None

    kit.started.append(by_hand := Running(judge.command, kit.environment(), file.parent))
    wait_until(lambda: kit.consumers("mi_cola"), "its consumer", by_hand.text)
    kit.call_ok("simulate_fail_publisher.py", "--mode", "duplicate", "--count", "10")
    kit.call_ok("simulate_fail_publisher.py", "--mode", "flaky")
    kit.call_ok("simulate_fail_publisher.py", "--mode", "transient")
    kit.wait_for_depth("mis_fallidos", 1)
    by_hand.wait_for("falla", 1 + 3)
    by_hand.wait_for("hecho", 11)
    effects = read(file.parent / "efectos.txt").split()
    assert len(effects) == len(set(effects)) == 11


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_without_a_broker_the_skeleton_says_so_and_keeps_trying(kit, file):
    judge = judge_of(kit.url, file, skeleton_with("", file.suffix))
    environment = kit.environment(RABBITMQ_URL=f"amqp://127.0.0.1:{free_port()}")
    kit.started.append(by_hand := Running(judge.command, environment, file.parent))
    by_hand.wait_for("Sin conexión con el broker", 2)
    assert by_hand.err == []


@pytest.mark.parametrize("suffix", [".py", ".js"])
def test_only_a_program_with_the_skeletons_functions_hears_of_them(tmp_path, suffix):
    (file := tmp_path / f"mío{suffix}").write_text(skeleton_with("", suffix), encoding="utf-8")
    assert source_code.defines_skeleton_functions(file)
    file.write_text("thread.start()\nwork(event)")
    assert not source_code.defines_skeleton_functions(file)
    for why in REASONS:
        for stage in range(1, 9):
            for of_course in False, True:
                hints = " ".join(
                    catalog.format_hints(why, stage, suffix == ".js", False, of_course)
                )
                assert not re.search(r"\b(start|work|Connection|basic_nack)\(|EFFECTS\.", hints), (
                    why
                )
