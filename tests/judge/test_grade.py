"""`kit.py grade`: each starter fails for its intended reason, and usual mistakes are explained.

More programs are in test_grade_programs.py. To grade each solution with 20 seeds:
KIT_SEEDS=20 python -m pytest --faults tests/judge/test_grade_programs.py -k solution
"""

import ast
import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.judge.variants import FAKE, STARTER_FAILS
from tests.support.grading import judged
from tests.support.paths import ROOT
from tests.support.student_programs import NUMBERS, page_of_solutions, solution, starter
from tests.support.waiting import wait_until
from tools.commands.grade import print_result
from tools.judge.challenges.rules import check_rules
from tools.judge.challenges.scenarios import CHALLENGES
from tools.judge.gradebook.jobs import parse_challenge_number
from tools.judge.harness.history import JournalEntry, RunHistory, ScenarioEvent
from tools.judge.harness.program import ProgramUnderTest

pytestmark = pytest.mark.windows(reason="the judge starts and kills programs without POSIX signals")


def run_grade(*arguments: str, cwd: Path = ROOT, timeout: float = 120):
    return subprocess.run(
        [sys.executable, str(ROOT / "kit.py"), "grade", *arguments],
        cwd=cwd,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        encoding="utf-8",
        timeout=timeout,
        env=os.environ | {"PYTHONUTF8": "1"},
    )


@pytest.mark.parametrize("number", NUMBERS)
def test_the_table_of_challenges_links_each_number_to_its_starter(number):
    text = (ROOT / "retos" / "README.md").read_text("utf-8")
    [link] = re.findall(rf"^\| {number} \| \[.+?\]\((.+?)\)", text, re.MULTILINE)
    assert ROOT / "retos" / link == starter(number)
    assert parse_challenge_number(link) == number


@pytest.mark.parametrize("number", NUMBERS)
def test_a_solution_has_the_title_of_its_challenge_and_changes_the_code_of_its_starter(number):
    """test_grade_programs.py has the judge grade it."""
    page = page_of_solutions()
    assert f"\n## Reto {number}: {CHALLENGES[number].title}\n" in page
    before, after = map(ast.parse, (starter(number).read_text("utf-8"), solution(number)))
    assert ast.dump(after) != ast.dump(before)


@pytest.mark.parametrize("number", [6])
def test_a_starter_breaks_the_rule_it_is_meant_to_and_no_other(number, shared_node, tmp_path):
    result = judged(shared_node, starter(number).read_text("utf-8"), number, tmp_path)
    assert (result.verdict, list(result.broken)) == ("invalid", [STARTER_FAILS[number]])
    assert result.hint
    assert len(result.evidence.history) >= 3


@pytest.mark.heavy(reason="it judges a whole challenge for the words of one verdict")
def test_the_verdict_shows_the_second_effect_and_why(shared_node, tmp_path, capsys):
    result = judged(shared_node, starter(2).read_text("utf-8"), 2, tmp_path)
    print_result(result)
    text = capsys.readouterr().out
    assert next(iter(result.broken), None) == STARTER_FAILS[2], text
    assert "otra vez" not in re.search("entregado.*", text)[0]
    end = 0
    for words in (
        "✘ ningún efecto ocurre dos veces: ",
        "publicado y confirmado",
        "entregado al proceso",
        r"\(SIGKILL\)",
        "entregado otra vez al proceso",
        r"efecto: la cuenta tiene [2-4]00 puntos",  # its user may have another event
        "Pista: El mismo evento",
        "Veredicto del reto 2: NO VÁLIDO",
    ):
        found = re.compile(words).search(text, end)
        assert found, (words, text)
        end = found.end()
    assert max(map(len, text.splitlines())) <= 80
    assert [entry["at"] for entry in result.evidence.history] == sorted(
        entry["at"] for entry in result.evidence.history
    )


