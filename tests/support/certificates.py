"""Certificates for the tests of TLS."""

import subprocess
from pathlib import Path


def certificates(folder: Path, names: str, days: int = 365) -> Path:
    """Make an authority (ca.pem) and a server certificate for the names. Return the folder.

    The server's certificate expires after so many days."""

    def openssl(*words: str) -> None:
        subprocess.run(["openssl", *words], cwd=folder, check=True, capture_output=True)

    folder.mkdir()
    openssl(
        "req",
        "-x509",
        "-newkey",
        "rsa:2048",
        "-nodes",
        "-keyout",
        "ca.key",
        "-out",
        "ca.pem",
        "-days",
        "365",
        "-subj",
        "/CN=autoridad de la clase",
        "-addext",
        "keyUsage=critical,keyCertSign",
    )  # Python 3.13 requires this key usage
    openssl(
        "req",
        "-newkey",
        "rsa:2048",
        "-nodes",
        "-keyout",
        "server.key",
        "-out",
        "server.csr",
        "-subj",
        "/CN=broker",
    )
    (folder / "names").write_text(
        f"subjectAltName={names}\nauthorityKeyIdentifier=keyid\n", encoding="utf-8"
    )
    openssl(
        "x509",
        "-req",
        "-in",
        "server.csr",
        "-CA",
        "ca.pem",
        "-CAkey",
        "ca.key",
        "-CAcreateserial",
        "-out",
        "server.pem",
        "-days",
        str(days),
        "-extfile",
        "names",
    )
    return folder
