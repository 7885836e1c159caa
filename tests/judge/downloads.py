"""Build what a teacher downloads, and find its rows without running anything."""

import io
import re
import tempfile
import warnings
import zipfile
from pathlib import Path

import pytest

from tests.support.paths import ROOT
from tools.judge.checklist import download
from tools.judge.checklist.division import find_projects
from tools.judge.checklist.projects import SCRIPTS, SETUP
from tools.judge.checklist.twins import remark_on_twins


def program(author: str) -> str:
    return f"print({author!r})\n" * 8


def scripts(folder: str = "", names=SCRIPTS, author: str = "") -> dict[str, str]:
    return {folder + name: program(author or folder) for name in names}


def copy_of_the_kit(folder: str) -> dict[str, bytes]:
    names = "kit.py", *SCRIPTS, *(f"soluciones/proyecto/{name}" for name in SCRIPTS)
    others = f"tests/released/cb83851/{SETUP}", f"tests/scripts/test_{SETUP}", "docs/README.md"
    files = {name: (ROOT / name).read_bytes() for name in names} | dict.fromkeys(others, b"")
    return {folder + name: content for name, content in files.items()}


def zipped(*groups: dict, method: int = zipfile.ZIP_DEFLATED) -> bytes:
    """A name that several groups have is stored several times."""
    stream = io.BytesIO()
    with warnings.catch_warnings(action="ignore"), zipfile.ZipFile(stream, "w", method) as archive:
        for files in groups:
            for name, content in files.items():
                archive.writestr(name, content)
    return stream.getvalue()


def contents_of(folder: Path) -> dict[Path, bytes | bool]:
    return {path: path.is_file() and path.read_bytes() for path in folder.rglob("*")}


@pytest.fixture
def rows_of(tmp_path, monkeypatch):
    """Return a function that gives the projects of these files, or of this ZIP, by their names.

    It asserts that no file has changed or is left. Each project also gets `authors` and `text`."""
    (tmp_path / "temporary").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "temporary"))

    def rows_of(files: dict | bytes) -> dict:
        top = tmp_path / ("entregas.zip" if isinstance(files, bytes) else "entregas")
        for name, content in ({"": files} if isinstance(files, bytes) else files).items():
            (top / name).parent.mkdir(parents=True, exist_ok=True)
            if name.endswith("/"):
                (top / name).mkdir()
            else:
                (top / name).write_bytes(content.encode() if isinstance(content, str) else content)
        before = contents_of(tmp_path)
        with download.open_download(top) as tree:
            projects = find_projects(tree, top.name)
            remark_on_twins(projects)
            for project in projects:
                assert all(file.is_relative_to(root) for file, root in project.scripts.values())
                texts = (each.file.read_text("utf-8") for each in project.scripts.values())
                found = (re.match(r"print\('(.*)'\)", text) for text in texts)
                project.authors = {each[1] if each else "kit" for each in found}
                project.text = " | ".join([project.problem, *project.remarks])
        assert contents_of(tmp_path) == before
        return {project.name: project for project in projects}

    return rows_of


def counts_of(rows: dict) -> dict[str, int]:
    return {name: len(project.scripts) for name, project in rows.items()}
