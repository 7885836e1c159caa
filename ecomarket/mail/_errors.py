"""Why an e-mail was not sent. The class says whether to retry the event, or to give it up."""

from common.errors import PermanentError


class MailNotSent(Exception):
    """The e-mail was not sent this time. A retry may help."""


class ClientRefused(MailNotSent):
    """The server replied 5yz before it knew of any message.

    This is not a PermanentError, so a program that calls send() itself retries the event."""


class MailRefused(PermanentError):
    """The server replied 5yz, and the cause may be the account, this machine or a passing limit.

    mailer.py finds out whether other messages are refused too."""


class WrongPort(MailNotSent):
    """Something listens at the port of the URL, but not a mail server with the URL's scheme.

    As with ClientRefused, a program that calls send() itself retries the event."""
