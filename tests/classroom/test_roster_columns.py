"""Which columns of a class list hold the name. Accounts are matched by the name that is read."""

from itertools import permutations

import pytest

from tools.classroom.roster import read_names
from tools.classroom.roster.rows import InvalidRoster

SIBLINGS = ["Ana María López García", "Íñigo López García"]
GITHUB = "identifier,github_username,github_id,name"


def names_in(tmp_path, *lines):
    (tmp_path / "alumnos.csv").write_text("\n".join(lines), encoding="utf-8")
    return [person.name for person in read_names(tmp_path / "alumnos.csv")]


@pytest.mark.parametrize(
    "header",
    [
        "APELLIDO1;APELLIDO2;NOMBRE1;NOMBRE2",
        "Primer apellido;Segundo apellido;Primer nombre;Segundo nombre",
        "Paterno;Materno;1er nombre;2do nombre",
    ],
)
def test_a_name_in_four_columns_is_read_whole(tmp_path, header):
    assert names_in(tmp_path, header, "López;García;Ana;María", "López;García;Íñigo;") == SIBLINGS


@pytest.mark.parametrize(
    "header",
    [
        "Paterno;Materno;Nombre",
        "Ap. Paterno;Ap. Materno;Nombre(s)",
        "Ap. Pat.;Ap. Mat.;Nombre",
        "ApellidoPaterno;ApellidoMaterno;Nombres",
        "1° Apellido;2° Apellido;Nombre",
    ],
)
def test_an_ambiguous_header_completes_the_given_names(tmp_path, header):
    assert names_in(tmp_path, header, "López;García;Ana María", "López;García;Íñigo") == SIBLINGS


@pytest.mark.parametrize(
    "header",
    [
        "apellido_materno;apellido_paterno;nombre",
        "Segundo apellido;Primer apellido;Nombre",
        "2.º apellido del alumno;1er apellido del alumno;Nombre",
        "APELLIDO2;APELLIDO1;NOMBRE",
        "Ap. Mat.;Ap. Pat.;Nombre",
        "Materno;Paterno;Nombres",
        "Segon cognom;Cognom;Nom",
        "2. Apellido materno;3. Apellido paterno;Nombre",
    ],
)
def test_the_labels_give_the_order_of_the_surnames(tmp_path, header):
    assert names_in(tmp_path, header, "García;López;Ana María", "García;López;Íñigo") == SIBLINGS


@pytest.mark.parametrize(
    "header",
    [
        "Nombre;Apellido;Apellido",
        "Nome;Sobrenome materno;Sobrenome paterno",
        "Nome;Materno;Paterno",
    ],
)
def test_surnames_whose_labels_give_no_order_keep_that_of_their_columns(tmp_path, header):
    assert names_in(tmp_path, header, "Ana María;López;García", "Íñigo;López;García") == SIBLINGS


@pytest.mark.parametrize(
    "header", ["First Name [Required],Last Name [Required]", "Nombre/s,Apellidos/s"]
)
def test_a_header_with_an_importers_ending_is_read(tmp_path, header):
    assert names_in(tmp_path, header, "Ana María,López García", "Íñigo,López García") == SIBLINGS


@pytest.mark.parametrize(
    "lines",
    [
        ["Nombre;Mat;Len", "Ana Gil;bien;mal"],
        ["Nombre;A. Mat;A. Len", "Ana Gil;7;8"],
        ["Nombre;Nombre2", "Ana Gil;Leo Ruiz"],
        ["Nombre;Apellidos;Nombre2", "Ana;Gil;Leo"],
        ["Alumno;Paterno;Primer nombre", "Ana Gil;Ruiz;Leo"],
        ["Nombre;Apellidos;Nombre completo (tutor)", "Ana;Gil;Leo Ruiz"],
        ["Alumnos (2º DAM)", "Ana Gil"],
    ],
    ids=lambda lines: lines[0],
)
def test_a_header_that_completes_no_name_adds_nothing_to_it(tmp_path, lines):
    assert names_in(tmp_path, *lines) == ["Ana Gil"]


@pytest.mark.parametrize("header", [[], ["Apellidos,Nombre"]])
def test_a_student_with_the_surname_paterno_is_no_header(tmp_path, header):
    assert names_in(tmp_path, *header, "Paterno,Ana", "Ruiz,Leo") == ["Ana Paterno", "Leo Ruiz"]


