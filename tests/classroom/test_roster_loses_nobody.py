"""A class list is read whole, or refused with its line. In these lists, «/» ends a line."""

import pytest

from tools.classroom.roster import read_names
from tools.classroom.roster.rows import InvalidRoster


@pytest.fixture
def read(tmp_path):
    def names(text, encoding="utf-8"):
        (tmp_path / "alumnos.csv").write_text(text.replace("/", "\n"), encoding=encoding)
        return [person.name for person in read_names(tmp_path / "alumnos.csv")]

    return names


@pytest.mark.parametrize(
    "text", ["Ana Centro Gil/Leo Paz", "Nombre;Nota/Ana Centro Gil;/Leo Paz;5"]
)
def test_a_student_is_not_dropped_for_a_word_of_a_title(read, text):
    assert read(text) == ["Ana Centro Gil", "Leo Paz"]


@pytest.mark.parametrize(
    "text",
    [
        "Escuela Mora, Eva/Paz, Leo",
        "Ana Clase Gil/Leo Paz",
        "Ana Gil 2026/Leo Paz",
        "Ana Gil;Grupo A/Leo Paz;",
        "Ana Gil/Alumnas/Eva Sol",
        "Ana;Gil/Nombre;Apellidos/Eva;Sol",
    ],
)
def test_a_first_line_that_may_be_a_person_is_refused(read, text):
    with pytest.raises(InvalidRoster, match=r"^La línea 1 "):
        read(text)


def test_a_line_that_can_only_be_a_title_is_left_out_and_named(read, capsys):
    text = "IES Las Lomas/Profesora: Marta Rey/Grupo A/Ana Gil/Grupo B/Leo Paz"
    assert read(text) == ["Ana Gil", "Leo Paz"]
    assert capsys.readouterr().out.count("no es un estudiante") == 4


@pytest.mark.parametrize(
    "text",
    [
        "Nombres;1er apellido;2do apellido/Ana María;Gil;Mora",
        "Nombre;Apellido paterno;Materno/Ana María;Gil;Mora",
        "Nombre;Apellidos;Segundo nombre/Ana;Gil Mora;María",
        "Nombre;Nombre2;Apellido1;Apellido2/Ana;María;Gil;Mora",
        "Estudiante;Apellidos/Ana María;Gil Mora",
        "Nombre;Paterno;Materno/Ana María Gil Mora;Gil;Mora",
        "Nombre;Apellidos;Apellido1;Apellido2/Ana María;Gil Mora;Gil;Mora",
        "Nombre;Apellidos;Materno/Ana María;Gil Mora;Mora",
        "nombreCompleto;Alumno/Ana María Gil Mora;GIL MORA, ANA MARIA",
        "Control|Nombre|Apellidos/1|Ana María|Gil Mora",
        "1|Gil Mora, Ana María",
        "Ana María Gil Mora,3B|4C",
    ],
)
def test_each_part_of_a_name_is_read_once(read, text):
    assert read(text) == ["Ana María Gil Mora"]


def test_a_word_that_a_name_really_has_twice_stays(read):
    text = "Nombre;Apellido 1;Apellido 2/Juan Martín;Martín;/Leo;Paz;Paz/Eva;de la Cruz;Cruz"
    assert read(text) == ["Juan Martín Martín", "Leo Paz Paz", "Eva de la Cruz Cruz"]


@pytest.mark.parametrize(
    "text",
    [
        "Nombre;Apellidos/Ana Gil;Gil Mora",
        "Nombre;Apellidos;Materno/Ana;Gil;Rosa",
        "Alumno;Nombre/Gil Mora;Ana",
        "Alumno;Nombre completo/Ana Gil;Leo Paz",
        "7,Ana Gil,Ing Civil",
        "Ana Gil,Ing Civil/Leo Paz,Ing Civil/Eva Sol,Ing Civil",
    ],
)
def test_columns_are_not_joined_on_a_guess(read, text):
    with pytest.raises(InvalidRoster, match=r"^La línea \d .* no dice qué es el nombre"):
        read(text)


@pytest.mark.parametrize("header", ["ANO;T_NOMBRE1;T_APELLIDO1", "ANO;Nombre;T_APELLIDO1"])
def test_unknown_labels_are_named_beside_those_that_are_wanted(read, header):
    with pytest.raises(InvalidRoster, match=f"«{header}».*«Nombre» y «Apellidos»"):
        read(f"{header}/2026;Ana;Gil")


@pytest.mark.parametrize(
    "text", ["Nº;Nombre;Dirección/1;Ana Gil;León", "Nombre;Duración/Ana Gil;5/Ana Gil;7"]
)
def test_a_code_page_does_not_matter_outside_the_names(read, text):
    assert read(text, "cp1252") == ["Ana Gil"]


@pytest.mark.parametrize("text", ["Nombre;Duración/Íñigo Gil;5", "Ana Gil/Íñigo Gil"])
def test_a_name_in_a_code_page_is_refused(read, text):
    with pytest.raises(InvalidRoster, match=r"^La línea 2 de alumnos\.csv .*«CSV UTF-8»"):
        read(text, "cp1252")


@pytest.mark.parametrize(
    "text",
    [
        "Ana Gil,A/Luis Paz,B",
        "Ana Gil, A/Luis Paz, B",
        "Nom;Prénom/Gil;Ana",
        "Ies Van Dam/Ana Gil",
        "Carrera;Ana/Apellidos;Nombre/Paz;Luis",
    ],
)
def test_a_list_that_would_lose_a_person_or_half_a_name_is_refused(read, text):
    with pytest.raises(InvalidRoster, match=r"^La línea 1 "):
        read(text)


@pytest.mark.parametrize(
    "text, names",
    [
        ("Nom;Llinatges/Ana;Gil Ruiz", "Ana Gil Ruiz"),
        ("Nome;Sobrenome/Ana;Gil", "Ana Gil"),
        ("Luis Paz/Ies Van Dam/Eva Sol", "Luis Paz/Ies Van Dam/Eva Sol"),
        ("Nombre completo;Nombre/Francisco Gil;Paco", "Francisco Gil"),
        ("Carrera;Informática/N;Apellidos;Nombre/1;Gil;Ana", "Ana Gil"),
        (
            "Gil, Ana/Paz, Ana/Sol, Ana/Rey, Luis/Mar, Luis",
            "Ana Gil/Ana Paz/Ana Sol/Luis Rey/Luis Mar",
        ),
    ],
)
def test_a_list_that_says_who_is_who_is_read_whole(read, text, names):
    assert read(text) == names.split("/")
