"""E-mails that an earlier version kept as files of a Maildir, STATE_DIR/outbox, are taken into the
table `outbox` of email.db. The files stay where they are."""

import os
from collections.abc import Iterator
from email import message_from_bytes  # unlike email.parser, it loads the parser only when called
from email.utils import mktime_tz, parseaddr, parsedate_tz
from pathlib import Path
from typing import NamedTuple

from terminal import console
from ecomarket.ledger import Ledger

MARK = ".ecomarket"  # <event id>.ecomarket; a mail program adds its own marks behind it


class Email(NamedTuple):
    sent_at: float
    event_id: str
    recipient: str
    message: bytes


def add_from_files(ledger: Ledger, state_dir: Path) -> None:
    """Add those that the table does not have yet. Its last row stays the newest e-mail, which is
    the one that --report shows. Raises StateError, Stopped."""
    if not ledger.execute("SELECT 1 FROM sqlite_master WHERE name = 'outbox'").fetchone():
        return  # a consumer of that version, which still writes files
    found = sorted(_unknown(state_dir / "outbox", ledger))
    if not found:
        return
    ledger.begin()
    last = ledger.execute("SELECT event_id, message FROM outbox ORDER BY rowid DESC LIMIT 1")
    newest = [_parsed(*row) for row in last]
    for email in found:  # or another process has just added it
        ledger.execute("INSERT OR IGNORE INTO outbox VALUES (?, ?, ?)", *email[1:])
    if newest and newest[0] > found[-1]:
        ledger.execute(
            "UPDATE outbox SET rowid = (SELECT max(rowid) + 1 FROM outbox) WHERE event_id = ?",
            newest[0].event_id,
        )
    ledger.commit()


def _unknown(maildir: Path, ledger: Ledger) -> Iterator[Email]:
    """The e-mails without a row. What cannot be read gets one sentence, and is tried again at the
    next start."""
    unread = []
    for folder in (maildir / "new", maildir / "cur"):  # cur: a mail program has shown it
        try:
            names = os.listdir(folder)
        except (FileNotFoundError, NotADirectoryError):
            continue
        except OSError as error:
            unread.append(f"{folder} ({console.reason(error)})")
            continue
        for name in names:
            event_id, mark, _ = name.partition(MARK)
            if (
                not mark
                or ledger.execute("SELECT 1 FROM outbox WHERE event_id = ?", event_id).fetchall()
            ):
                continue
            try:
                yield _parsed(event_id, (folder / name).read_bytes())
            except OSError as error:
                unread.append(f"{folder / name} ({console.reason(error)})")
    if unread:
        console.print_error(
            "Hay correos de una versión anterior que no se pueden leer, y no se"
            f" cuentan: {unread[0]}{' y otros' * (len(unread) > 1)}. Da permiso de"
            " lectura y arranca de nuevo."
        )


def _parsed(event_id: str, message: bytes) -> Email:
    headers = message_from_bytes(message)
    date = parsedate_tz(str(headers["Date"]))
    recipient = parseaddr(str(headers["To"]))[1]
    return Email(mktime_tz(date) if date else 0, event_id, recipient, message)