def test_a_list_of_teams_is_refused(tmp_path):
    with pytest.raises(InvalidRoster, match="no dice qué es el nombre"):
        names_in(tmp_path, "Nombre 1;Nombre 2", "Ana Gil;Leo Ruiz")


def test_the_parents_columns_do_not_replace_those_of_the_student(tmp_path):
    header = "Apellidos;Nombres;Apellidos y nombres;Apellidos y nombres"
    assert names_in(tmp_path, header, "Gil;Ana;Gil Mas, Leo;Paz Oca, Eva") == ["Ana Gil"]


@pytest.mark.parametrize("header", ["Alumno", "Apellidos y nombres del estudiante"])
def test_a_column_that_names_the_student_is_not_taken_for_a_parents(tmp_path, header):
    lines = f"Nombre;Apellidos;Nombre completo;{header}", "Ana;Gil;Ana Gil;", ";;Leo Ruiz;"
    assert names_in(tmp_path, *lines) == ["Ana Gil", "Leo Ruiz"]


@pytest.mark.parametrize(
    "lines",
    [
        ["Gil;Ana;A", "Ruiz;Leo;B"],
        ["Apellidos;Nombre", "Gil;Ana;A", "Ruiz;Leo;B"],
        ["Ana Gil 401 Lima", "Leo Ruiz 402 Lima"],
    ],
    ids=["no header", "too short a header", "no delimiter"],
)
def test_a_refusal_advises_a_plain_list(tmp_path, lines):
    with pytest.raises(InvalidRoster, match="solo los nombres, uno en cada línea"):
        names_in(tmp_path, *lines)


@pytest.mark.parametrize(
    "header", ["Nombre / Apellido(s)", "Nombre (nombre original)", "nombreCompleto"]
)
def test_a_column_of_roles_is_not_taken_for_the_names(tmp_path, header):
    lines = f"{header};Roles", "Ana Gil;Estudiante", "Leo Ruiz;Estudiante"
    assert names_in(tmp_path, *lines) == ["Ana Gil", "Leo Ruiz"]


def test_a_name_that_is_a_header_is_refused(tmp_path):
    with pytest.raises(InvalidRoster, match=r"«Estudiante», no es un nombre: .* uno en cada línea"):
        names_in(tmp_path, "Ana Gil;Estudiante", "Leo Ruiz;Estudiante")


def test_a_guest_called_alumno_stays_in_an_attendance_report(tmp_path):
    assert names_in(tmp_path, "Nombre;Duración", "Ana Gil;50", "Alumno;45") == ["Ana Gil", "Alumno"]


def test_students_who_have_a_letter_for_a_name_stay(tmp_path):
    assert names_in(tmp_path, "Nombre", "Alumno A", "Alumno B") == ["Alumno A", "Alumno B"]


def test_githubs_identifier_is_read_if_it_is_a_name(tmp_path):
    lines = GITHUB, '"Gil, Ana",anag,1,', "Leo Ruiz,lr,2,leito", "Eva Paz,,,"
    assert names_in(tmp_path, *lines) == ["Ana Gil", "Leo Ruiz", "Eva Paz"]


@pytest.mark.parametrize("code", ["A0401", "agil", "ana@eco.com", "DAM 07"])
def test_githubs_profile_is_read_if_the_identifier_is_a_code(tmp_path, code):
    assert names_in(tmp_path, GITHUB, f"{code},anag,1,Ana Gil") == ["Ana Gil"]


def test_a_student_with_only_a_code_on_github_is_not_left_out(tmp_path):
    with pytest.raises(InvalidRoster, match="línea 2 de la lista, «A0401», no parece un nombre"):
        names_in(tmp_path, GITHUB, "A0401,anag,1,", "A0402,lr,2,Leo Ruiz")


@pytest.mark.parametrize(
    "header, cells", [("Nombre,Apellidos", "Ana,Gil Mas"), ("Nombre completo", "Ana Gil Mas")]
)
def test_name_columns_that_the_teacher_added_to_githubs_roster_are_read(tmp_path, header, cells):
    assert names_in(tmp_path, f"{GITHUB},{header}", f"Ana G,anag,1,,{cells}") == ["Ana Gil Mas"]


def in_every_order(header, row):
    columns = zip(header.split(";"), row.split(";"))
    return [[";".join(cells) for cells in zip(*order)] for order in permutations(columns)]


