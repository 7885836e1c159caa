"""The files that have moved. A stored lesson may quote an earlier path."""

import re

MOVED = {
    "common/_batch.py": "common/consuming/batch.py",
    "common/_confirms.py": "common/publishing/confirms.py",
    "common/_copies.py": "common/consuming/copies.py",
    "common/_in_flight.py": "common/publishing/in_flight.py",
    "common/_locations.py": "common/plumbing/locations.py",
    "common/_message.py": "common/publishing/message.py",
    "common/_outbox.py": "common/outbox/sender.py",
    "common/_outbox_holds.py": "common/outbox/holds.py",
    "common/_outbox_ids.py": "common/outbox/ids.py",
    "common/_outbox_rows.py": "common/outbox/rows.py",
    "common/_pika_patches.py": "common/plumbing/pika_patches.py",
    "common/_process.py": "common/plumbing/process.py",
    "common/_receiver.py": "common/consuming/receiver.py",
    "common/_sqlite_errors.py": "common/ledger/sqlite_errors.py",
    "common/_traffic.py": "common/plumbing/traffic.py",
    "common/_urls.py": "common/plumbing/urls.py",
    "common/_waiting.py": "common/plumbing/waiting.py",
    "common/delivery.py": "common/consuming/delivery.py",
    "common/publishing.py": "common/publishing/channel.py",
    "common/sqlite_ledger.py": "common/ledger/sqlite.py",
    "common/subscribing.py": "common/consuming/subscriber.py",
    "ecomarket/_copied_scripts.py": "ecomarket/consuming/copied_scripts.py",
    "ecomarket/_follow_ups.py": "ecomarket/consuming/follow_ups.py",
    "ecomarket/_mail_account.py": "ecomarket/mail/_account.py",
    "ecomarket/_mail_format.py": "ecomarket/mail/_format.py",
    "ecomarket/_mail_origin.py": "ecomarket/consumer.py",
    "ecomarket/_pace.py": "ecomarket/consuming/pace.py",
    "ecomarket/_row_counts.py": "ecomarket/state/row_counts.py",
    "ecomarket/_scripts.py": "ecomarket/scripts.py",
    "ecomarket/_sqlite_uri.py": "ecomarket/state/sqlite_uri.py",
    "ecomarket/_tables.py": "ecomarket/state/tables.py",
    "ecomarket/_topics.py": "ecomarket/topics.py",
    "ecomarket/_wal.py": "ecomarket/state/wal.py",
    "ecomarket/consuming/scripts.py": "ecomarket/scripts.py",
    "ecomarket/consuming/topics.py": "ecomarket/topics.py",
    "ecomarket/crash_loop.py": "common/consuming/crash_loop.py",
    "ecomarket/ledger.py": "ecomarket/state/ledger.py",
    "ecomarket/mail.py": "ecomarket/mail/__init__.py",
    "ecomarket/maildir.py": "ecomarket/state/maildir.py",
    "ecomarket/smtplib_host.py": "ecomarket/mail/_client.py",
    "ecomarket/state/people_migration.py": "ecomarket/state/old_formats.py",
    "ecomarket/web/_bad_json.py": "ecomarket/web/_json_body.py",
}
# These files still exist, but some of their lines are now in others. The order is the earlier one.
SPLIT = {
    "ecomarket/events.py": (
        "ecomarket/events.py",
        "ecomarket/formats/writing.py",
        "ecomarket/formats/user_input.py",
        "ecomarket/formats/ids.py",
    ),
    "ecomarket/state/ledger.py": (
        "ecomarket/state/ledger.py",
        "ecomarket/state/old_formats.py",
        "ecomarket/state/ledger_rows.py",
    ),
    "ecomarket/state/people.py": (
        "ecomarket/state/people.py",
        "ecomarket/state/ledger_rows.py",
        "ecomarket/state/old_formats.py",
    ),
    "ecomarket/mail/__init__.py": (
        "ecomarket/mail/_errors.py",
        "ecomarket/mail/__init__.py",
        "ecomarket/mail/_client.py",
        "ecomarket/mail/_session.py",
        "ecomarket/mail/_failures.py",
    ),
    "simulate_fail_publisher.py": ("simulate_fail_publisher.py", "ecomarket/simulation.py"),
}
# These names have lost their underscore in that split.
DROPPED_UNDERSCORE = re.compile(
    r"\b_(?=Smtp|watch\b|reply_as_single|build_(send|error|connection)"
    r"|(APP_ID|as_id|description|field_like|format_and_data|source_of|to_json|trimmed)\b)"
)
