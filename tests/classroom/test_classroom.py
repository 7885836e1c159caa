"""`kit.py classroom`: create a class from the school's list, show it, and delete it."""

import json
import os
import re
from dataclasses import replace
from html import unescape
from itertools import islice, product
from pathlib import Path
from string import ascii_lowercase
from types import SimpleNamespace

import pytest
from pika.exceptions import AMQPChannelError, AMQPError

from terminal import config
from terminal.broker.class_vhost import is_given_by_a_class
from terminal.broker.safe_deletion import POLICY, POLICY_NAME
from terminal.management import ALL_PERMISSIONS
from terminal.urls import BrokerUrl
from tests.support.kit import succeeded
from tests.support.logins import COURSE
from tests.support.other_host import OtherHost
from tests.support.settings import replace_folder
from tests.support.teacher import ROOM, channel, classroom, teachers_computer, up
from tests.support.users import NO_API
from tests.support.waiting import wait_until
from tools.board.classroom import _display_names_by_user
from tools.brokers.control.accounts import update_course_accounts
from tools.brokers.control.node_errors import OldData
from tools.brokers.control.probes import known_faults
from tools.brokers.demo_queues import IsolationError
from tools.brokers.kinds.base import NoBroker
from tools.brokers.kinds.local import LocalBroker
from tools.brokers.private import node
from tools.brokers.private.class_listener import MAX_CLASS_MESSAGE_BYTES
from tools.brokers.vhosts import isolated_url
from tools.classroom import access, accounts, network, passwords, roster, status, store
from tools.classroom.definitions import MAX_CONNECTIONS, MAX_QUEUES, SIZE_POLICY
from tools.classroom.roster.names import Person
from tools.classroom.roster.rows import SAMPLE_LINES, CsvRow, InvalidRoster
from tools.system import dotenv_file
from tools.system.ports import can_connect, free_port

# ---------------------------------------------------------------- the list of the school

ANA_AND_INIGO = ["Ana María López García", "Íñigo Muñoz"]
TWO_COLUMNS = "Apellidos;Nombre;DNI\nLópez García;Ana María;1234\n;;\nMuñoz;Íñigo;\n\n"
TEAMS = """1. Resumen
Título de la reunión;Tema 3
2. Participantes
Nombre;Primera unión;Correo
Ana María López García;9:00;ana@eco.com
Íñigo Muñoz (Invitado);9:01;
iPhone 12;9:02;
3. Actividades
Nombre;Hora de unión;Hora de salida;Correo
Íñigo Muñoz (Invitado);9:21;9:50;
""".replace(";", "\t")
LISTS = {
    "with ; in UTF-8": TWO_COLUMNS.encode(),
    "of Excel, as CSV UTF-8": TWO_COLUMNS.replace("\n", "\r\n").encode("utf-8-sig"),
    "of Excel, in Unicode, with tabs": TWO_COLUMNS.replace(";", "\t").encode("utf-16"),
    "of Moodle": '\ufeffNombre,"Apellido(s)"\n"Ana María","López García"\nÍñigo,Muñoz\n'.encode(),
    "of a form": (
        "Marca temporal,Nombre del alumno/a,Apellidos del alumno/a\n"
        "2026/12/01 9:00:00,Ana María,López García\n"
        "2026/12/01 9:01:00,Íñigo,Muñoz\n"
    ).encode(),
    "with a title above": f"IES Cervantes;;\nAlumnos de 2º DAM;;\n\n{TWO_COLUMNS}".encode(),
    "with each surname in a column": (
        "Nº;Apellido 1;Apellido 2;Nombre\n1;López;García;Ana María\n2;Muñoz;;Íñigo\n28\n"
    ).encode(),
    "with an ordinal for each surname": (
        "Nombre(s);1.º Apellido;2º Apellido\nAna María;López;García\nÍñigo;Muñoz;\n"
    ).encode(),
    "with names in quotes": (
        'Alumno/a;Unidad\n"López García, Ana María";2A\n"Muñoz, Íñigo";2A\n'
    ).encode(),
    "of Excel, in one column": "Alumno/a\r\nLópez García, Ana María\r\nMuñoz, Íñigo\r\n".encode(),
    "of Canvas": (
        'Student,ID,Tema 1\n,,Manual Posting\n    Points Possible,,10\n"López García,'
        ' Ana María",1,9\n"Muñoz, Íñigo",2,7\n"Student, Test",3,\n'
    ).encode(),
    "of Google Classroom": (
        "Apellidos,Nombre,Correo,Tema 1\nFecha,,,1 dic\n,,Puntos,100\nLópez"
        " García,Ana María,a@eco.com,8\nMuñoz,Íñigo,i@eco.com,9\n"
    ).encode(),
    "of Teams": TEAMS.encode("utf-16"),
    "with a heading for each group": TWO_COLUMNS.replace(";;", "Grupo B;;").encode(),
    "with invisible signs": TWO_COLUMNS.replace("z;", "z\u200b;\u202a").encode(),
    # https://github.com/KAMRONBEK/talim-ai/issues/48, github.com/ls1intum/Artemis/issues/4939
    "for an upload": "firstname,lastname\nAna María,López García\nÍñigo,Muñoz\n".encode(),
    "in English": "Name,Surname\nAna María,López García\nÍñigo,Muñoz\n".encode(),
    "of Mexico": (
        "Apellido paterno;Apellido materno;Nombre\nLópez;García;Ana María\nMuñoz;;Íñigo\n"
    ).encode(),
    "without a header": "López García, Ana María\nMuñoz, Íñigo\n".encode(),
    "typed in Notepad": "Clase de 2º\n\n1. Ana María López García\n2. Íñigo Muñoz\n".encode(),
}


