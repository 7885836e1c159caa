"""What `kit.py doctor` makes of a broker's product, version and certificate.

The broker here is a stand-in that only sends connection.start."""

import shutil
import socket
import ssl
import subprocess
import sys
import threading
from contextlib import contextmanager, suppress

import pytest
from pika import frame, spec

from terminal.broker.greeting import Greeting, read_greeting
from tests.support.certificates import certificates
from tests.support.kit import Kit
from tests.support.paths import ROOT, copy_packages
from tools.commands import doctor


def start_frame(product: str, version: str) -> bytes:
    properties = {"erlang_version": "27", "product": product, "version": version}
    return frame.Method(0, spec.Connection.Start(server_properties=properties)).marshal()


@contextmanager
def answering(answer: bytes, tls: ssl.SSLContext | None = None):
    """Yield the port of a server that sends these bytes to each client, one by one."""

    def serve() -> None:
        with suppress(OSError):  # the listener is closed
            while True:
                with (
                    listener.accept()[0] as plain,
                    suppress(OSError),
                    tls.wrap_socket(plain, server_side=True) if tls else plain as client,
                ):
                    client.recv(8)
                    for byte in answer:
                        client.sendall(bytes([byte]))

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=serve, daemon=True).start()
        yield listener.getsockname()[1]


@pytest.mark.parametrize(
    "product, version, queue_type, status, words",
    [
        ("RabbitMQ", "3.9.13", "quorum", "failed", "QUEUE_TYPE=classic"),
        ("RabbitMQ", "3.9.13", "classic", "warning", "las lecciones y los retos, no"),
        ("RabbitMQ", "3.10.0", "quorum", "ok", "es anterior a los arreglos"),
        ("RabbitMQ", "4.4.1", "quorum", "ok", "el broker es"),
        ("LavinMQ", "2.4.1", "quorum", "ok", "el broker es"),
    ],
)
def test_only_rabbitmq_is_judged_by_its_version(product, version, queue_type, status, words):
    with answering(start_frame(product, version)) as port:
        greeting = read_greeting(f"amqp://127.0.0.1:{port}")
    [(found, text)] = doctor.version_and_certificate(greeting, queue_type)
    assert found == status and words in text and f"{product} {version}" in text


@pytest.mark.parametrize("answer", [b"", b"\x01\0", b"HTTP/1.1 400 Bad Request\r\n\r\n"])
def test_what_is_no_greeting_names_no_version(answer):
    with answering(answer) as port:
        greeting = read_greeting(f"amqp://127.0.0.1:{port}")
    [(status, _)] = doctor.version_and_certificate(greeting, "quorum")
    assert (greeting, status) == (Greeting(), "not_checked")


@pytest.mark.slow
@pytest.mark.parametrize("days, warns", [(29, True), (31, False)])
def test_the_version_and_a_certificate_about_to_expire_are_shown_without_pika(
    days, warns, tmp_path
):
    if not shutil.which("openssl"):
        pytest.skip("no openssl on this machine to make certificates with")
    made = certificates(tmp_path / "certificates", "IP:127.0.0.1", days)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(made / "server.pem", made / "server.key")
    copy = tmp_path / "kit"
    copy_packages(copy, "tools")
    for name in ("kit.py", "requirements.txt"):
        shutil.copy(ROOT / name, copy)
    with answering(start_frame("LavinMQ", "2.4.1"), tls) as port:
        kit = Kit(f"amqps://127.0.0.1:{port}/%2F", tmp_path / "state")
        shown = subprocess.run(
            [sys.executable, "-S", str(copy / "kit.py"), "doctor"],
            env=kit.environment(RABBITMQ_CA_FILE=str(made / "ca.pem")),
            capture_output=True,
            encoding="utf-8",
            timeout=60,
        ).stdout
    assert "sin pika" in shown and "✔ el broker es LavinMQ 2.4.1" in shown
    assert ("! el certificado del broker caduca el" in shown) == warns
