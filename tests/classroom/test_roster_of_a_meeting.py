"""In a meeting's report, a guest may show the name of a device, and may have several rows."""

from collections.abc import Callable
from pathlib import Path

import pytest

from tools.classroom.roster import read_names

type Read = Callable[..., list[str]]

ZOOM = "Duración;Nombre (nombre original);Nombre;Apellido;Correo"


@pytest.fixture
def read(tmp_path: Path) -> Read:
    def names(*rows: str, header: str = ZOOM) -> list[str]:
        file = tmp_path / "informe.csv"
        file.write_text("\n".join([header, *(f"60;{row}" for row in rows)]), encoding="utf-8")
        return [person.name for person in read_names(file)]

    return names


@pytest.mark.parametrize(
    "row, name",
    [
        ("Moto de Ana;Ana;Soto", "Ana Soto"),
        ("Mac de Macarena Gil;Macarena;Gil", "Macarena Gil"),
        ("iPad (Ana López);Ana;López (2B)", "Ana López"),
        ("Ana Gil's iPhone;Ana;Gil", "Ana Gil"),
        ("Galaxy A54;Sol;de la Cruz", "Sol de la Cruz"),
        ("Familia Gil;Ana;Gil", "Ana Gil"),
        ("Ana Gil 2B;Ana;Gil", "Ana Gil"),
        ("Ana Hdez.;Ana;Hernández", "Ana Hernández"),
        ("Martina;Martina;Martín", "Martina Martín"),
        ("Иван;Иван;Петров", "Иван Петров"),
        ("iPhone;Min;Na", "Min Na"),
        ("iPhone;Priya;Sin apellido", "Priya"),
    ],
)
def test_the_halves_replace_a_shown_name_that_lacks_them(read: Read, row: str, name: str) -> None:
    assert read(row) == [name]


@pytest.mark.parametrize(
    "row",
    [
        "Ana Gil Mora;Ana;Gil",
        "Ana Gil;Ana María;Gil Mora",
        "Gil Mora Ana;Ana;Gil",
        "Dani Gil;Daniel;Gil",
        "Jan Müller;Jan;Mueller",
        "Ana de la Cruz;ANA;DELACRUZ",
        "Minh Do;Minh;Do",
        "王伟;伟;王",
        "Ana Gil;Ana;G",
        "Ana Gil;Ana;NA",
        "Ana Gil;-;-",
        "Francisco Gil;Paco;-",
    ],
)
def test_a_shown_name_that_agrees_with_its_halves_stays(read: Read, row: str) -> None:
    assert read(row) == [row.partition(";")[0]]


@pytest.mark.parametrize(
    "header",
    [
        "Id;Nombre (nombre original);Nombre;Apellido",
        "Acción del usuario;Nombre completo;Nombre;Apellidos",
        "Duration;Name;First Name;Last Name",
        "Duration;Name (Original Name);First Name;Last Name",
    ],
)
def test_a_device_is_no_student_under_any_header_of_a_report(read: Read, header: str) -> None:
    assert read("iPhone de Leo Paz;Leo;Paz", header=header) == ["Leo Paz"]


@pytest.mark.parametrize(
    "rows, names",
    [
        (["iPhone;Ana;Gil", "iPhone;Leo;Gil"], ["Ana Gil", "Leo Gil"]),
        (["iPad;Ana;Gil;casa@eco.com", "iPad;Leo;Gil;casa@eco.com"], ["Ana Gil", "Leo Gil"]),
        (["Eva;Eva;Gil", "Eva;Eva;Mora"], ["Eva Gil", "Eva Mora"]),
        (["Ana Gil Mora;Ana;Gil", "Ana Gil Paz;Ana;Gil"], ["Ana Gil Mora", "Ana Gil Paz"]),
        (["Pepe Gil Mora;José;Gil", "Chema Gil Paz;José;Gil"], ["José Gil"] * 2),
        (["José Gil Mora;José;Gil", "Pepe Gil Paz;José;Gil"], ["José Gil Mora", "José Gil"]),
        (["Ana Gil;Ana;Gil", "Ana Gil;Ana;Gil Paz"], ["Ana Gil", "Ana Gil"]),
        (["Ana Gil;Ana;Gil", "iPad;Ana;Gil;a@eco.com", "iPad;Ana;Gil;b@eco.com"], ["Ana Gil"] * 2),
    ],
)
def test_two_students_who_look_alike_stay_two(
    read: Read, rows: list[str], names: list[str]
) -> None:
    assert read(*rows) == names


def test_a_students_second_device_is_left_out_and_named(
    read: Read, capsys: pytest.CaptureFixture[str]
) -> None:
    rows = "Galaxy S21;Ana;Gil", "iPad;Leo;Paz", "Ana Gil Mora;Ana;Gil"
    assert read(*rows) == ["Leo Paz", "Ana Gil Mora"]
    assert "Galaxy S21;Ana;Gil», está repetida (mira la línea 4)" in capsys.readouterr().out


@pytest.mark.parametrize("label", ["Autorización de salida", "Duración del contrato"])
def test_a_schools_list_with_a_word_of_a_report_keeps_its_full_names(
    read: Read, label: str
) -> None:
    names = ["María Fernanda López Ruiz", "Luisa Fernanda López Paz"]
    rows = (f"{name};Fernanda;López" for name in names)
    assert read(*rows, header=f"{label};Nombre completo;Nombre;Apellido") == names
