"""SQLite opens exactly the file that a URI was made for."""

import sqlite3
from contextlib import closing
from pathlib import PureWindowsPath
from urllib.parse import unquote, urlsplit

import pytest

from ecomarket.state.sqlite_uri import sqlite_uri

pytestmark = pytest.mark.windows(reason="its paths have drives and backslashes")


def test_a_file_with_special_characters_is_opened_in_the_given_mode(tmp_path):
    file = tmp_path / "año #1 100%41 & más.db"
    with closing(sqlite3.connect(file)) as db:
        db.executescript("CREATE TABLE numbers (n); INSERT INTO numbers VALUES (7)")
    with closing(sqlite3.connect(sqlite_uri(file, "mode=ro"), uri=True)) as db:
        assert db.execute("SELECT n FROM numbers").fetchall() == [(7,)]
        with pytest.raises(sqlite3.OperationalError, match="readonly"):
            db.execute("DELETE FROM numbers")


def test_the_server_of_a_windows_share_stays_in_the_path():
    file = PureWindowsPath("//aula/ana/kit/users.db")
    uri = urlsplit(sqlite_uri(file, "mode=ro"))
    assert (uri.netloc, unquote(uri.path)) == ("", str(file))
