"""`grade --checklist`: what a report says, and how it is named."""

import tracemalloc
import uuid
import zipfile

import pytest

from tests.judge import corpus
from tests.judge.corpus import ALL_THREE, Case, before
from tests.judge.downloads import rows_of, scripts, zipped
from tools.judge.checklist.cells import NO, UNCHECKED, YES, Cell, Finding
from tools.judge.checklist.grading import ITEMS, Row
from tools.judge.checklist.projects import ANALYTICS, EMAIL, LOYALTY, SETUP, USERS
from tools.judge.checklist.report import explain_causes, write_report
from tools.judge.checklist.report_files import save_reports
from tools.judge.checklist.transcripts import KEPT_LINES, MAX_LINE, Transcript

__all__ = ["rows_of"]  # a fixture

FILE = "_assignsubmission_file"
IS_UTF_8 = 0x800  # a flag of a ZIP's member


def printed(*lines, short_names=None):
    transcript = Transcript("demo", "python a.py", short_names or {})
    for line in lines:
        transcript.add(line.encode())
    return transcript


def row_with(name="ana", **findings):
    cells = {item: Cell(each[0].mark, tuple(each)) for item, each in findings.items()}
    return Row(name, dict.fromkeys(ITEMS, Cell(YES)) | cells, transcripts=[printed(name)])


# ---------------------------------------------------------------- the output


def test_the_new_lines_keep_an_error_that_a_loop_has_buried():
    loop = [f"12:00:{second} espero el evento {uuid.uuid4()}" for second in range(500)]
    transcript = printed(*"abcd", loop[0], "", " [!] error: 'name'", *loop[1:])
    assert transcript.list_new_lines() == [*"bcd", loop[0], " [!] error: 'name'"]


def test_neither_the_judges_users_nor_pikas_progress_push_an_error_out():
    welcomes = [line for user in USERS for line in (f"hola {user}", f"a {user.lower()}@eco.com")]
    closing = [f"INFO:pika.connection:Closing {part}" for part in "abcde"]
    transcript = printed("KeyError: 'name'", *welcomes, *closing)
    assert transcript.list_new_lines() == ["KeyError: 'name'", "hola Juan", "a juan@eco.com"]


def test_a_url_with_a_port_stays_whole_and_a_missing_module_gets_no_guess():
    lines = "http://api:8000?email=juan@eco.com", '{"u":"http://api:8000","e":"a@eco.com"}'
    transcript = printed(*lines, "No module named 'config'. Did you mean: 'iniconfig'?")
    assert transcript.list_lines() == [*lines, "No module named 'config'"]


def test_a_line_has_no_password_escape_or_path_of_the_judge():
    transcript = printed(
        "\x1b[31mrojo\x1b[0m \x1b]0;título\a\x1b(Bfin\x08",
        "amqp://ana:luna-7@equipo smtp://ana@eco.com:luna/7@equipo",
        "x" * (MAX_LINE - 15) + " amqp://a:luna-7@equipo",
        '{"email":"ana@eco.com"}',
        "/tmp/juez/ana/a.py /tmp/juez/kit\rotra",
        short_names={"/tmp/juez": "<juez>", "/tmp/juez/ana": "."},
    )
    colours, urls, cut, *others = transcript.list_lines()
    assert (colours, urls) == ("rojo fin\ufffd", "amqp://ana@equipo smtp://ana@eco.com@equipo")
    assert cut.endswith(" amqp://a@equip…")
    assert others == ['{"email":"ana@eco.com"}', "./a.py <juez>/kit", "otra"]


def test_endless_output_keeps_its_beginning_and_its_end_in_bounded_memory():
    letters = str.maketrans("0123456789", "abcdefghij")
    transcript = printed("principio")
    tracemalloc.start()
    for number in range(10_000):
        transcript.add(str(number).translate(letters).encode())
    transcript.add(b"fin " * 100_000)
    used, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    lines = transcript.list_lines()
    assert used < 400_000 and len(lines) == 2 * KEPT_LINES + 1
    assert lines[0] == "principio" and lines[KEPT_LINES] == "[… líneas omitidas: 9922]"
    assert transcript.list_new_lines()[-1] == lines[-1] and len(lines[-1]) == MAX_LINE + 1


