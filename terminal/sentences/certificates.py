"""Say why a server's certificate was rejected: that of a broker, or of a mail server.

Source: https://docs.openssl.org/master/man3/X509_STORE_CTX_get_error/
"""

from typing import Any


def describe_certificate_error(error: Any, url_setting: str, how_to_trust: str) -> str:
    """Return the cause of an SSLCertVerificationError and what to do, without a full stop."""
    if error.verify_code in (62, 64):
        return f"es de otro servidor; escribe en {url_setting} el nombre para el que se hizo"
    if error.verify_code in (9, 10):
        return "aún no vale o ha caducado; mira la fecha de este equipo, o renuévalo en el servidor"
    if error.verify_code in (2, 7, 18, 19, 20, 21, 27):
        return f"nadie de confianza lo firmó; {how_to_trust}"
    # From 78 on, they are the strict checks, which Python enables by default.
    fault = "no cumple RFC 5280" if error.verify_code >= 78 else "no sirve"
    return f"él o el de quien lo firmó {fault} ({error.verify_message}); hay que hacerlo de nuevo"