@pytest.mark.parametrize("content", LISTS.values(), ids=LISTS)
def test_a_list_is_read_as_schools_export_it(content, tmp_path):
    file = tmp_path / "alumnos.csv"
    file.write_bytes(content)
    people = roster.read_names(file)
    assert [person.name for person in people] == ANA_AND_INIGO
    assert [person.short for person in people] == ["Ana López", "Íñigo Muñoz"]


@pytest.mark.parametrize(
    "content, words",
    [
        (
            b"PK\x03\x04\x14\0\x08",
            "es un libro de Excel o de LibreOffice: ábrelo y guárdalo como CSV",
        ),
        (b"\xd0\xcf\x11\xe0\xa1", "es un libro de Excel: ábrelo"),
        (b"<HTML><table>", "es una página web: ábrelo"),
        (b"", "no hay ningún nombre"),
        ("López;Ana\n".encode(), "«López;Ana», no dice qué es el nombre y qué los apellidos"),
        (b"Nombre\n<b>Ana</b>\n", "línea 2 de la lista, «<b>Ana</b>», no parece un nombre"),
        ("Nombre\nMuñoz\n".encode("cp850"), "línea 2 de alumnos.csv tiene letras"),  # DOS
        ("Nombre\nAna".encode("utf-16")[:-1], "línea 2 de alumnos.csv está cortada"),
        (b"Apellidos;Nombre\n;;\n\nGil;Eva;Ana\n", "línea 4 de la lista, «Ana», sobra"),
        # https://github.com/osiegmar/FastCSV/issues/173
        (b'Nombre;Notas\nAna;"repite\nLuis;\n', "línea 2 de la lista no se entiende"),
        (b"Nombre;Correo\n;ana@eco.com\n", "«ana@eco.com», no tiene nombre"),
        ("Ana\n" * 201, "hay 201 nombres"),
    ],
)
def test_what_is_no_list_is_told_in_one_sentence(content, words, tmp_path):
    file = tmp_path / "alumnos.csv"
    file.write_bytes(content if isinstance(content, bytes) else content.encode())
    with pytest.raises(InvalidRoster) as told:
        roster.read_names(file)
    assert words in str(told.value) and "\n" not in str(told.value)


@pytest.mark.parametrize(
    "content",
    [
        TWO_COLUMNS.replace("\n", "\r\n").encode("cp1252"),
        "Nombre\rÁngel\r".encode("mac-roman"),
        "Íñigo\n".encode() + "Raúl\n".encode("cp1252"),
        "Íñigo\r\n".encode() + "Eva\r\n".encode("utf-16-le"),
        "Íñigo\r\n".encode("utf-16") + b"Luis\r\n",
    ],
    ids=["of Excel, in ANSI", "of a Mac", "a pasted row", "PowerShell added", "cmd added"],
)
def test_a_list_whose_encoding_is_ambiguous_is_refused_with_the_way_out(content, tmp_path):
    file = tmp_path / "alumnos.csv"
    file.write_bytes(content)
    with pytest.raises(InvalidRoster, match=r"^La línea 2 de alumnos\.csv .*«CSV UTF-8»"):
        roster.read_names(file)