@pytest.mark.parametrize(
    "header, row",
    [
        ("Alumno;Nombre;Apellido", "iPhone de Martina;Martina;Martín"),
        ("Alumno;Nombre;Apellido", "Mamá de Ana;Ana;Ma"),
        ("Alumno;Nombre;Apellido", "iPhone de Ana;Ana;López (2B)"),
        ("Alumno;Nombre;Apellido", "iPhone de Ana;Ana;de la Cruz"),
        ("Nombre completo;Nombre;Apellidos", "Leo Paz;Ana;Gil"),
        ("Alumno;Nombre;Apellido 1;Apellido 2", "Leo Paz;Ana;Gil;Mora"),
        ("Alumno;Nombre;Apellidos", "Ana's iPhone;Ana;Gil"),
        ("Alumno;Nombre;Apellidos", "Anabel Paz;Ana;Gil"),
        ("Alumno;Nombre;Apellidos", "José Luis Paz;José María;Gil"),
        ("Nombre;First name;Apellidos", "Ana;Leo;Gil"),
        ("Nombre;Apellidos;Last name", "Ana;Gil;Paz"),
    ],
)
def test_name_columns_that_disagree_are_refused_in_any_order(tmp_path, header, row):
    for lines in in_every_order(header, row):
        with pytest.raises(InvalidRoster, match=r"^La línea 2 .* que no coinciden: corrige"):
            names_in(tmp_path, *lines)


@pytest.mark.parametrize(
    "row",
    [
        "Juan Paz Rey;Juan;López Gil",
        "Paz Rey, Juan;Juan;López Gil",
        "Juan Hzed.;Juan;Hernández",  # the letters are in another order
        "Juan Ndez.;Juan;Hernández",  # the initial is missing
        "Juan de Paz;Juan;Delgado",
        "Juan L. Paz Rey;Juan;López Gil",
        "José Mª Paz Rey;José;Martínez Gil",
        "Juan Sanz Rey;Juan;Sánchez Gil",
        "Pedro Sanz;Juan;Sánchez",
        "Ana Gil;Ana;Gómez-Villa",  # the letters come from two words
        "Ana Dante;Ana;de la Fuente",
        "Pedro Paz;Juan;Sin apellido",
    ],
)
def test_a_relative_with_other_surnames_does_not_replace_the_student(tmp_path, row):
    for lines in in_every_order("Nombre completo;Nombre;Apellidos", row):
        with pytest.raises(InvalidRoster, match=r"^La línea 2 .* que no coinciden: corrige"):
            names_in(tmp_path, *lines)


@pytest.mark.parametrize(
    "row",
    [
        "Ana Gª;Ana;García",
        "Ana G.ª Hdez.;Ana;García Hernández",
        "Ana Fdez.Glez.;Ana;Fernández González",
        "ANA FDEZ Y GLEZ;Ana;Fernández González",
        "Ana E.;Ana;Espinosa Gil",
        "Ana Fdez. Mtz.;Ana;Fernández-Díez Martínez",
        "Ana S. E.;Ana;San José El Amrani",
        "Ana de la Fte.;Ana;de la Fuente",
        "Ana María Hdez. Mora;Ana;Hernández",
        "Ana Glez.;Ana;Hernández González",
        "Ana Hernández;Ana;Hdez.",
        "Fco. Hdez.;Francisco;Hernández",
        "Hdez. Gª Ana;Ana;Hernández García",
    ],
)
def test_a_surname_may_be_its_initial_and_later_letters_in_their_order(tmp_path, row):
    for lines in in_every_order("Nombre completo;Nombre;Apellidos", row):
        assert names_in(tmp_path, *lines) == [row.partition(";")[0]]


