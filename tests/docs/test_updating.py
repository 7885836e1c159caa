"""The pages' steps for an update work, and each is given once."""

import os
import re
import shutil
import subprocess

import pytest

from tests.support.pages import read
from tests.support.paths import PACKAGES, ROOT

UPGRADING = ROOT / "docs/en/services/upgrading.md"
INSTALLING = ROOT / "docs/estudiantes/instalar.md"


@pytest.mark.parametrize(
    "step, page", [("git pull", UPGRADING), (".venv.orig", INSTALLING)], ids=["pull", "venv"]
)
def test_one_page_gives_a_step(step, page):
    pages = [*ROOT.glob("README*.md"), *ROOT.glob("docs/**/*.md")]
    assert [other for other in pages if step in read(other)] == [page]


def test_an_update_from_a_zip_deletes_the_kits_code_and_no_folder_of_the_users():
    named = re.search(r"delete the folders (`admin`.*?`tools`)", read(UPGRADING), re.S)
    folders = re.findall(r"`(\w+)`", named[1])
    assert folders == sorted([*PACKAGES, "benchmarks", "docs", "tests", "tools"])


def test_git_ignores_the_new_name_of_an_old_environment():
    [name] = set(re.findall(r"`(\.venv\.\w+)`", read(INSTALLING)))
    assert f"/{name}" in read(ROOT / ".gitignore").splitlines()


@pytest.mark.skipif(not shutil.which("git"), reason="no git on this machine")
def test_a_clone_with_a_commit_of_its_own_is_updated_with_the_defaults_of_git(tmp_path):
    (tmp_path / "settings").write_text("[user]\nname = Ana\nemail = ana@eco.example\n")
    environment = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    environment |= {"GIT_CONFIG_GLOBAL": str(tmp_path / "settings"), "GIT_CONFIG_NOSYSTEM": "1"}

    def git(folder, *words):
        command = ["git", *words]
        subprocess.run(command, cwd=tmp_path / folder, env=environment, check=True, timeout=60)

    def commit(folder, name):
        (tmp_path / folder / name).write_text(name)
        git(folder, "add", name)
        git(folder, "commit", "-m", name)

    git(".", "init", "kit")
    commit("kit", "first")
    git(".", "clone", "kit", "mine")
    commit("mine", "change")
    commit("kit", "second")
    git("mine", *re.search(r"`git (pull[^`]*)`", read(UPGRADING))[1].split())
    assert {"change", "second"} <= set(os.listdir(tmp_path / "mine"))
