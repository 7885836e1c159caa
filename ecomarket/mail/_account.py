"""Log in to a mail server (RFC 4954), and keep the password out of its replies."""

import base64
import re
import smtplib
from collections.abc import Callable
from functools import partial
from typing import Any
from urllib.parse import SplitResult, unquote

CLOSING_REPLY_CODE = 421  # With this reply, a server says that it is hanging up.
MASK = "***"
LONG_WORD = re.compile(r"[A-Za-z0-9+/]{8,}")


class SmtpCredentials:
    """The user and the password of an SMTP_URL."""

    def __init__(self, url: SplitResult) -> None:
        self.user = unquote(url.username or "")
        self.password = unquote(url.password or "")
        self._secrets = {self.password.replace(" ", "")}  # and each form in which it was sent

    def log_in(self, server: smtplib.SMTP) -> bool:
        """Log in, trying each authentication method that the server offers.

        Return False if none of them takes a password. Raises the server's last refusal,
        which SMTP.login() would lose if the server then hangs up.
        """
        server.user, server.password = self.user, self.password
        methods: dict[str, Callable[..., str | None]] = {
            "CRAM-MD5": server.auth_cram_md5,
            "PLAIN": server.auth_plain,
            "LOGIN": server.auth_login,
        }
        offered = server.esmtp_features["auth"].upper().split()
        refusal = None
        for name in [name for name in methods if name in offered]:
            try:
                server.auth(name, partial(self._answer_auth_challenge, methods[name]))
                return True
            except smtplib.SMTPException as error:
                if (
                    refusal
                    and getattr(error, "smtp_code", CLOSING_REPLY_CODE) == CLOSING_REPLY_CODE
                ):
                    break
                refusal = error
        if refusal:
            raise refusal
        return False

    def _answer_auth_challenge(
        self, method: Callable[..., Any], challenge: bytes | None = None
    ) -> Any:
        """Return the response to the server's challenge, and record it for mask_password()."""
        response = method(challenge)
        if response and response != self.user:
            self._secrets.add(base64.b64encode(response.encode()).decode().rstrip("="))
            # After the user comes the password or, in CRAM-MD5, its digest.
            self._secrets.add(response.removeprefix(f"{self.user} ").rpartition("\0")[2])
        return response

    def mask_password(self, reply: str) -> str:
        """Hide the password in a reply, also if the server has folded it or cut it short."""
        secrets = sorted(filter(None, self._secrets), key=len, reverse=True)
        for secret in secrets:
            reply = re.sub(" ?".join(map(re.escape, secret)), MASK, reply, flags=re.IGNORECASE)
        for word in LONG_WORD.findall(reply):
            if any(word in secret for secret in secrets):
                reply = reply.replace(word, MASK)
        return reply
