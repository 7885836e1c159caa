"""`kit.py grade FOLDER --csv FILE`, and a student's laptop, on which there is no RabbitMQ."""

import os
import shutil
import sys
from collections import Counter
from contextlib import nullcontext

import pytest

from terminal.config import ConfigError
from terminal.exit_codes import EXIT_OK, EXIT_PARTLY
from tests.support.grading import grade_all, rows
from tests.support.paths import ROOT
from tests.support.student_programs import NUMBERS, changed, solution, starter
from tools.brokers import discovery
from tools.commands import grade
from tools.judge import brokers
from tools.judge.gradebook import jobs, table
from tools.judge.hand_in import source_code

pytestmark = pytest.mark.any_broker

URL = 'URL = ENV.get("RABBITMQ_URL", "amqp://guest:guest@127.0.0.1:5672/%2F")'
IN_IT = solution(1).replace(URL, 'URL = "amqp://ana:luna-7@aula.invalid:5672/ana"')
FALLS = changed(starter(4).read_text("utf-8"), (("except (ValueError,", "except (IndexError,"),))
RELEASED_TABLES = {
    "8c6b579": "archivo;reto;veredicto;regla;frase\nreto1_ana.py;1;VÁLIDO;;\n",
    "80d967d": "archivo;reto;veredicto;regla;frase;etapa\n"
    'eva.py;;NO VÁLIDO;;"pasa 3 de 8 etapas; en la 4, falta el ack";3\n',
    "b942c0e": "archivo;reto;veredicto;regla;frase;etapa;warnings\nreto1_ana.py;1;VÁLIDO;;;;\n"
    "reto1_leo.py;1;NO VÁLIDO;ningún evento se pierde;faltan 3;;\n"
    "leo.pdf;;SIN CALIFICAR;;es un documento;;\n",
    "80fd082e": "archivo;reto;veredicto;regla;frase;etapa;warnings\n"
    "reto1_ana.py;1;VÁLIDO;;en su carpeta, un nombre puede ocultar un módulo de Python (email.py,"
    " json/) y falsear el veredicto: si el programa no necesita ese nombre, cámbialo y califica"
    " otra vez;;\n"
    'eva.py;;DESCONOCIDO;;"pasa 7 de 8 etapas; sin comprobar: 5";7;\n'
    'base.py;;SIN CALIFICAR;;"pasa 0 de 8 etapas; en la 1, el programa terminó";0;\n',
    "with a fixed address": "archivo;reto;veredicto;regla;frase;etapa;warnings\n"
    "reto1_ana.py;1;VÁLIDO;;;;el programa usa la dirección fija a:5672, y el juez llevó esa\n"
    'eva.py;;DESCONOCIDO;;"pasa todas las etapas que el juez pudo comprobar;'
    ' sin comprobar: 4";7;\n',
}
OWN_TABLE = RELEASED_TABLES["b942c0e"]
TEACHERS_TABLES = {
    "a list of marks": "nombre;nota\nAna;9\n",
    "a column more": OWN_TABLE.replace("\n", ";9\n").replace("warnings;9", "warnings;nota"),
    "a mark beside a row": OWN_TABLE.replace("VÁLIDO;;;;", "VÁLIDO;;;;;9"),
    "a mark in an empty cell": OWN_TABLE.replace("VÁLIDO;;;;", "VÁLIDO;;;9;"),
    "a mark in the last cell": OWN_TABLE.replace("VÁLIDO;;;;", "VÁLIDO;;;;9"),
    "a mark as the verdict": OWN_TABLE.replace("SIN CALIFICAR", "7"),
    "a corrected verdict": OWN_TABLE.replace("NO VÁLIDO", "VÁLIDO"),
    "a row more": OWN_TABLE + "Media;8\n",
    "a remark on a valid program": OWN_TABLE.replace("VÁLIDO;;;;", "VÁLIDO;;bien (un 9);;"),
    "a remark after a warning": RELEASED_TABLES["80fd082e"].replace("otra vez", "otra vez: un 9"),
    "a remark inside a warning": RELEASED_TABLES["80fd082e"].replace("json/", "json/, un 9"),
    "a decided verdict": RELEASED_TABLES["80fd082e"].replace("DESCONOCIDO", "NO VÁLIDO"),
}
UNSEEN_EDITS = {  # These tables still have the format of grade.
    "a remark in a sentence": OWN_TABLE.replace("faltan 3", "faltan 3: hablar con Leo"),
    "another possible verdict": RELEASED_TABLES["80fd082e"].replace("SIN CALIFICAR", "NO VÁLIDO"),
    "a file in a warning": RELEASED_TABLES["80fd082e"].replace("json/", "json/, mirar.py"),
}


