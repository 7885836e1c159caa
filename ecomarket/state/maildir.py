"""Import the e-mails that an earlier version kept as files into the table `outbox` of email.db.

The files are in a Maildir, STATE_DIR/outbox, and they stay there.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from terminal import console
from ecomarket.state.ledger import Ledger

OWNER = "email"  # No other consumer has written such files, even if it has a table `outbox` too.
MARK = ".ecomarket"  # A file is named <event id>.ecomarket. A mail program appends its flags.


class Email(NamedTuple):
    sent_at: float
    event_id: str
    recipient: str
    message: bytes


def add_from_files(ledger: Ledger, state_dir: Path) -> None:
    """If the ledger is their owner's, add the e-mails that it lacks. Raises StateError or Stopped.

    The newest e-mail stays in the last row, because --report shows that row."""
    if ledger.consumer != OWNER:
        return
    if not ledger.execute("SELECT 1 FROM sqlite_master WHERE name = 'outbox'").fetchone():
        return  # A student's edit has given the table another name.
    emails = sorted(_read_emails_to_import(state_dir / "outbox", ledger))
    if not emails:
        return
    ledger.begin()
    last = ledger.execute("SELECT event_id, message FROM outbox ORDER BY rowid DESC LIMIT 1")
    newest = [_parse_email(*row) for row in last]
    for email in emails:
        # Another process may have just added it.
        ledger.execute("INSERT OR IGNORE INTO outbox VALUES (?, ?, ?)", *email[1:])
    if newest and newest[0] > emails[-1]:
        ledger.execute(
            "UPDATE outbox SET rowid = (SELECT max(rowid) + 1 FROM outbox) WHERE event_id = ?",
            newest[0].event_id,
        )
    ledger.commit()


def _read_emails_to_import(maildir: Path, ledger: Ledger) -> Iterator[Email]:
    """Yield the e-mails that have no row.

    Files that cannot be read are reported in one sentence, and tried again at the next start."""
    unreadable = []
    for folder in (maildir / "new", maildir / "cur"):  # A mail program moves what it shows to cur.
        try:
            names = os.listdir(folder)
        except FileNotFoundError, NotADirectoryError:
            continue
        except OSError as error:
            unreadable.append(f"{folder} ({console.reason(error)})")
            continue
        for name in names:
            event_id, mark, _ = name.partition(MARK)
            if (
                not mark
                or ledger.execute("SELECT 1 FROM outbox WHERE event_id = ?", event_id).fetchall()
            ):
                continue
            try:
                yield _parse_email(event_id, (folder / name).read_bytes())
            except OSError as error:
                unreadable.append(f"{folder / name} ({console.reason(error)})")
    if unreadable:
        console.print_error(
            "Hay correos de una versión anterior que no se pueden leer, y no se"
            f" cuentan: {unreadable[0]}{' y otros' * (len(unreadable) > 1)}. Da permiso de"
            " lectura y arranca de nuevo."
        )


def _parse_email(event_id: str, message: bytes) -> Email:
    # Few folders have such files, and these imports would slow down every start.
    from email import message_from_bytes  # noqa: PLC0415
    from email.utils import mktime_tz, parseaddr, parsedate_tz  # noqa: PLC0415

    headers = message_from_bytes(message)
    date = parsedate_tz(str(headers["Date"]))
    recipient = parseaddr(str(headers["To"]))[1]
    return Email(mktime_tz(date) if date else 0, event_id, recipient, message)
