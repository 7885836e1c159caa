"""An SMTP server that a test may stop and start."""

import email
import email.policy
import socket
import subprocess
from pathlib import Path

from tests.support.paths import ROOT
from tests.support.waiting import wait_until
from tools.system.ports import free_port


class MailServer:
    """smtp_server.py as a process. A test may stop it and start it again on its port."""

    def __init__(self, python: str, maildir: Path, certificate: tuple = (), scheme: str = "smtp"):
        self.python, self.maildir, self.scheme = python, maildir, scheme
        self.certificate = [*map(str, certificate), scheme] if certificate else []
        self.port = free_port()
        self.url = self.url_for("")
        self.process = None

    def url_for(self, account: str) -> str:
        return f"{self.scheme}://{account}localhost:{self.port}"

    def start(self) -> None:
        self.process = subprocess.Popen(
            [
                self.python,
                str(ROOT / "tests" / "support" / "smtp_server.py"),
                str(self.port),
                str(self.maildir),
                *self.certificate,
            ]
        )
        wait_until(self._is_up, "the SMTP server")

    def _is_up(self) -> bool:
        assert self.process.poll() is None, "the SMTP server ended"
        try:
            with socket.create_connection(("127.0.0.1", self.port), 1) as connection:
                return self.scheme == "smtps" or connection.recv(3) == b"220"
        except OSError:
            return False

    def stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None

    def messages(self) -> list:
        return [
            email.message_from_bytes(file.read_bytes(), policy=email.policy.default)
            for file in sorted((self.maildir / "new").glob("*"))
        ]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()
