"""Creating `.venv` without Internet: from the folder `paquetes`, or from a copy."""

import os
import re
import shutil
import subprocess
import sys
import zipfile

import pytest

from tools import environment

pytestmark = pytest.mark.slow  # each test creates or copies a virtual environment
NAME, INFO = "kit_prueba", "kit_prueba-1.0.dist-info"


@pytest.fixture(scope="module")
def prepared(tmp_path_factory):
    """Return a kit's folder whose .venv has a package that only its folder `paquetes` had."""
    folder = tmp_path_factory.mktemp("prepared")
    (folder / "requirements.txt").write_text(f"{NAME}==1.0\n")
    (folder / "paquetes").mkdir()
    with zipfile.ZipFile(folder / "paquetes" / f"{NAME}-1.0-py3-none-any.whl", "w") as wheel:
        wheel.writestr(f"{NAME}.py", "print('hola')")
        wheel.writestr(f"{INFO}/METADATA", f"Metadata-Version: 2.1\nName: {NAME}\nVersion: 1.0\n")
        wheel.writestr(
            f"{INFO}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
        )
        wheel.writestr(f"{INFO}/RECORD", "")
    with pytest.MonkeyPatch.context() as patch:
        without_internet(patch, folder)
        environment.ensure(folder / ".venv", folder / "requirements.txt", yes=False)
    return folder


@pytest.fixture
def folder(prepared, tmp_path, monkeypatch):
    """Return a copy of it, without the packages."""
    copied = tmp_path / "copied"
    shutil.copytree(prepared, copied, symlinks=True, ignore=shutil.ignore_patterns("paquetes"))
    without_internet(monkeypatch, copied)
    return copied


def without_internet(patch, folder):
    patch.setattr(environment, "ROOT", folder)
    patch.setattr(environment, "PACKAGES", folder / "paquetes")
    patch.setenv("PIP_NO_INDEX", "1")


def said_by(python) -> str:
    return subprocess.run([python, "-m", NAME], capture_output=True, text=True).stdout


def test_a_folder_with_the_packages_is_enough(prepared):
    venv = prepared / ".venv"
    assert environment.is_current(venv, prepared / "requirements.txt")
    assert said_by(environment.ensure(venv, prepared / "requirements.txt", yes=False)) == "hola\n"


def test_a_copied_environment_is_made_to_fit_its_folder_and_its_computer(folder):
    venv, requirements = folder / ".venv", folder / "requirements.txt"
    assert said_by(environment.ensure(venv, requirements, yes=False)) == "hola\n"
    scripts = environment._python(venv).parent
    assert str(venv) in (scripts / "activate").read_text(encoding="utf-8")
    settings = venv / "pyvenv.cfg"
    settings.write_text(re.sub("home = .*", "home = /of/another/computer", settings.read_text()))
    assert not environment.is_current(venv, requirements)
    assert said_by(environment.ensure(venv, requirements, yes=False)) == "hola\n"
    assert environment.is_current(venv, requirements)
    assert "/of/another/computer" not in settings.read_text()


def test_without_the_packages_a_sentence_says_so(folder):
    (folder / "requirements.txt").write_text(f"{NAME}==2.0\n")
    with pytest.raises(environment.VenvError, match="¿hay conexión a Internet?"):
        environment.ensure(folder / ".venv", folder / "requirements.txt", yes=False)
    assert not environment.is_current(folder / ".venv", folder / "requirements.txt")


def test_an_environment_of_another_system_is_made_anew(folder, monkeypatch):
    """Windows keeps the packages elsewhere than Linux and a Mac do."""

    def make(*_):
        raise environment.VenvError("made anew")

    monkeypatch.setattr(environment, "_make", make)
    environment._python(folder / ".venv").parent.rename(folder / ".venv" / "elsewhere")
    with pytest.raises(environment.VenvError, match="made anew"):
        environment.ensure(folder / ".venv", folder / "requirements.txt", yes=False)


def test_a_copy_whose_python_is_not_on_this_computer_is_mended_without_packages(folder):
    for file in environment._python(folder / ".venv").parent.glob("python*"):
        file.unlink()
        if os.name != "nt":
            file.symlink_to("/of/another/computer/python3")
    assert said_by(ensured(folder)) == "hola\n"


def ensured(folder, **more):
    return environment.ensure(folder / ".venv", folder / "requirements.txt", yes=False, **more)


def test_settings_of_pip_say_where_packages_come_from_and_not_where_they_go(
    prepared, folder, monkeypatch
):
    """In an active .venv without pip: https://github.com/Comfy-Org/ComfyUI-Manager/issues/1828"""
    subprocess.run(
        [sys.executable, "-m", "venv", "--clear", "--without-pip", folder / ".venv"], check=True
    )
    elsewhere = folder / "elsewhere"
    (folder / "pip.conf").write_text(
        f"[global]\nfind-links = {(prepared / 'paquetes').as_uri()}\n"
        "[install]\nuser = true\nroot = elsewhere\n"
    )
    monkeypatch.setenv("PIP_CONFIG_FILE", str(folder / "pip.conf"))
    monkeypatch.delenv("PIP_FIND_LINKS", raising=False)
    for name, value in {"USER": "yes", "TARGET": elsewhere, "PREFIX": elsewhere}.items():
        monkeypatch.setenv(f"PIP_{name}", str(value))
    assert said_by(ensured(folder, exists=True)) == "hola\n" and not elsewhere.exists()


def test_a_package_that_the_folder_lacks_is_named(prepared, folder):
    """Downloaded on Linux, it lacks colorama, which pytest needs on Windows."""
    shutil.copytree(prepared / "paquetes", folder / "paquetes")
    (folder / "requirements.txt").write_text(f'{NAME}\nkit_otro>=0.4; os_name == "{os.name}"\n')
    with pytest.raises(environment.VenvError, match="En la carpeta paquetes falta kit.otro>=0.4,"):
        ensured(folder, exists=True)