@pytest.fixture(autouse=True)
def own_state(tmp_path, monkeypatch):
    monkeypatch.setattr(grade, "RESULTS_FOLDER", tmp_path / ".state")


@pytest.mark.heavy(reason="it grades a whole folder, and kills its node")
def test_each_program_of_a_folder_has_its_row_whatever_the_others_do(
    mortal_node, tmp_path, monkeypatch, capsys
):
    mortal_node.start()
    monkeypatch.setattr(brokers, "open_broker", lambda *_: nullcontext(mortal_node))
    kill_the_broker = f"import os, time\nos.kill({mortal_node.pid}, 9)\ntime.sleep(100)"
    given = {  # in the order in which they are graded
        "=1+1 reto4.py": FALLS,
        "Abad, Luis/reto4.py": kill_the_broker,
        "Muñoz, Óscar/Reto 4 - Óscar.py": solution(4),
        "consumidor.py": solution(4),
        "reto1_igual.py": starter(1).read_text("utf-8"),
        "reto1_url.py": IN_IT,
        "reto4_no_es_python.py.txt": "def on_event(:",
    }
    for name, text in given.items():
        (tmp_path / "entregas" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "entregas" / name).write_text(text, encoding="utf-8")
    notes = tmp_path / "notas.csv"
    notes.write_text(RELEASED_TABLES["b942c0e"], encoding="utf-8-sig")
    assert grade_all(tmp_path / "entregas", notes) == EXIT_OK

    found = rows(notes)
    assert [*found] == ["'=1+1 reto4.py", *map(os.path.normpath, [*given][1:])]
    assert [(row["reto"], row["veredicto"]) for row in found.values()] == [
        ("4", "NO VÁLIDO"),
        ("4", "DESCONOCIDO"),
        ("4", "VÁLIDO"),
        ("", "SIN CALIFICAR"),
        ("1", "SIN CALIFICAR"),
        ("1", "VÁLIDO"),
        ("4", "DESCONOCIDO"),
    ]
    falls, kills, _, nameless, same, _, no_python = (row["frase"] for row in found.values())
    assert "terminó con código 1" in falls and "JSONDecodeError" in falls
    assert "falló el broker del juez" in kills
    assert nameless == jobs.NO_CHALLENGE_REASON and same == jobs.UNCHANGED_REASON
    warning = found["reto1_url.py"]["warnings"]
    assert "dirección fija aula.invalid:5672" in warning and "luna" not in warning
    assert "SyntaxError" in no_python
    shown = capsys.readouterr().out
    assert "7 de 7: reto4_no_es_python.py.txt" in shown
    assert "DESCONOCIDO: 2, NO VÁLIDO: 1, SIN CALIFICAR: 2, VÁLIDO: 2." in shown


@pytest.mark.parametrize(
    "path, number",
    [
        ("reto3_ana.py", 3),
        ("Reto 1 - Ana.py", 1),
        ("reto-02/ana.py", 2),
        ("reto1/reto_7.py", 7),
        ("RETO4.PY", 4),
        ("reto12.py", None),
        ("secreto1.py", None),
        ("ana.py", None),
    ],
)
def test_the_name_tells_the_challenge(path, number):
    assert jobs.parse_challenge_number(path) == number


def test_of_a_whole_kit_only_the_programs_with_a_number_are_graded(tmp_path):
    for name in (
        "kit.py",
        "ecomarket/events.py",
        "retos/reto2_ana.py",
        "retos/._reto2_ana.py",
        ".venv/lib/reto1.py",
        "__MACOSX/reto2_ana.py",
    ):
        (tmp_path / "reto1" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "reto1" / name).write_text("print()")
    shutil.copy(ROOT / "kit.py", tmp_path / "reto1")
    found = jobs.find_jobs(tmp_path, None)
    assert [(each.file.name, each.number) for each in found] == [("reto2_ana.py", 2)]
    assert [each.number for each in jobs.find_jobs(tmp_path, [1, 4])] == [1, 4]


@pytest.mark.windows(reason="Windows has other line ends")
def test_only_an_unchanged_starter_is_taken_for_one(tmp_path):
    """A student may have edited a starter in retos/ itself."""
    (tmp_path / "retos").mkdir()
    for number in NUMBERS:
        shutil.copy(starter(number), tmp_path / "retos")
    changed_there = tmp_path / "retos" / starter(1).name
    changed_there.write_text(solution(1), encoding="utf-8")
    found = jobs.find_jobs(tmp_path, None)
    assert [each.skip_reason for each in found] == ["", *[jobs.UNCHANGED_REASON] * 6]