@pytest.mark.parametrize(
    "header, row, name",
    [
        ("Nombre (nombre original);Nombre;Apellido;Salida", "Ana Gil (iPad);Ana;Gil;5", "Ana Gil"),
        ("Alumno;Nombre;Apellidos", "Ana Gil;Ana María;Gil Mora", "Ana Gil"),
        ("Alumno;Nombre;Apellidos", "Ana Muñoz Mora;ANA;MUNOZ", "Ana Muñoz Mora"),
        ("Nombre completo;Nombre;Apellidos", "Ana Hdez.;Ana;Hernández", "Ana Hdez."),
        ("Alumno;Nombre;Apellidos", "Mtz, José Luis;JOSE LUIS;Martínez", "José Luis Mtz"),
        ("Alumno;Nombre;Apellidos", "Ana Gil;Ana;Sin apellido", "Ana Gil"),
        ("Alumno;Nombre;Apellidos", "Ana Gil;Ana;NA", "Ana Gil"),
        ("Alumno;Nombre;Apellidos", "Иван Gil;Иван;NA", "Иван Gil"),
        ("Alumno;Nombre;Apellidos", "Ana Gil;-;-", "Ana Gil"),
        ("Alumno;Nombre;Apellidos", "Ana Gil;Ana;N/A", "Ana Gil"),
        ("Alumno;Nombre;Apellidos", "Suharto;#¡VALOR!;#¡VALOR!", "Suharto"),
        ("Alumno;Nombre;Apellidos", "Ana GilMora;Ana;Gil", "Ana GilMora"),
        ("Alumno;Nombre;Apellidos", "Ana Gil;Ana;GilMora", "Ana Gil"),
        ("Alumno;Nombre;Apellidos", "Ana Díaz;Ana;Dias", "Ana Díaz"),
        ("Alumno;Nombre;Apellidos", "Ana Mørk;Ana;Moerk", "Ana Mørk"),
        ("Alumno;Nombre;Apellidos", "Ali Kılıç;Ali;Kilic", "Ali Kılıç"),
        ("Alumno;Nombre;Apellidos", "Minh Do;Minh;Do", "Minh Do"),
        ("Alumno;Nombre;Apellidos", "Do, Minh;Minh;Do García", "Minh Do"),
        ("Alumno;Nombre;Apellidos", "Wei Wang;伟;王", "Wei Wang"),
        ("Alumno;Nombre;Apellidos", "Priya;Priya;Sin apellido", "Priya"),
        ("Alumno;Nombre;Apellidos", "Ana O'Brien;ANA;OBRIEN", "Ana O'Brien"),
        ("Alumno;Nombre;Apellidos", "Ana de la Cruz;ANA;DELACRUZ", "Ana de la Cruz"),
        ("Alumno;Nombre;Apellidos", "Jan Weiß;JAN;WEISS", "Jan Weiß"),
        ("Alumno;Nombre;Apellidos", "Jan Müller;Jan;Mueller", "Jan Müller"),
        ("Alumno;Nombre;Apellidos", "Иван Петров;Иван;ПЕТРОВ", "Иван Петров"),
        ("Alumno;Nombre;Apellidos", "王伟;伟;王", "王伟"),
        ("Alumno;Nombre;Apellidos", "Francisco Gil;Paco;Gil", "Francisco Gil"),
        ("Alumno;Nombre;Segundo apellido", "Ana Gil;Ana;Mora", "Ana Gil"),
        ("Nombre;Apellidos;Last name", "Minh;Do;", "Minh Do"),
        ("Nombre;First name;Apellidos", "Do;Do;Minh", "Do Minh"),
        ("Nombre;First name;Apellidos", "Ana;Ana Luz;Gil", "Ana Luz Gil"),
    ],
)
def test_name_columns_that_agree_are_read_in_any_order(tmp_path, header, row, name):
    for lines in in_every_order(header, row):
        assert names_in(tmp_path, *lines) == [name]


def test_a_second_device_and_a_row_of_averages_add_nobody_to_a_meetings_report(tmp_path):
    header = "Nombre (nombre original),Nombre,Apellido,Duración"
    lines = "Ana López,Ana,López,5", "Galaxy S21,Ana,López,5", "Promedio,del,grupo,5"
    assert names_in(tmp_path, header, *lines) == ["Ana López"]


@pytest.mark.parametrize(
    "lines",
    [
        ["Nombre"],
        ["Apellidos,Nombre"],
        ["Matrícula,Apellidos,Nombre,Correo"],
        ["Nº;Nombre;Apell.", ";;"],
        [GITHUB],
        ["IES Las Lomas", "Curso 2026", "Nº,Alumno,Correo"],
        ["IES Sol, Lima", "Grupo A, tarde", "Nº;Apellidos;Nombre"],
        ["Nº;Alumno;Nota", ";Promedio;0"],
        ["Student,ID,Tema 1", "Points Possible,,10"],
        ["1. Resumen", "Título\tTema 3", "2. Participantes", "Nombre\tPrimera unión\tCorreo"],
    ],
    ids=" / ".join,
)
def test_a_list_with_only_its_header_is_told_that_it_has_no_names(tmp_path, lines):
    with pytest.raises(InvalidRoster, match="cabecera, y debajo no hay ningún nombre: exporta"):
        names_in(tmp_path, *lines)


