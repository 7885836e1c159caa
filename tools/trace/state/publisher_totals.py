"""Keep what each publisher has sent, and what the broker has answered.

This does not depend on the copies: a consumer may ack every copy of a message before its publisher
gets the confirm.
"""

from collections import Counter, deque
from collections.abc import Collection
from dataclasses import dataclass, field
from itertools import count

from tools.trace.log.entries import (
    AWAITING_CONFIRM,
    COMMITTED,
    CONFIRM_NOT_REQUESTED,
    CONFIRMED,
    KIT_PUBLISHER,
    NACKED,
    RESENT,
    RETURNED,
    UNANSWERED,
    PublishedMessage,
    PublisherSummary,
)
from tools.trace.log.messages import MAX_NAME, EventSummary, clean_identifier, format_body_preview
from tools.trace.state.pending_confirms import ChannelKey, PendingConfirms
from tools.trace.state.process import SCRIPT_NAMES, ClientProcess
from tools.wire.events import Confirmed, Published, Returned

MAX_LATEST_PUBLISHES = 8  # Of each publisher. The page has no room for more.
MAX_PUBLISHERS = 50  # Above each of these two limits, the oldest is forgotten.
MAX_UNDELIVERED = 2000


@dataclass(eq=False, slots=True)
class _PublisherStats:
    totals: Counter[str] = field(default_factory=Counter)  # By answer.
    latest: deque[_PublishRecord] = field(
        default_factory=lambda: deque(maxlen=MAX_LATEST_PUBLISHES)
    )


@dataclass(eq=False, slots=True)
class _PublishRecord:
    """One basic.publish, with the answer that it has had so far."""

    number: int
    publisher: _PublisherStats
    channel: ChannelKey
    subject: EventSummary
    key: str
    text: str
    answer: str

    def set_confirm_status(self, answer: str) -> None:
        self.publisher.totals[self.answer] -= 1
        self.publisher.totals[answer] += 1
        self.answer = answer

    def to_published_message(self) -> PublishedMessage:
        subject = self.subject
        return PublishedMessage(
            self.number, subject.id, subject.short, subject.name, self.key, self.text, self.answer
        )


class PublishHistory:
    """Records each publish, except retries, with the broker's return or confirm."""

    def __init__(self) -> None:
        self._numbers = count(1)
        self._publishers: dict[
            str, _PublisherStats
        ] = {}  # By PublisherSummary.publisher, the idlest first.
        self._unconfirmed = PendingConfirms[_PublishRecord]()
        self._undelivered: dict[str, _PublishRecord] = {}  # By message id. They may be sent again.

    def on_published(self, event: Published, process: ClientProcess, subject: EventSummary) -> None:
        has_own_box = process.is_foreign or process.label in SCRIPT_NAMES  # The kit's consumers.
        publisher_id = process.id if has_own_box else KIT_PUBLISHER
        publisher = self._publishers.pop(publisher_id, None) or _PublisherStats()
        _put_and_evict_oldest(self._publishers, publisher_id, publisher, MAX_PUBLISHERS)
        message = event.message
        record = _PublishRecord(
            number=next(self._numbers),
            publisher=publisher,
            channel=(event.connection, event.channel),
            subject=subject,
            key=clean_identifier(message.routing_key, MAX_NAME) if message.exchange else "",
            text=format_body_preview(message) if process.is_foreign and not subject.name else "",
            answer=_initial_confirm_status(event),
        )
        publisher.totals[record.answer] += 1
        publisher.latest.append(record)
        self._unconfirmed.add(event, record)
        if earlier := self._undelivered.pop(subject.id, None):
            earlier.set_confirm_status(RESENT)

    def on_returned(self, event: Returned, subject: EventSummary) -> None:
        channel = event.connection, event.channel
        latest = (record for each in self._publishers.values() for record in reversed(each.latest))
        for record in (*self._unconfirmed.values_on_channel(*channel), *latest):
            is_open = record.answer in (AWAITING_CONFIRM, CONFIRM_NOT_REQUESTED, COMMITTED)
            if is_open and (record.channel, record.subject.id) == (channel, subject.id):
                record.set_confirm_status(RETURNED)
                return

    def on_confirmed(self, event: Confirmed) -> None:
        for record in self._unconfirmed.pop_confirmed(event):
            self._resolve_pending_confirm(record, CONFIRMED if event.confirmed else NACKED)

    def on_channels_closed(self, connection: int, channel: int | None) -> None:
        """Stop waiting for the confirms of one channel, or with None of the whole connection."""
        for record in self._unconfirmed.pop_for_closed_channels(connection, channel):
            self._resolve_pending_confirm(record, UNANSWERED)

    def _resolve_pending_confirm(self, record: _PublishRecord, answer: str) -> None:
        if record.answer != AWAITING_CONFIRM:
            # The broker also confirms a message that it has returned.
            return
        record.set_confirm_status(answer)
        # A body that is not an event may have no id, so an equal body may be another message.
        if answer != CONFIRMED and not record.subject.problem:
            _put_and_evict_oldest(self._undelivered, record.subject.id, record, MAX_UNDELIVERED)

    def summarize_publishers(self, program_ids: Collection[str]) -> tuple[PublisherSummary, ...]:
        """Return what these programs and the kit's have published, for Snapshot.sent."""
        return tuple(
            PublisherSummary(
                name,
                dict(+publisher.totals),
                tuple(each.to_published_message() for each in publisher.latest),
            )
            for name, publisher in self._publishers.items()
            if name == KIT_PUBLISHER or name in program_ids
        )


def _initial_confirm_status(event: Published) -> str:
    if event.delivery_tag:
        return AWAITING_CONFIRM
    return COMMITTED if event.in_transaction else CONFIRM_NOT_REQUESTED


def _put_and_evict_oldest(by_key: dict, key: object, value: object, limit: int) -> None:
    by_key[key] = value
    if len(by_key) > limit:
        del by_key[next(iter(by_key))]