@pytest.mark.slow
@pytest.mark.parametrize("form", [*LISTS])
def test_a_list_far_past_the_limit_is_refused_without_parsing_its_rest(form, tmp_path, monkeypatch):
    """Each form gets 20,000 copies of the row of Íñigo, with other names."""
    encoding = next(
        each for each in ("utf-8", "utf-16") if "Íñigo" in LISTS[form].decode(each, "ignore")
    )
    lines = LISTS[form].decode(encoding).splitlines()
    at = next(number for number, line in enumerate(lines) if "Íñigo" in line)
    names = islice(map("".join, product(ascii_lowercase, repeat=4)), 20_000)
    lines[at:at] = [lines[at].replace("Íñigo", f"Z{name}") for name in names]
    (tmp_path / "alumnos.csv").write_text("\n".join(lines), encoding=encoding)
    parsed, line = [], CsvRow
    monkeypatch.setattr(
        "tools.classroom.roster.rows.CsvRow", lambda *row: parsed.append(row) or line(*row)
    )
    with pytest.raises(InvalidRoster, match="hay 201 nombres o más"):
        roster.read_names(tmp_path / "alumnos.csv")
    assert len(parsed) < 2 * SAMPLE_LINES


def test_each_line_that_is_left_out_is_named(tmp_path, capsys):
    roster.read_names(names_file(tmp_path, TEAMS))
    assert re.findall("línea (\\d+) .*«(.*)»", capsys.readouterr().out) == [
        ("7", "iPhone 12"),
        ("8", "3. Actividades"),
        ("10", "Íñigo Muñoz"),
    ]


def test_two_rows_of_one_name_are_one_person_only_with_one_address(tmp_path):
    rows = "Nombre;Correo", "Ana;a@eco.com", "Ana;b@eco.com", "Ana;A@eco.com", "Leo;", "Leo;"
    assert [one.name for one in roster.read_names(names_file(tmp_path, *rows))] == [
        "Ana",
        "Ana",
        "Leo",
        "Leo",
    ]


def test_no_student_gets_the_user_name_of_the_courses_login():
    [student], _ = accounts.assign_accounts([Person("User", "User")], [], set())
    assert student.user == "user-2"


def test_a_first_student_called_lista_is_no_title(tmp_path):
    for first in "Alberto Lista", "Lista Gil, Alberto":
        people = roster.read_names(names_file(tmp_path, "Lista de clase", first, "Eva Gil"))
        assert [person.name.split()[0] for person in people] == ["Alberto", "Eva"]


def test_two_of_one_name_are_two_users_and_no_user_is_somebody_elses():
    people = [
        Person(name, name)
        for name in ("Ana Gil", "Ana Gil", "Íñigo O'Brien", "王伟", "Profe", "Clase", "Eva")
    ]
    students, left = accounts.assign_accounts(people, [], {"eva"})
    assert [student.user for student in students] == [
        "ana-gil",
        "ana-gil-2",
        "inigo-obrien",
        "alumno",
        "profe-2",
        "clase-2",
        "eva-2",
    ]
    again, left = accounts.assign_accounts(people[1:], students, set())
    assert again == [students[0], *students[2:]] and left == [students[1]]


@pytest.mark.parametrize("known, new", [("José Gil", "Jose Gil"), ("王伟", "李娜")])
def test_who_is_new_gets_nobodys_account_also_above_them_in_the_list(known, new):
    first, second = (Person(name, name) for name in (new, known))
    [before], _ = accounts.assign_accounts([second], [], set())
    students, _ = accounts.assign_accounts([first, second], [before], set())
    assert [student.name for student in students] == [new, known] and students[1] == before


def test_no_two_words_of_a_password_sound_or_look_alike():
    words = passwords.WORDS.split()
    assert [word for word in words if re.search("[bvzjyhxkwñ]|ll|[cg][ei]", word)] == []
    with_a_gap = [{word[:at] + "." + word[at + 1 :] for at in range(len(word))} for word in words]
    assert len(set().union(*with_a_gap)) == sum(map(len, with_a_gap))
    assert re.fullmatch(r"[a-z]+-[a-z]+-[2-9]{3}", passwords.generate_password())


# ---------------------------------------------------------------- the teacher's computer


@pytest.fixture(scope="module")
def teacher(server, tmp_path_factory):
    with teachers_computer(tmp_path_factory.mktemp("teacher")) as kit:
        yield kit


