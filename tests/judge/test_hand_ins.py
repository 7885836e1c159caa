"""Which hand-ins of a folder get a row from `kit.py grade`, and what their working copy is like."""

import os
import shutil
import stat
import subprocess
import sys
import venv

import pytest
from dotenv import dotenv_values

from tests.support.paths import ROOT
from tests.support.student_programs import starter
from tools.judge.gradebook import jobs, rows
from tools.judge.hand_in import working_copy
from tools.judge.hand_in.launches import list_launches

needs_links = pytest.mark.not_on_windows("a symbolic link needs a privilege there")


def create(folder, *names):
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text("print()")


def reasons(folder, challenges=None):
    """Return why each hand-in is not run, by its path. The reason is empty if it is run."""
    found = jobs.find_jobs(folder, challenges)
    return {
        job.file.relative_to(folder).as_posix(): job.skip_reason
        for job in found
        if rows.is_announced(job)
    }


def grade_with_permissions(folder):
    """Run the command so that permissions apply, also for root."""
    limit = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"]
    command = [*(limit if os.geteuid() == 0 else []), sys.executable, "kit.py", "grade", folder]
    return subprocess.run(command, cwd=ROOT, capture_output=True, encoding="utf-8", timeout=60)


@pytest.mark.not_on_windows("a folder has no mode there")
@pytest.mark.parametrize("mode", [0o000, 0o644, 0o311], ids=oct)
@pytest.mark.parametrize("closed", ["nora", "nora/retos"])
def test_a_folder_that_cannot_be_read_gets_a_row_and_the_others_keep_theirs(tmp_path, closed, mode):
    create(tmp_path, "nora/kit.py", "nora/retos/reto1.py")
    shutil.copy(starter(1), tmp_path / "reto1_saul.py")  # It is unchanged, so no broker starts.
    (tmp_path / closed).chmod(mode)
    try:
        done = grade_with_permissions(tmp_path)
    finally:
        (tmp_path / closed).chmod(0o755)
    assert done.returncode == 0, done.stderr
    assert f"1 de 2: {closed}\n  SIN CALIFICAR: {jobs.CLOSED_FOLDER_REASON}" in done.stdout
    assert "2 de 2: reto1_saul.py" in done.stdout


@needs_links
def test_a_link_to_a_folder_gets_a_row_even_if_it_is_broken(tmp_path):
    create(tmp_path, "fuera/src/reto1.py", "fuera/pyvenv.cfg", "entregas/reto1_ana.py")
    hand_ins = tmp_path / "entregas"
    (hand_ins / "nora").symlink_to(tmp_path / "fuera")
    (hand_ins / "saul").symlink_to(tmp_path / "borrada")
    (hand_ins / "reto1_leo.py").symlink_to(tmp_path / "fuera/src/reto1.py")
    assert reasons(hand_ins) == {
        "nora": jobs.CLOSED_FOLDER_REASON,
        "reto1_ana.py": "",
        "reto1_leo.py": "",
        "saul": jobs.CLOSED_FOLDER_REASON,
    }


@pytest.mark.parametrize("beside", [[], ["nora/kit.py"]], ids=["alone", "in a kit"])
@pytest.mark.parametrize("name", ["entorno", "."])
def test_a_virtual_environment_gets_no_row_of_its_own_and_hides_no_program(tmp_path, name, beside):
    venv.create(tmp_path / "nora" / name, symlinks=os.name != "nt")
    programs = "nora/reto1.py", "nora/src/reto2.py", "nora/Scripts/retos/nora_reto3.py"
    create(tmp_path, *programs, *beside, f"nora/{name}/bin/activate_this.py")
    assert reasons(tmp_path) == dict.fromkeys(programs, "")


@needs_links
def test_a_link_to_a_virtual_environment_gets_no_row(tmp_path):
    create(tmp_path, "entorno/pyvenv.cfg", "nora/reto1.py")
    (tmp_path / "nora" / "entorno").symlink_to(tmp_path / "entorno")
    (tmp_path / "nora" / "venv").symlink_to(tmp_path / "borrado")
    assert reasons(tmp_path) == {"nora/reto1.py": ""}


@pytest.mark.parametrize("challenges", [None, [1]])
def test_a_students_program_in_a_copy_of_the_kit_is_run_and_the_kits_are_not(tmp_path, challenges):
    create(tmp_path / "reto-1-nora", "kit.py", "solucion.py", "retos/mio.py", "retos/mio.js")
    create(tmp_path / "reto-1-nora", "setup_queues.py", "common/mio.py", "notas.txt")
    programs = "retos/mio.js", "retos/mio.py", "solucion.py"
    assert reasons(tmp_path, challenges) == {f"reto-1-nora/{name}": "" for name in programs}


@pytest.mark.slow
def test_an_untouched_copy_of_the_kit_has_only_the_rows_of_the_seven_starters(tmp_path):
    ignored = shutil.ignore_patterns(".*", "__pycache__", "build")
    shutil.copytree(ROOT, tmp_path / "nora", ignore=ignored)
    found = jobs.find_jobs(tmp_path, None)
    assert [job.skip_reason for job in found] == [jobs.UNCHANGED_REASON] * 7
    assert not list_launches(found[0].file, found[0].hand_in)[0].too_large


@pytest.mark.windows(reason="a read-only file has an attribute there, and no mode")
def test_the_copy_of_a_read_only_env_file_gets_the_judges_address(tmp_path):
    create(tmp_path, "nora/reto1.py")
    original = tmp_path / "nora" / ".env"
    original.write_text("RABBITMQ_URL=de-nora")
    original.chmod(0o444)
    variables = {"RABBITMQ_URL": "del-juez"}
    _, copy = working_copy.prepare_working_copy("", tmp_path / "nora/reto1.py", tmp_path, variables)
    assert (copy / ".env").stat().st_mode & stat.S_IWUSR  # Root could write to it in any case.
    assert dotenv_values(copy / ".env") == variables
    assert original.read_text() == "RABBITMQ_URL=de-nora"
    assert not original.stat().st_mode & stat.S_IWUSR


def test_the_copy_of_an_env_file_that_mixes_encodings_gets_the_judges_address(tmp_path):
    create(tmp_path, "nora/reto1.py")
    saved = b"RABBITMQ_URL=de-nora\r\nCOLA=mia\r\n" + "A=1\r\n".encode("utf-16-le")
    (tmp_path / "nora" / ".env").write_bytes(saved)
    variables = {"RABBITMQ_URL": "del-juez"}
    _, copy = working_copy.prepare_working_copy("", tmp_path / "nora/reto1.py", tmp_path, variables)
    assert dotenv_values(copy / ".env").items() >= (variables | {"COLA": "mia"}).items()