def test_listing_a_folder_reads_each_program_a_fixed_number_of_times(tmp_path, monkeypatch):
    for number in range(40):
        (tmp_path / f"reto1_a{number}.py").write_text(f"open('datos_a{number}.txt')")
        for name in f"datos_a{number}.txt", f"informe_a{number}.pdf":
            (tmp_path / name).touch()
    read, text_of = Counter(), source_code.read_source
    monkeypatch.setattr(
        source_code, "read_source", lambda file, *more: read.update([file]) or text_of(file, *more)
    )
    found = jobs.find_jobs(tmp_path, None)
    assert Counter(job.file.suffix for job in found) == {".py": 40, ".pdf": 40, ".txt": 40}
    assert max(read.values()) < 6


@pytest.fixture
def notes(tmp_path, monkeypatch):
    """Return the path of a table, beside a program that is not run and so needs no broker."""
    monkeypatch.setattr(discovery, "stop_it_on_signals", lambda: None)
    shutil.copy(starter(1), tmp_path)
    return tmp_path / "notas.csv"


def assert_refused(notes, capsys):
    before = notes.read_bytes()
    with pytest.raises(SystemExit) as end:
        grade_all(notes.parent, notes)
    shown = capsys.readouterr()
    assert (end.value.code, shown.out) == (2, "") and "da otro nombre a --csv" in shown.err
    assert notes.read_bytes() == before


@pytest.mark.parametrize("text", RELEASED_TABLES.values(), ids=RELEASED_TABLES)
def test_a_table_of_grade_is_replaced_and_that_is_said_first(text, notes, capsys):
    notes.write_text(text, encoding="utf-8-sig")
    for _ in "the released table", "the new one":
        assert grade_all(notes.parent, notes) == EXIT_OK
        assert "se sustituye" in capsys.readouterr().out.partition("1 de 1")[0]
        assert [*rows(notes)] == [starter(1).name]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "cp1252"])
@pytest.mark.parametrize("text", TEACHERS_TABLES.values(), ids=TEACHERS_TABLES)
@pytest.mark.windows(reason="teachers edit the table on Windows")
def test_a_table_with_the_teachers_marks_is_refused_before_grading(text, encoding, notes, capsys):
    notes.write_text(text, encoding=encoding)
    assert_refused(notes, capsys)


def test_a_remark_added_to_a_sentence_of_the_table_is_kept(notes, capsys):
    grade_all(notes.parent, notes)
    assert "se sustituye" not in capsys.readouterr().out
    notes.write_bytes(notes.read_bytes().replace(b"sin cambios", b"sin cambios: un 2"))
    assert_refused(notes, capsys)


@pytest.mark.parametrize("text", UNSEEN_EDITS.values(), ids=UNSEEN_EDITS)
@pytest.mark.windows(reason="teachers edit the table on Windows")
def test_a_moved_table_is_kept_as_a_backup_that_gets_no_row(text, notes, capsys):
    notes.write_text(text, encoding="utf-8-sig")
    before = notes.read_bytes()
    assert grade_all(notes.parent, notes) == EXIT_OK
    assert f"se conserva en {notes}.orig." in capsys.readouterr().out
    assert grade_all(notes.parent, notes) == EXIT_OK  # Its digest now proves it unchanged.
    assert [file.read_bytes() for file in notes.parent.glob("notas.csv.*")] == [before]
    assert [*rows(notes)] == [starter(1).name]


def test_an_earlier_backup_of_the_table_stays_and_a_later_one_gets_no_row_either(notes):
    earlier, later = notes.with_name("notas.csv.orig"), notes.with_name("notas.csv.orig2")
    earlier.write_bytes(b"earlier")
    notes.write_bytes(OWN_TABLE.encode())
    for _ in range(2):
        assert grade_all(notes.parent, notes) == EXIT_OK
    assert (earlier.read_bytes(), later.read_bytes()) == (b"earlier", OWN_TABLE.encode())
    assert [*rows(notes)] == [starter(1).name]


@pytest.mark.not_on_windows("a symbolic link needs a privilege there")
def test_a_replaced_table_keeps_its_link_and_its_permissions(notes):
    target = notes.with_name("compartida.csv")
    target.write_bytes(OWN_TABLE.encode())
    target.chmod(0o600)
    notes.symlink_to(target)
    assert grade_all(notes.parent, notes) == EXIT_OK
    assert notes.is_symlink() and [*rows(target)] == [starter(1).name]
    backup = notes.with_name("notas.csv.orig")
    assert backup.read_bytes() == OWN_TABLE.encode()
    assert [file.stat().st_mode & 0o777 for file in (target, backup)] == [0o600, 0o600]