@pytest.fixture
def students(teacher, tmp_path):
    """Return user -> URL of a class. Tests may add to it, or take it away."""
    if classroom := store.load():
        return {student.user: classroom.student_url(student) for student in classroom.students}
    return up(teacher, "--names", str(names_file(tmp_path, "Ana Gil", "Ana Gil", "Iñigo O'Brien")))


def names_file(folder: Path, *people: str) -> Path:
    file = folder / "alumnos.csv"
    file.write_text("\n".join(people), encoding="utf-8")
    return file


def in_class(url: str) -> str:
    """Return the same user's URL for the virtual host that the class shares."""
    return BrokerUrl(url).with_vhost("clase")


@pytest.mark.heavy(reason="it takes many seconds")
def test_the_same_list_again_changes_nothing_and_a_new_name_is_added(teacher, students, tmp_path):
    assert [*students][:3] == ["ana-gil", "ana-gil-2", "inigo-obrien"]
    with channel(students["ana-gil"]) as own:
        own.basic_publish("user_events", "", b"it waits", mandatory=True)
    teacher.using(url=students["ana-gil-2"], queue_type="classic").call_ok(
        "setup_queues.py", "--reset", "--yes", "--force"
    )
    file = names_file(tmp_path, "GIL, ANA", "Ana Gil", "Íñigo O'Brien")
    assert up(teacher, "--names", str(file)) == students
    assert teacher.using(url=students["ana-gil"]).depth("email_queue") == 1
    file = names_file(tmp_path, "Ana Gil", "Luis Pérez", "Íñigo O'Brien")
    made = succeeded(classroom(teacher, "up", "--names", str(file)))
    assert "4 estudiantes, 1 de ellos nuevo." in made.stdout
    assert "siguen en la clase: Ana Gil (ana-gil" in made.stdout
    assert up(teacher).items() > students.items()


@pytest.mark.heavy(reason="it takes many seconds")
def test_a_class_that_lives_on_loses_the_policy_of_a_killed_deletion(teacher, students):
    api = teacher.node.management
    api.request("PUT", f"policies/ana-gil/{POLICY_NAME}", POLICY)
    up(teacher)
    assert [policy["name"] for policy in api.request("GET", "policies/ana-gil")] == [SIZE_POLICY]


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.also_on_rabbitmq("3.10", reason="only an older version has known faults")
def test_the_teacher_is_told_of_a_broker_with_known_faults(teacher, students):
    version = node.local_node().ctl("version").strip()
    said = succeeded(classroom(teacher, "up")).stdout
    assert (f"RabbitMQ {version} es anterior" in said) == bool(known_faults(version))


@pytest.mark.any_broker
@pytest.mark.skipif(not Path("/proc/self/exe").exists(), reason="only Linux shows it there")
def test_the_firewall_of_a_mac_is_given_the_program_that_the_node_runs(students):
    process = f"/proc/{node.local_node().pid}"  # the node may have a root folder of its own
    assert Path(f"{process}/root{network.find_broker_executable()}").samefile(f"{process}/exe")


def test_two_students_of_one_name_have_two_titles_on_the_board(students):
    titles = _display_names_by_user(store.load())
    assert [titles[user] for user in ("ana-gil", "ana-gil-2")] == ["ana-gil", "ana-gil-2"]
    assert titles["inigo-obrien"].endswith("igo O'Brien")


@pytest.mark.parametrize("started", [True, False])
def test_down_says_before_its_question_whether_it_stops_the_broker(
    teacher, students, monkeypatch, started
):
    made = replace(store.load(), started=started)
    monkeypatch.setattr(store, "load", lambda: made)
    said, _ = classroom(teacher, "down", typed="n\n").stdout.split("¿Borrarlo todo?")
    assert ("se para el broker" in said) == started


def test_a_student_reaches_the_own_vhost_and_that_of_the_class(students):
    url = students["ana-gil"]
    server = url.rpartition("/")[0]
    assert url == f"{server}/ana-gil"
    for vhost in ("ana-gil", "clase"):
        channel(f"{server}/{vhost}").close()
    for vhost in ("ana-gil-2", "profe", "%2F"):
        with pytest.raises(AMQPError, match="access to vhost"):
            channel(f"{server}/{vhost}")


def times_until_refused(act, most: int) -> tuple[int, str]:
    """Return how many times the broker allows the action, and the error that follows."""
    for count in range(most + 1):
        try:
            act(count)
        except AMQPError as refused:
            return count, repr(refused)
    return most + 1, "never refused"


