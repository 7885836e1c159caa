"""A workaround for smtplib: SMTP.connect(), unlike the constructor, does not keep the host name.

TLS compares that name with the certificate. The bug was fixed after Python 3.13
(github.com/python/cpython/issues/80275).
"""

import smtplib


def keep_host(server: smtplib.SMTP, host: str) -> None:
    server._host = host  # type: ignore[attr-defined]