# ---------------------------------------------------------------- the causes


def test_each_script_of_a_cause_shows_its_own_lines_and_equal_lines_stand_once():
    outputs = {EMAIL: "10:01 sin SMTP", LOYALTY: "'name'", ANALYTICS: "10:02 sin SMTP"}
    silent = [Finding(NO, name, "calla", 2, transcript=printed(outputs[name])) for name in outputs]
    row = row_with(ack=silent, DLQ=[silent[1]._replace(mark=UNCHECKED, what="no acabó", point=0)])
    assert " ".join(" ".join(explain_causes(row)).split()) == (
        f"- ack (no): {ALL_THREE} calla (punto 2)"
        f" Últimas líneas nuevas de {EMAIL} y {ANALYTICS}: │ 10:01 sin SMTP"
        f" Últimas líneas nuevas de {LOYALTY}: │ 'name'"
        f" - DLQ (sin comprobar): {LOYALTY} no acabó"
    )


def test_what_several_scripts_have_not_done_is_said_of_none_of_them():
    row = row_with(demo=[Finding(NO, name, "no recibió el evento", 2) for name in (EMAIL, LOYALTY)])
    assert row.list_reasons() == [
        f"demo (no): {EMAIL} y {LOYALTY}: ninguno recibió el evento (punto 2)"
    ]


def test_two_different_refusals_are_two_causes():
    def refused(script, queue, argument):
        reply = f"inequivalent arg '{argument}' for queue '{queue}'"
        return Finding(NO, script, reply, 3, reply, queue)

    findings = refused(EMAIL, "e", "ttl"), refused(LOYALTY, "l", "dlx"), refused(SETUP, "s", "ttl")
    assert row_with(durables=findings).list_reasons() == [
        f"durables (no): {EMAIL} y {SETUP}: cada uno inequivalent arg 'ttl' for queue 'e', 's'"
        " (punto 3)",
        f"durables (no): {LOYALTY} inequivalent arg 'dlx' for queue 'l' (punto 3)",
    ]


def test_a_refusal_that_stops_scripts_at_different_things_claims_none_of_them():
    findings = [Finding(NO, EMAIL, "no lee", 3, "406"), Finding(NO, SETUP, "no crea", 3, "406")]
    assert row_with(durables=findings).list_reasons() == [
        f"durables (no): {EMAIL} y {SETUP}: cada uno recibió del broker el error 406 (punto 3)"
    ]


def test_a_crash_that_quotes_another_id_in_each_run_is_one_cause():
    def crashed(script, words):
        return Finding(UNCHECKED, script, words, is_crash=True)

    others = [crashed(EMAIL, "falla e2"), crashed(LOYALTY, "falla e3")]
    assert row_with(demo=[crashed(EMAIL, "falla e1")], ack=others).list_reasons() == [
        f"demo, ack (sin comprobar): {EMAIL} falla e1",
        f"ack (sin comprobar): {LOYALTY} falla e3",
    ]


SETUP_DIFFERS = (
    "queue_declare(queue, durable=True)",
    "queue_declare(queue, durable=True, arguments={'x-max-priority': 2}"
    " if __import__('sys').argv[0].endswith('setup_queues.py') else None)",
)
HIDES_ITS_ERROR = before(
    "            retry(channel, queue, method, properties, body)",
    "try: properties.headers.get('n')",
    "except Exception as error: return print('Error:', error)",
)
# name -> (the project, words that the causes have once)
ONE_CAUSE = {
    "a refusal": (
        Case([SETUP_DIFFERS], "durables", "ack, reintentos, DLQ"),
        "for queue 'analytics_queue', 'email_queue', 'loyalty_queue'",
    ),
    "a silence": (
        Case([HIDES_ITS_ERROR], "ack, reintentos", "durables, DLQ"),
        "│ Error: 'NoneType' object has no attribute 'get'",
    ),
    "a missing package": (
        Case([("import uuid", "import uuid, config_que_falta")], unchecked=", ".join(ITEMS[1:])),
        "No module named 'config_que_falta'",
    ),
}