@pytest.mark.parametrize("acks, hint", [(1, ""), (2, "doubled: remembers")])
def test_a_program_is_said_to_remember_only_once_it_has_acked_a_duplicate(acks, hint):
    doubled, sent_twice = ScenarioEvent("a", "ana", b"a"), ScenarioEvent("b", "luis", b"b")
    journal = [("a", "published"), ("b", "published"), ("b", "published"), *[("b", "ack")] * acks]
    history = RunHistory(
        events=[doubled, sent_twice, sent_twice],
        journal=[JournalEntry(0, event, kind, "") for event, kind in journal],
        totals={"ana": 200, "luis": 100},
    )
    assert check_rules(history, CHALLENGES[2])["doubled"].hint == hint


@pytest.mark.heavy(reason="it starts a node to repeat a verdict with --command")
def test_a_program_in_any_language_is_graded_from_its_own_folder(server, tmp_path):
    (tmp_path / "mine.py").write_text(solution(4), encoding="utf-8")
    result = run_grade(
        "--command",
        f'"{sys.executable}" mine.py',
        "--challenge",
        "4",
        "--seed",
        "7",
        "--json",
        "--yes",
        cwd=tmp_path,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    [verdict] = map(json.loads, result.stdout.splitlines())
    assert (verdict["verdict"], verdict["seed"], verdict["broken"]) == ("valid", 7, {})
    assert set(verdict["rules"].values()) == {True}
    assert "Reto 4: llega un mensaje venenoso · semilla 7" in result.stderr.splitlines()
    assert [path.name for path in tmp_path.iterdir()] == ["mine.py"]


def ended(folder: Path, text: str) -> ProgramUnderTest:
    """Run a program in this folder until it exits, and return it."""
    (folder / "program.py").write_text(text, encoding="utf-8")
    program = ProgramUnderTest([sys.executable, "program.py"], folder, {}, lambda *_: None)
    program.start()
    wait_until(lambda: program.exit_code is not None, "its end")
    program.drain_output()
    return program


def test_the_last_line_of_a_publisher_needs_no_end(tmp_path):
    lines = '{"id": 1, "outcome": "confirmed"}\n{"id": 2, "outcome": "returned"}'
    program = ended(tmp_path, f"print({lines!r}, end='')")
    assert program.claims == {"1": "confirmed", "2": "returned"}


def test_a_publisher_may_show_its_progress_on_stderr(tmp_path):
    program = ended(
        tmp_path,
        """if True:
        import sys
        for number in range(3):
            print(f"\\r{number} de 3", end="", file=sys.stderr)
            print('{"id": "%s", "outcome": "confirmed"}' % number)
    """,
    )
    assert [*program.claims] == ["0", "1", "2"]


def test_a_program_that_was_written_beside_the_kits_scripts_is_graded_elsewhere_too(tmp_path):
    """A submitted consumer may import the kit's `common` package."""
    assert ended(tmp_path, "import common, json\nprint(json)").exit_code == 0


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
def test_a_program_cannot_print_the_verdict(server, tmp_path):
    (tmp_path / "reto1_fake.py").write_text(
        f"print('{{}}\\n{FAKE}' + chr(27) + '[2J')\nraise SystemExit(0)\n", encoding="utf-8"
    )
    result = run_grade(str(tmp_path / "reto1_fake.py"))
    lines = result.stdout.splitlines()
    assert result.returncode == 3
    assert FAKE not in lines
    assert f"  │ {FAKE}�[2J" in lines
    assert lines[-1].startswith("Veredicto del reto 1: DESCONOCIDO: ")


@pytest.mark.slow
@pytest.mark.parametrize(
    "arguments, words",
    [
        ([], "di qué programa"),
        (["none.py"], "no existe el archivo none.py"),
        (["--command", "no-such-program x"], "no se encuentra el programa de --command"),
        (["--command", "python 'x"], "cerrar una comilla"),
    ],
    ids=["nothing", "no file", "no program", "quotes"],
)
def test_what_cannot_be_graded_is_one_sentence(arguments, words):
    result = run_grade(*arguments)
    assert (result.returncode, result.stdout) == (2, "")
    assert result.stderr.startswith("Error de uso: ")
    assert words in result.stderr