def test_a_loop_in_a_students_program_meets_a_limit_that_others_do_not_feel(teacher, students):
    opened = []
    count, why = times_until_refused(
        lambda _: opened.append(channel(students["ana-gil"])), MAX_CONNECTIONS
    )
    assert count == MAX_CONNECTIONS and "connection limit" in why
    with channel(students["inigo-obrien"]) as other:
        other.queue_declare("another", exclusive=True)
        other.basic_publish("", "another", bytes(MAX_CLASS_MESSAGE_BYTES), mandatory=True)
        with pytest.raises(AMQPChannelError):
            other.basic_publish("", "another", bytes(MAX_CLASS_MESSAGE_BYTES + 1), mandatory=True)
    opened[0].queue_delete("email_queue")
    count, why = times_until_refused(
        lambda number: opened[0].queue_declare(f"loop-{number}", exclusive=True), MAX_QUEUES
    )
    assert count > MAX_QUEUES / 2 and "queue limit" in why
    assert up(teacher) == students
    for each in opened:
        each.close()


def test_an_event_of_the_teacher_reaches_every_student(teacher, students):
    sheet = (store.FOLDER / store.SHEET).read_text(encoding="utf-8")
    [command] = re.findall(r">python (events_publisher.*?)</p>", sheet, re.DOTALL)
    listening = {}
    for user, url in students.items():
        assert f"py kit.py join {url}<" in sheet and "--vhost clase<" in sheet
        listening[user] = channel(in_class(url))
        listening[user].queue_declare(f"email_queue.{user}", exclusive=True)
        listening[user].queue_bind(f"email_queue.{user}", "user_events")
    succeeded(teacher.call(*unescape(re.sub("<.*?>", "", command)).split()))
    for user, own in listening.items():
        assert b"juan@eco.com" in own.basic_get(f"email_queue.{user}", auto_ack=True)[2], user
        own.close()


def test_the_sheet_and_the_passwords_are_for_their_owner_only(students):
    files = [store.FOLDER, *store.FOLDER.iterdir()]
    assert {file.name for file in files[1:]} == {store.FILE, store.SHEET}
    assert os.name == "nt" or {file.stat().st_mode & 0o077 for file in files} == {0}
    assert "<h2>Iñigo O&#x27;Brien</h2>" in (store.FOLDER / store.SHEET).read_text("utf-8")


def test_a_sheet_that_the_teacher_has_changed_is_neither_replaced_nor_deleted(
    tmp_path, monkeypatch
):
    monkeypatch.setattr(store, "FOLDER", tmp_path / "classroom")
    file, own = store.FOLDER / store.SHEET, store.SHEET_MARK.decode()
    for text in f"{own} wifi: 1", f"{own} wifi: 2":
        store.save_credentials_sheet(own)
        store.save_credentials_sheet(own)
        file.write_text(text)
    store.delete()
    assert {kept.name: kept.read_text() for kept in store.FOLDER.iterdir()} == {
        "hoja.html.orig": f"{own} wifi: 1",
        "hoja.html": f"{own} wifi: 2",
    }


@pytest.mark.heavy(reason="it takes many seconds")
def test_the_teacher_sees_who_is_connected_and_who_is_stuck(teacher, students):
    inigo = teacher.using(url=students["inigo-obrien"], state=teacher.state.with_name("inigo"))

    def row() -> str:
        shown = succeeded(classroom(teacher, "show")).stdout
        return next(" ".join(line.split()) for line in shown.splitlines() if "O'Brien" in line)

    inigo.publish_event()
    alone = "Iñigo O'Brien - 3 0 0 sin consumidor: analytics, email, loyalty"
    wait_until(lambda: row() == alone, "three events that nobody takes", row)
    consumer = inigo.start_consumer("loyalty")
    wait_until(lambda: row() == "Iñigo O'Brien loyalty 2 0 0", "the consumer", row)
    assert consumer.interrupt() == 0


def test_no_program_of_a_student_keeps_the_teacher_from_seeing_the_class():
    """A client can send anything as its properties."""
    ana = accounts.Student("Ana", "ana", "luna-7")
    told = {
        "queues": [],
        "connections": [
            {"user": "ana", "client_properties": properties}
            for properties in ([], {"connection_name": "mine", "pid": {"a": 1}}, {"pid": [2]})
        ],
    }
    administrator = SimpleNamespace(request=lambda _, path: told[path.partition("?")[0]])
    [state] = status.fetch_student_statuses(administrator, [ana])
    assert state.programs == ["mine", "sin nombre (2)"]