def test_a_moved_table_is_replaced_on_a_drive_that_refuses_chmod(notes, monkeypatch):
    def refuse(*_, **__):
        raise PermissionError(1, "Operation not permitted")

    notes.write_bytes(OWN_TABLE.encode())
    monkeypatch.setattr(os, "chmod", refuse)
    for _ in range(2):
        assert grade_all(notes.parent, notes) == EXIT_OK
    assert [file.read_bytes() for file in notes.parent.glob("notas.csv.*")] == [OWN_TABLE.encode()]
    assert [*rows(notes)] == [starter(1).name]


def test_a_table_that_a_spreadsheet_has_open_is_told_before_anything_is_graded(
    tmp_path, monkeypatch
):
    def refuse(*_):  # as Windows does
        raise PermissionError(13, "Permission denied")

    (tmp_path / "reto1.py").write_text("print()")
    monkeypatch.setattr(brokers, "open_broker", lambda *_: pytest.fail("it starts a broker"))
    monkeypatch.setattr(table, "open", refuse, raising=False)
    with pytest.raises(ConfigError, match="si está abierto en la hoja de cálculo, ciérralo"):
        grade_all(tmp_path, tmp_path / "notas.csv")


@pytest.mark.parametrize(
    "where, name, words",
    [
        ("reto1.py", "notas.csv", "--csv va con una carpeta"),
        ("", "reto1.py", "tiene que acabar en .csv"),
        ("empty", "notas.csv", "no hay ningún programa"),
    ],
)
@pytest.mark.windows(reason="Windows refuses a path with other errors")
def test_a_wrong_use_of_csv_is_one_sentence_and_writes_nothing(
    where, name, words, tmp_path, capsys
):
    (tmp_path / "empty").mkdir()
    (tmp_path / "reto1.py").write_text("print()")
    with pytest.raises(SystemExit) as end:
        grade_all(tmp_path / where, tmp_path / name)
    shown = capsys.readouterr()
    assert (end.value.code, shown.out) == (2, "") and words in shown.err
    assert (tmp_path / "reto1.py").read_text() == "print()"
    assert not (tmp_path / "notas.csv").exists()


# ---------------------------------------------------------------- without RabbitMQ


def test_the_judge_works_in_the_students_vhost_and_leaves_it_as_it_was(laptop, tmp_path, capsys):
    def there() -> tuple:
        vhost = laptop.url.rpartition("/")[2]
        names = (
            {
                each["name"]
                for each in laptop.node.management.request("GET", f"{kind}/{vhost}?columns=name")
            }
            for kind in ("queues", "exchanges")
        )
        return *names, laptop.depth("loyalty_queue"), laptop.depth("dead_letter_queue")

    before = there()
    file = tmp_path / "reto4.py"
    file.write_text(solution(4), encoding="utf-8")
    assert grade.main(file, None, [4, 5], 1, yes=False) == EXIT_PARTLY
    shown = capsys.readouterr().out
    assert "el juez trabaja en tu vhost" in shown
    assert "Veredicto del reto 4: VÁLIDO" in shown
    assert "Veredicto del reto 5: SIN CALIFICAR: este reto mata al broker" in shown
    assert there() == before and before[2:] == (1, 0)


def test_a_challenge_that_kills_the_broker_needs_rabbitmq_and_says_so(laptop, capsys):
    assert grade.main(starter(5), None, None, 1, yes=False) == EXIT_PARTLY
    assert "instala RabbitMQ en este equipo" in capsys.readouterr().out


@pytest.mark.not_on_windows("a command is one string there")
def test_a_command_with_its_url_in_it_has_no_guard_and_is_told_so_at_once(
    tmp_path, monkeypatch, capsys
):
    monkeypatch.setattr(discovery, "stop_it_on_signals", lambda: None)
    monkeypatch.setattr(brokers, "new_node", lambda *_: pytest.fail("it starts a broker"))
    (tmp_path / "reto1.py").write_text(IN_IT, encoding="utf-8")
    monkeypatch.chdir(tmp_path)
    assert grade.main(None, f'"{sys.executable}" reto1.py', [1], 1, yes=True) == EXIT_PARTLY
    [verdict] = (line for line in capsys.readouterr().out.splitlines() if "Veredicto" in line)
    assert "SIN CALIFICAR: la línea 12 lleva escrita la dirección de un broker, y" in verdict
    assert 'os.environ["RABBITMQ_URL"]' in verdict and "luna" not in verdict


def test_with_a_folder_the_command_is_said_not_to_be_used(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(brokers, "open_broker", lambda *_: nullcontext(""))
    (tmp_path / "consumer.js").write_text("", encoding="utf-8")
    (tmp_path / "reto1_ana.py").write_text("def (", encoding="utf-8")
    assert grade.main(tmp_path, "node consumer.js", None, 1, yes=True) == 0
    assert "--command no se usa" in capsys.readouterr().err
