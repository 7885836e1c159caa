"""The guards of Subscriber: when an event is acked, and what becomes of one that fails."""

from tests.guards.guard import Guard

GUARDS = [
    Guard(
        promise="The ack after a confirmed copy covers no other failed event.",
        file="common/consuming/batch.py",
        text="keep_unacked=self._copies.originals.values())",
        broken="keep_unacked=[])",
        test=(
            "tests/common/test_acks.py::"
            "test_the_ack_after_a_confirmed_copy_covers_no_event_whose_copy_is_refused"
        ),
    ),
    Guard(
        promise="The ack of a batch covers no failed event of an earlier batch.",
        file="common/consuming/batch.py",
        text="[*self._copies.originals.values(), *failed]",
        broken="failed",
        test=(
            "tests/common/test_acks.py::"
            "test_the_ack_of_a_later_batch_covers_no_event_whose_copy_is_refused"
        ),
    ),
    Guard(
        promise="The ack of a batch covers none of its own failed events.",
        file="common/consuming/batch.py",
        text="[*self._copies.originals.values(), *failed]",
        broken="self._copies.originals.values()",
        test=(
            "tests/common/test_acks.py::test_the_ack_of_a_batch_covers_none_of_its_failed_events"
        ),
    ),
    Guard(
        promise="A tag of a closed channel is not acked on the next channel.",
        file="common/consuming/batch.py",
        text=" if delivery.channel is channel]",
        broken="]",
        test=(
            "tests/common/test_acks.py::"
            "test_the_tag_of_a_closed_channel_is_not_acked_on_the_next_one"
        ),
    ),
    Guard(
        promise="A batch is committed before it is acked.",
        file="common/consuming/batch.py",
        text="            require_result(ledger.commit())\n",
        broken=(
            "            self._ack(done, keep_unacked=failed)\n            require_"
            "result(ledger.commit())\n"
        ),
        test=("tests/common/test_acks.py::test_an_event_whose_commit_fails_is_not_acked"),
    ),
    Guard(
        promise="No batch is finished after a fatal error.",
        file="common/consuming/batch.py",
        text="        if self.fatal_error:\n            raise self.fatal_error\n",
        broken="",
        test=(
            "tests/common/test_acks.py::test_finish_after_a_fatal_error_commits_and_acks_nothing"
        ),
    ),
    Guard(
        promise="A copy is mandatory, so the broker returns it if its queue is gone.",
        file="common/consuming/copies.py",
        text="mandatory=True",
        broken="mandatory=False",
        test=("tests/common/test_acks.py::test_a_copy_whose_queue_was_deleted_is_published_again"),
    ),
    Guard(
        promise="An event whose copy is refused is not acked.",
        file="common/consuming/copies.py",
        text="if answer == ACK:",
        broken="if True:",
        test=(
            "tests/common/test_acks.py::"
            "test_the_ack_of_a_later_batch_covers_no_event_whose_copy_is_refused"
        ),
    ),
    Guard(
        promise="An event that the broker will deliver again gets no copy.",
        file="common/consuming/copies.py",
        text=" or not delivery.channel.is_open",
        broken="",
        test=(
            "tests/common/test_acks.py::"
            "test_an_event_of_a_closed_channel_gets_no_copy_because_it_comes_again"
        ),
    ),
    Guard(
        promise="An event without a verb ends the loop before an ack can cover it.",
        file="common/consuming/subscriber.py",
        text="if not delivery.state.is_settled:\n            self._batch.abort",
        broken="if False:\n            self._batch.abort",
        test=(
            "tests/common/test_acks.py::"
            "test_an_event_without_a_verb_is_not_covered_by_the_ack_of_the_next"
        ),
    ),
    Guard(
        promise="An event whose once() has raised is not acked as done.",
        file="common/consuming/subscriber.py",
        text="if delivery.error is not None and state is State.FAILED:",
        broken="if False:",
        test=(
            "tests/common/test_calls.py::"
            "test_an_ack_of_work_that_failed_keeps_the_event_as_a_dead_letter"
        ),
    ),
    Guard(
        promise="Work that was interrupted is not acked by a `finally` block.",
        file="common/consuming/subscriber.py",
        text="if not state.outcome and _is_interrupted(self._earlier_error):",
        broken="if False:",
        test=(
            "tests/common/test_calls.py::test_sys_exit_acks_the_event_only_if_its_work_has_ended"
        ),
    ),
    Guard(
        promise="A second verb makes no second copy.",
        file="common/consuming/subscriber.py",
        text="        if delivery.state.is_settled:\n            return\n",
        broken="",
        test=("tests/common/test_calls.py::test_the_first_verb_holds"),
    ),
    Guard(
        promise="A retry after once() undoes the work, so that it is not skipped.",
        file="common/consuming/subscriber.py",
        text="self._roll_back_event(delivery)",
        broken="pass",
        test=(
            "tests/common/test_run.py::"
            "test_a_retry_after_once_does_the_whole_event_again_and_no_other"
        ),
    ),
    Guard(
        promise="A failure after an ack without once() leaves the event at the broker.",
        file="common/consuming/subscriber.py",
        text="(State.WORKING, State.TRUSTED)",
        broken="(State.WORKING,)",
        test=(
            "tests/common/test_acks.py::"
            "test_a_failure_after_an_ack_without_once_leaves_the_event_in_its_queue"
        ),
    ),
    Guard(
        promise="Without a ledger, each event is acked before the next one begins.",
        file="common/consuming/subscriber.py",
        text=" or self.ledger is None or ",
        broken=" or ",
        test=(
            "tests/common/test_acks.py::"
            "test_without_a_ledger_a_crash_repeats_no_event_that_was_done"
        ),
    ),
    Guard(
        promise="A failure on a stream is not retried, which would reach all readers.",
        file="common/consuming/subscriber.py",
        text="            delay_s = None\n",
        broken="",
        test=(
            "tests/common/test_settings.py::"
            "test_a_failure_on_a_stream_is_a_dead_letter_and_reaches_no_other_reader"
        ),
    ),
    Guard(
        promise="The end of the `with` block finishes the batch after a break.",
        file="common/consuming/subscriber.py",
        text="elif self._batch.deliveries or self._copies.originals:",
        broken="elif False:",
        test=(
            "tests/common/test_alone.py::"
            "test_a_loop_that_is_left_with_a_break_keeps_what_it_has_done"
        ),
    ),
    Guard(
        promise="A consumer of the kit does not ack another's dead letter away.",
        file="common/consuming/subscriber.py",
        text="if found := self._receiver.foreign_dead_letter:",
        broken="if False:",
        test=(
            "tests/scripts/test_moved_dead_letters.py::"
            "test_anothers_dead_letter_returns_with_its_history_and_its_own_consumer_gets_it"
        ),
    ),
]
