"""In a class list, a row of totals or averages is no student."""

import pytest

from tools.classroom.roster import read_names

LABELS = ["Total", "TOTALES:", "Promedio", "Nota media", "Media del grupo", "Total de alumnos: 2"]


def names_in(tmp_path, text):
    (tmp_path / "alumnos.csv").write_text(text, encoding="utf-8")
    return [person.name for person in read_names(tmp_path / "alumnos.csv")]


@pytest.mark.parametrize("label", LABELS)
@pytest.mark.parametrize(
    "text",
    [
        "Nombre,Apellidos,Nota\nAna,Vega,7\nLeo,Ruiz,8\n{},,7.5\n",
        "N;Alumno;Nota\n1;Ana Vega;7\n2;Leo Ruiz;8\n{};;7,5\n",
        "Ana Vega\nLeo Ruiz\n{}\n",
    ],
    ids=["as a name", "in another column", "without a header"],
)
def test_a_row_of_totals_is_left_out_and_named(tmp_path, capsys, text, label):
    assert names_in(tmp_path, text.format(label)) == ["Ana Vega", "Leo Ruiz"]
    assert "no es un estudiante" in capsys.readouterr().out


def test_a_student_whose_name_is_also_a_statistic_stays(tmp_path):
    names = ["Máximo", "Max", "Ana Media", "Máximo del Río", "Suma Patel"]
    assert names_in(tmp_path, "\n".join(["Nombre", *names])) == names