@pytest.mark.heavy(reason="it takes many seconds")
def test_the_demo_plays_in_an_empty_vhost_of_a_student_and_leaves_its_queues(teacher, students):
    url = students["ana-gil-2"]
    own = teacher.using(url=url)
    own.call_ok("setup_queues.py", "--reset", "--yes", "--force")
    with isolated_url(url, "", "1,2") as given:
        assert given == url
        with pytest.raises(AMQPChannelError):  # nothing is there, as in a new vhost
            own.publish_event()
    own.publish_event()
    assert own.depth("loyalty_queue") == 1
    with pytest.raises(IsolationError, match="En tu vhost, email_queue tiene eventos"):
        isolated_url(url, "", "1,2").__enter__()


@pytest.mark.heavy(reason="it takes many seconds")
def test_the_demo_deletes_no_queue_that_is_too_busy_to_say_what_it_has(teacher, students):
    own = teacher.using(url=students["ana-gil-2"])
    own.call_ok("setup_queues.py", "--reset", "--yes", "--force")
    own.publish_event(queue="loyalty_queue")
    own.keep_busy("loyalty_queue", 2)
    with pytest.raises(IsolationError, match="En tu vhost, loyalty_queue tiene eventos"):
        isolated_url(own.url, "", "1,2").__enter__()
    own.wait_for_depth("loyalty_queue", 1)


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.parametrize("has_api", [True, False])
def test_the_demo_leaves_a_students_own_queue_bound_and_sends_it_nothing(
    teacher, students, has_api
):
    own = teacher.using(url=students["ana-gil-2"])
    own.call_ok("setup_queues.py", "--reset", "--yes", "--force")
    with own.channel() as mine:
        mine.queue_declare("billing_queue", durable=True)
        mine.queue_bind("billing_queue", "user_events", "")
    api, named = (
        (teacher.node.management_url, "billing_queue") if has_api else (NO_API, "otra cola")
    )
    with pytest.raises(IsolationError, match=f"{named} tiene un enlace con user_events"):
        isolated_url(own.url, api, "1,2").__enter__()
    event = own.publish_event()
    for queue in "billing_queue", "email_queue":
        assert [properties.message_id for properties, _ in own.messages(queue)] == [event.id]
    with own.channel() as mine:
        mine.queue_delete("billing_queue")


def test_the_broker_proves_the_vhosts_of_the_students_and_of_the_teacher(teacher, students):
    made = store.load()
    for url in students["ana-gil-2"], made.student_url(made.teacher):
        assert is_given_by_a_class(teacher.using(url=url).settings)
        assert not is_given_by_a_class(teacher.using(url=in_class(url)).settings)


def test_a_notice_about_env_is_not_repeated_for_each_student(
    teacher, students, monkeypatch, tmp_path
):
    (tmp_path / ".env").write_text("EDITOR=vi\n", encoding="utf-8")
    replace_folder(monkeypatch, "ROOT", tmp_path)
    made = succeeded(classroom(teacher, "up"))
    assert 0 < made.stderr.count("EDITOR, en .env, no es un ajuste") < len(students)


@pytest.mark.heavy(reason="it opens a class several times")
def test_new_cards_are_announced_also_after_an_up_that_failed(teacher, students):
    another = "up", "--host", "127.0.0.3"
    with OtherHost(teacher.node.port, "127.0.0.3", teacher.node.port):
        assert "Otro programa usa en 127.0.0.3" in classroom(teacher, *another).stderr
    assert f"El broker estaba antes en {ROOM}" in succeeded(classroom(teacher, *another)).stdout
    assert "estaba antes" not in succeeded(classroom(teacher, *another)).stdout
    assert up(teacher, "--host", ROOM) == students