@pytest.mark.slow
@pytest.mark.any_broker
@pytest.mark.parametrize(
    "name",
    [
        "a missing package",
        "a refusal",
        pytest.param("a silence", marks=pytest.mark.heavy(reason="it waits for silent consumers")),
    ],
)
def test_one_crash_refusal_or_silence_is_one_cause(kit, tmp_path, name):
    case, words = ONE_CAUSE[name]
    row = corpus.check(kit.url, tmp_path, case)
    assert len(row.list_reasons()) == 1, row.list_reasons()
    assert " ".join(" ".join(explain_causes(row)).split()).count(words) == 1
    assert "pip" not in write_report(row).replace(tmp_path.name, "")


# ---------------------------------------------------------------- the remarks


def test_a_student_reads_of_her_own_files_and_of_no_classmate_or_advice(rows_of):
    files = scripts("G1/ana/", author="igual") | scripts("G2/", author="igual")
    files |= {"G1/ana/datos.rar": "", f"G1/ana/{SETUP}.txt": "", "G1/leo/a.rar": ""}
    group = rows_of(zipped(files | {"G1/eva/informe.pdf": ""}))["G1"]
    assert all(words in group.text for words in ("igual que en G2", "leo", "eva", "extráelo"))
    assert group.own_remarks == [
        "en la subcarpeta ana: los siete scripts",
        f"no se ejecutó: ana/{SETUP}.txt",
        "ana/datos.rar no es un ZIP, y el juez no lo abre",
    ]


# ---------------------------------------------------------------- the names


def saved(tmp_path, *names):
    """Return the name of each row's report, or None if it has none."""
    without = save_reports([row_with(name) for name in names], tmp_path / "informes.zip")
    with zipfile.ZipFile(tmp_path / "informes.zip") as archive:
        members = archive.infolist()
        assert all(each.flag_bits & IS_UTF_8 or each.filename.isascii() for each in members)
        first_lines = [archive.read(each).decode("utf-8-sig").splitlines()[0] for each in members]
    by_line = dict(zip(first_lines, (each.filename for each in members), strict=True))
    assert without == [name for name in names if f"Informe de {name}" not in by_line]
    return [by_line.get(f"Informe de {name}") for name in names]


@pytest.mark.parametrize(
    "row, stem",
    [
        (f"Íñigo Muñoz_5{FILE}", f"Íñigo Muñoz_5{FILE}"),
        (f"Íñigo Muñoz_5{FILE}_Proyecto.zip", f"Íñigo Muñoz_5{FILE}_Proyecto.zip"),
        (f"Mª J._15{FILE}/todo.zip/entrega1", f"Mª J._15{FILE}_todo.zip_entrega1"),
        (f"curso/Grupo Ñandú_1{FILE}/v1.zip", f"curso/Grupo Ñandú_1{FILE}_v1.zip"),
        ("ana/entrega1", "ana/entrega1"),
    ],
)
def test_a_report_is_named_after_its_row(tmp_path, row, stem):
    assert saved(tmp_path, row) == [f"{stem}_informe.txt"]


def test_a_folder_that_holds_other_rows_has_no_report_unless_it_is_one_students(tmp_path):
    names = saved(tmp_path, ".", "G1", "G1/ana", "G10", f"Eva_3{FILE}", f"Eva_3{FILE}/v1.zip")
    assert [*map(bool, names)] == [False, False, True, True, True, True]


def test_no_two_reports_share_a_name_and_a_long_one_keeps_the_students_number(tmp_path):
    long = "ñ" * 200
    rows = f"a_1{FILE}/b", f"a_1{FILE}_b", f"A_1{FILE}_b", f"{long}1", f"{long}2"
    of_moodle = f"Eva_3{FILE}/{long}1", f"Eva_3{FILE}/{long}2", f"{long}/{long}_3{FILE}/v1.zip"
    names = saved(tmp_path, *rows, *of_moodle)
    assert len({name.casefold() for name in names}) == len(names)
    assert all(len(name.encode()) <= 255 and name.endswith("_informe.txt") for name in names)
    assert all(f"_3{FILE}_" in name for name in names[len(rows) :])
