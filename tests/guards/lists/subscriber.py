"""The guards of Subscriber: when an event is acked, and what becomes of one that fails."""

from tests.guards.guard import Guard

ACKS = "tests/common/test_acks.py::"

GUARDS = [
    Guard(
        promise="The ack after a confirmed copy covers no other failed event.",
        file="common/_batch.py",
        text="self._ack(confirmed, keep_unacked=self._copies.originals.values())",
        broken="self._ack(confirmed, keep_unacked=[])",
        test=ACKS + "test_the_ack_after_a_confirmed_copy_covers_no_event_whose_copy_is_refused",
    ),
    Guard(
        promise="A tag of a closed channel is not acked on the next channel.",
        file="common/_batch.py",
        text=" if delivery.channel is channel]",
        broken="]",
        test=ACKS + "test_the_tag_of_a_closed_channel_is_not_acked_on_the_next_one",
    ),
    Guard(
        promise="A copy is mandatory, so the broker returns it if its queue is gone.",
        file="common/_copies.py",
        text="mandatory=True",
        broken="mandatory=False",
        test=ACKS + "test_a_copy_whose_queue_was_deleted_is_published_again",
    ),
]