@pytest.mark.heavy(reason="it waits for the node of a class to stop and start again")
def test_a_restart_of_the_broker_lets_the_class_in_again_and_its_end_nobody(teacher, students):
    teacher.node.release_port()  # as for the board, whose button restarts it
    teacher.node.stop()
    LocalBroker(teacher.node).start()
    wait_until(lambda: can_connect(ROOM, teacher.node.port), "the port of the class")
    with channel(teacher.url) as own:
        own.queue_declare("the teacher's", durable=True)
    ended = succeeded(classroom(teacher, "down", typed="s\n"))
    assert "los de la clase, y nada más" in ended.stdout
    assert not can_connect(ROOM, teacher.node.port) and not can_connect(
        ROOM, teacher.node.management_port
    )
    assert not store.FOLDER.exists()
    left = teacher.node.management.request("GET", "users")
    assert {user["name"] for user in left} == {"guest", *dict(COURSE)}
    with channel(teacher.url) as own:
        own.queue_delete("the teacher's")
    assert "No hay ninguna clase" in succeeded(classroom(teacher, "down")).stdout
    assert "No hay ninguna clase" in succeeded(classroom(teacher, "show")).stdout


def test_a_class_whose_data_a_newer_rabbitmq_does_not_read_is_told_what_to_do(
    tmp_path, monkeypatch
):
    """tests/brokers/test_lifecycle.py tests setting the data aside, on a real broker."""

    def start(_):
        raise OldData("required feature flag not enabled")

    monkeypatch.setattr(node, "LOCAL_NODE", tmp_path / "broker")
    monkeypatch.setattr(node.Node, "start", start)
    address = f"127.0.0.1:{node.Node(tmp_path / 'broker').port}"
    before = store.Classroom(
        "node",
        address,
        f"amqp://{address}",
        "",
        True,
        accounts.Student("Profesor", "profe", "luna-7"),
        [],
    )
    with pytest.raises(NoBroker, match="broker up --yes. Para leer esos datos hace falta"):
        access.prepare_broker(before, config.load(), False, None, yes=False)


def test_a_class_whose_broker_was_stopped_goes_on_with_the_kits_own(monkeypatch):
    """This applies to a broker on this computer only. The kit cannot start one elsewhere."""
    monkeypatch.setattr(access, "_ensure_local_broker", lambda *_: "the kit's own")
    monkeypatch.setattr(access, "find_broker", lambda *_: None)
    before = store.Classroom(
        "other",
        "127.0.0.1:5672",
        "amqp://127.0.0.2:5672",
        "",
        False,
        accounts.Student("Profesor", "profe", "luna-7"),
        [],
    )

    def prepared(host: str):
        settings = config.load({"RABBITMQ_URL": f"amqp://guest:guest@{host}:{free_port()}/%2F"})
        return access.prepare_broker(before, settings, False, None, yes=False)

    assert prepared("127.0.0.1") == ("the kit's own", True)
    with pytest.raises(NoBroker, match="Ningún broker responde"):
        prepared("127.0.0.2")


# ---------------------------------------------------------------- the broker of the school


@pytest.fixture
def school(teacher):
    """Return the Kit of a teacher with the URL of `jefa`, administrator of a broker elsewhere."""
    succeeded(classroom(teacher, "down", "--yes"))
    # The node plays a broker that is not the kit's, so it must not have the course's accounts.
    update_course_accounts(teacher.node.ctl, serves_class=True)
    teacher.node.management.request(
        "PUT", "users/jefa", {"password": "luna-7", "tags": "administrator"}
    )
    with OtherHost(teacher.node.port) as broker, OtherHost(teacher.node.management_port) as pages:
        yield teacher.using(
            url=f"amqp://jefa:luna-7@{ROOM}:{broker.port}/%2F",
            management=f"http://{ROOM}:{pages.port}",
        )
    teacher.node.management.request("DELETE", "users/jefa")


@pytest.mark.heavy(reason="it takes many seconds")
def test_a_name_of_the_class_that_somebody_else_has_by_now_is_not_touched(teacher, school):
    up(school, "--students", "3")
    api = teacher.node.management
    api.request("PUT", "users/alumno-01", {"password": "another", "tags": "management"})
    api.request("DELETE", "users/alumno-02")
    api.request("DELETE", "users/alumno-03")
    api.delete_vhost("alumno-03")
    api.request("PUT", "users/alumno-03", {"password": "luna-7", "tags": "management"})
    api.create_vhost("alumno-03")
    api.request("PUT", "permissions/alumno-03/alumno-03", ALL_PERMISSIONS)
    other = teacher.using(url=f"amqp://alumno-03:luna-7@127.0.0.1:{teacher.node.port}/alumno-03")
    other.declare()
    other.publish_event()
    again = classroom(school, "up")
    assert again.returncode == 1 and "con sus mismos nombres: alumno-03." in again.stderr
    assert "esta clase: alumno-03." in succeeded(classroom(school, "down", "--yes")).stdout
    assert {vhost["name"] for vhost in api.request("GET", "vhosts")} == {"/", "alumno-03"}
    assert {user["name"] for user in api.request("GET", "users")} == {"guest", "jefa", "alumno-03"}
    assert other.depth("email_queue") == 1
    api.delete_vhost("alumno-03")
    api.request("DELETE", "users/alumno-03")


