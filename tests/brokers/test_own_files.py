"""A temporary file or folder of the kit never takes the place of one of the user's."""

import os
import zipfile

from tools.brokers.private import portable
from tools.system import dotenv_file


def test_writing_env_keeps_a_file_that_is_named_after_the_process(tmp_path):
    backup = tmp_path / f".env.{os.getpid()}"
    backup.write_text("mine")
    dotenv_file.write(tmp_path / ".env", {"QUEUE_TYPE": "classic"})
    assert backup.read_text() == "mine"
    assert "QUEUE_TYPE=classic" in (tmp_path / ".env").read_text()


def test_unpacking_keeps_the_folders_of_the_user(tmp_path, monkeypatch):
    monkeypatch.setattr(portable, "FOLDER", tmp_path)
    (tmp_path / "incompleto").mkdir()
    with zipfile.ZipFile(tmp_path / "otp.zip", "w") as archive:
        archive.writestr("erl.exe", "")
    portable._unpack_atomically(tmp_path / "otp.zip")
    assert {path.name for path in tmp_path.iterdir()} == {"incompleto", "otp", "otp.zip"}