def test_a_list_with_only_its_titles_is_told_that_it_has_no_names(tmp_path):
    with pytest.raises(InvalidRoster, match="no hay ningún nombre: escribe uno en cada línea"):
        names_in(tmp_path, "Lista de clase", "Grupo A")


@pytest.mark.parametrize(
    "header, row",
    [
        ("Nombre;Apellido;Nombre;Apellido", "Ana;Gil;Pedro;Ruiz"),
        ("Nombre;Apellido;Nombre;Apellido", "Ana;Gil;Ana;Ruiz"),
        ("Apellidos;Nombre;Correo;APELLIDOS;NOMBRE", "Gil;Ana;a@eco.com;Gil;Pedro"),
        ("Nombre del alumno;Apellidos;Nombre", "Ana;Gil;Pedro"),
        ("Nombre;Apellido;Nombre del tutor;Apellido", "Minh;Do;Pedro;Ruiz"),
        ("Nombre del tutor;Apellido;Nombre;Apellido", "Pedro;Ruiz;Ana;Gil"),
        ("Nombre;Nombre", "Ana Gil;Leo Paz"),
        ("Alumno;Nota;Alumno;Nota", "Ana Gil;7;Leo Paz;8"),
    ],
)
def test_two_people_under_repeated_labels_are_refused(tmp_path, header, row):
    with pytest.raises(InvalidRoster, match=r"^La línea 2 .* dos columnas tituladas «\w+»: borra"):
        names_in(tmp_path, header, row)


@pytest.mark.parametrize(
    "header, row",
    [
        ("Nombre;Nombre;Apellido;Apellido", "Ana;María;Gil;Mora"),
        ("Apellido;Nombre;Apellido", "Gil;Ana María;Mora"),
        ("Nombre;Apellido;Nombre;Apellido", "Ana María;Gil Mora;;"),
        ("Nombre;Apellido;Nombre;Apellido", "Ana María;Gil Mora;ANA MARIA;GIL MORA"),
        ("Alumno;Nombre;Apellido;Nombre;Apellido", "Ana María Gil Mora;Ana;Gil;Pedro;Ruiz"),
    ],
)
def test_one_person_under_repeated_labels_is_read(tmp_path, header, row):
    assert names_in(tmp_path, header, row) == ["Ana María Gil Mora"]


@pytest.mark.parametrize(
    "header, row, label",
    [
        ("Nombre 1;Apellido 1;Nombre 2;Apellido 2", "Ana;López;Leo;Paz", "Nombre"),
        ("Nombre 1;Apellido 1;Nombre 2;Apellido 2", "Ana;López;Ana;Paz", "Apellido"),
        ("APELLIDO1;NOMBRE1;Correo;APELLIDO2;NOMBRE2", "Gil;Ana;a@eco.com;Gil;Leo", "NOMBRE"),
        ("Nombre;Apellido;Nombre (2);Apellido (2)", "Ana;López;Leo;Paz", "Apellido"),
        ("Nom;Cognom 1;Nom 2;Cognom 2", "Ana;López;Leo;Paz", "Cognom"),
    ],
)
def test_two_people_under_numbered_labels_are_refused(tmp_path, header, row, label):
    with pytest.raises(InvalidRoster, match=f"^La línea 2 .* columnas tituladas «{label}»: borra"):
        names_in(tmp_path, header, row)


@pytest.mark.parametrize(
    "header, row",
    [
        ("Nombre;Apellido 1;Apellido 2", "Ana María;Gil;Mora"),
        ("Nombre 1;Nombre 2;Apellido 1;Apellido 2", "Ana;María;Gil;Mora"),
        ("Apellido 1;Nombre 1;Nombre 2;Apellido 2", "Gil;Ana;María;Mora"),
        ("Apellido 1;Nombre;Apellido 2;Nombre del tutor", "Gil;Ana María;Mora;Leo"),
        ("Nombre;Apellido 1;Apellido 2;Nombre 2", "Ana María;Gil;Mora;Leo"),
        ("Nombre 1;Apellido 1;Apellido 2;Nombre 2", "Ana;Gil;Mora;María"),
        ("Primer nombre;Primer apellido;Segundo nombre;Segundo apellido", "Ana;Gil;María;Mora"),
        ("Nombre 1;Apellido 1;Nombre 2;Apellido 2", "Ana María;Gil Mora;;"),
    ],
)
def test_one_person_under_numbered_labels_is_read(tmp_path, header, row):
    assert names_in(tmp_path, header, row) == ["Ana María Gil Mora"]