@pytest.mark.heavy(reason="it takes many seconds")
def test_a_class_on_the_broker_of_the_school_leaves_it_as_it_was(teacher, school):
    made = up(school, "--students", "2")
    assert [*made] == ["alumno-01", "alumno-02"]
    with channel(in_class(made["alumno-02"])):
        shown = classroom(school, "show", "--json").stdout.splitlines()
        assert [json.loads(line)["name"] for line in shown] == ["Alumno 01", "Alumno 02"]
    assert (
        f"RABBITMQ_MANAGEMENT_URL={school.management}" in (store.FOLDER / store.SHEET).read_text()
    )
    elsewhere = classroom(teacher, "down", "--yes")
    assert elsewhere.returncode == 1 and "RABBITMQ_URL nombra otro broker" in elsewhere.stderr
    succeeded(classroom(school, "down", "--yes"))
    left = teacher.node.management.request("GET", "users")
    assert {user["name"] for user in left} == {"guest", "jefa"}
    assert teacher.node.running


def test_a_broker_that_the_kit_did_not_start_may_get_another_address(
    teacher, tmp_path, monkeypatch
):
    """The service of RabbitMQ on a teacher's Windows, the next day."""
    succeeded(classroom(teacher, "down", "--yes"))
    monkeypatch.setattr(node, "LOCAL_NODE", tmp_path / "none")
    port, own = teacher.node.port, teacher.using(management=teacher.node.management_url)
    with OtherHost(port, port=port):
        assert ROOM in up(own, "--students", "1")["alumno-01"]
    monkeypatch.setattr(network, "list_local_ip_addresses", lambda: ["127.0.0.3"])
    with OtherHost(port, "127.0.0.3", port):
        moved = succeeded(classroom(own, "up"))
    assert f"El broker estaba antes en {ROOM}" in moved.stdout
    assert "@127.0.0.3:" in (store.FOLDER / store.SHEET).read_text(encoding="utf-8")
    succeeded(classroom(own, "down", "--yes"))


@pytest.mark.heavy(reason="its cases take many seconds together")
@pytest.mark.parametrize(
    "arguments, code, words",
    [
        (["--students", "0"], 2, "de 1 a 200"),
        (["--students", "2", "--names", "alumnos.csv"], 2, "da solo uno de los dos"),
        ([], 2, "falta quién está en la clase"),
        (["--students", "2", "--host", "aula"], 2, "aula no es una dirección de este equipo"),
        (["--names", "missing.csv"], 65, "No se puede leer missing.csv: no existe."),
        (
            ["--students", "2", "--url", "amqp://jefa:luna-7@127.0.0.2:{free}/%2F"],
            69,
            "Ningún broker responde",
        ),
        (
            ["--students", "2", "--url", "amqp://jefa:luna-8@127.0.0.2:{port}/%2F"],
            78,
            "jefa no es administrador",
        ),
        (
            ["--students", "2", "--management-url", "http://127.0.0.2:{free}"],
            69,
            "no responde la página de gestión",
        ),
    ],
)
def test_what_is_wrong_is_told_in_one_sentence_before_anything_changes(
    arguments, code, words, teacher, school
):
    ports = {"free": free_port(), "port": BrokerUrl(school.url).port}
    given = [argument.format(**ports) for argument in arguments]
    wrong = classroom(teacher if "aula" in given else school, "up", *given)
    assert (wrong.returncode, wrong.stdout) == (code, "")
    assert words in wrong.stderr and wrong.stderr.count("\n") == 1 and "luna" not in wrong.stderr
    assert not store.FOLDER.exists()


# ---------------------------------------------------------------- docker compose


def test_guest_gets_no_password_that_cannot_be_written_down(monkeypatch):
    def refuse(*_):
        raise config.ConfigError("No se puede escribir el archivo .env")

    monkeypatch.setattr(dotenv_file, "write", refuse)
    administrator = SimpleNamespace(request=lambda *_: pytest.fail("it is changed on the broker"))
    with pytest.raises(config.ConfigError):
        access.change_guest_password(administrator)
