"""`grade --checklist`: the rows of downloads with the names that Moodle 5.1 gives its members."""

import pytest

from tests.judge.downloads import counts_of, rows_of, scripts, zipped

__all__ = ["rows_of"]  # a fixture

pytestmark = pytest.mark.windows(reason="it has accents in paths")

FILE, TEXT = "assignsubmission_file", "assignsubmission_onlinetext"
PROJECTS = {
    f"María García López_6_{FILE}/entrega.zip": zipped(scripts(author="6")),
    f"María García López_3_{FILE}/practica_2_final.zip": zipped(scripts("práctica/")),
    f"Íñigo Muñoz Peña_5_{TEXT}/onlinetext.html": "",
    f"Íñigo Muñoz Peña_5_{FILE}/Proyecto Muñoz.zip": zipped(scripts("proyecto/src/")),
    f"Zoë ONeill Núñez_2_{TEXT}/onlinetext.html": "",
}
ODD_HAND_INS = {
    f"Nuria Argüelles Paz_21_{FILE}/proyecto.rar": "Rar!",
    f"María García López_20_{FILE}/proyecto.zip": zipped(scripts(author="20")),
    f"María García López_20_{FILE}/informe.txt": "",
    f"María García López_20_{FILE}/memoria.pdf": "",
    **scripts(f"María García López_17_{FILE}/"),
    f"Íñigo Muñoz Peña_19_{FILE}/v1.zip": zipped(scripts(author="v1")),
    f"Íñigo Muñoz Peña_19_{FILE}/v2.zip": zipped(scripts(author="v2")),
    f"Zoë ONeill Núñez_16_{TEXT}/onlinetext.html": "",
    **scripts(f"Zoë ONeill Núñez_16_{FILE}/src/"),
    f"Mª J. de la Peña_15_{FILE}/todo.zip": zipped(scripts("entrega1/") | scripts("entrega2/")),
}


def flat(files: dict) -> dict:
    """Without folders, Moodle also leaves out those that the student has made."""
    return {f"{name.split('/')[0]}_{name.split('/')[-1]}": files[name] for name in files}


DOWNLOADS = {
    "projects in folders": (
        PROJECTS,
        {
            f"Íñigo Muñoz Peña_5_{FILE}": 7,
            f"Íñigo Muñoz Peña_5_{TEXT}": 0,
            f"María García López_3_{FILE}": 7,
            f"María García López_6_{FILE}": 7,
            f"Zoë ONeill Núñez_2_{TEXT}": 0,
        },
    ),
    "projects, flat": (
        flat(PROJECTS),
        {
            ".": 0,
            f"Íñigo Muñoz Peña_5_{FILE}_Proyecto Muñoz.zip": 7,
            f"María García López_3_{FILE}_practica_2_final.zip": 7,
            f"María García López_6_{FILE}_entrega.zip": 7,
        },
    ),
    "odd hand-ins in folders": (
        ODD_HAND_INS,
        {
            f"Íñigo Muñoz Peña_19_{FILE}/v1.zip": 7,
            f"Íñigo Muñoz Peña_19_{FILE}/v2.zip": 7,
            f"María García López_17_{FILE}": 7,
            f"María García López_20_{FILE}": 7,
            f"Mª J. de la Peña_15_{FILE}/todo.zip/entrega1": 7,
            f"Mª J. de la Peña_15_{FILE}/todo.zip/entrega2": 7,
            f"Nuria Argüelles Paz_21_{FILE}": 0,
            f"Zoë ONeill Núñez_16_{FILE}": 7,
            f"Zoë ONeill Núñez_16_{TEXT}": 0,
        },
    ),
    "odd hand-ins, flat": (
        flat(ODD_HAND_INS),
        {
            ".": 0,
            f"Íñigo Muñoz Peña_19_{FILE}_v1.zip": 7,
            f"Íñigo Muñoz Peña_19_{FILE}_v2.zip": 7,
            f"María García López_20_{FILE}_memoria.pdf": 0,
            f"María García López_20_{FILE}_proyecto.zip": 7,
            f"Mª J. de la Peña_15_{FILE}_todo.zip/entrega1": 7,
            f"Mª J. de la Peña_15_{FILE}_todo.zip/entrega2": 7,
            f"Nuria Argüelles Paz_21_{FILE}_proyecto.rar": 0,
        },
    ),
    "groups": (
        scripts(f"Grupo Ñandú_1_{FILE}/") | scripts(f"Default group_{FILE}/"),
        {f"Default group_{FILE}": 7, f"Grupo Ñandú_1_{FILE}": 7},
    ),
}


@pytest.mark.parametrize("is_extracted", [False, True], ids=["ZIP", "extracted"])
@pytest.mark.parametrize("files, expected", DOWNLOADS.values(), ids=DOWNLOADS)
def test_each_row_has_the_name_that_moodle_gave(rows_of, files, expected, is_extracted):
    rows = rows_of(files if is_extracted else zipped(files))
    assert [*counts_of(rows).items()] == [*expected.items()]


def test_the_shared_row_of_a_flat_download_names_each_loose_file(rows_of):
    files = flat(ODD_HAND_INS)
    text = rows_of(zipped(files))["."].text
    assert all(name in text for name in files if name.endswith((".py", ".txt", ".html")))
