"""The guards of ConfirmedChannel, DeadLetters and OutboxSender."""

from tests.guards.guard import Guard

LOOP = "tests/common/test_publishing.py::"
ANSWERS = "tests/common/test_answers.py::"
CHANNEL = "tests/common/test_confirmed_channel.py::"
CALLS = "tests/common/test_calls.py::"
SCRIPT = "tests/scripts/test_dead_letters.py::"
SENDER = "tests/common/test_outbox_sender.py::"
RESUME = "tests/scripts/test_resuming.py::"
ROWS = "tests/common/test_outbox_rows.py::"

GUARDS = [
    Guard(
        promise="A nack is not taken for an ack.",
        file="common/publishing/confirms.py",
        text="is_nack = isinstance(confirm, Basic.Nack)",
        broken="is_nack = False",
        test=LOOP + "test_an_answer_that_overtakes_others_is_of_its_own_message",
    ),
    Guard(
        promise="The ack of a returned message does not count.",
        file="common/publishing/confirms.py",
        text="message.mark_returned()",
        broken="pass",
        test=LOOP + "test_a_return_affects_only_its_own_message",
    ),
    Guard(
        promise="A lost connection's unconfirmed messages are sent again.",
        file="common/publishing/confirms.py",
        text=(
            "self.reconnect()\n"
            "            for message in self._unsent:\n"
            "                message.refused_at"
        ),
        broken=(
            "self.time_out(list(self._sent))\n"
            "            for message in self._unsent:\n"
            "                message.refused_at"
        ),
        test=LOOP + "test_unconfirmed_messages_of_a_lost_connection_are_sent_again_in_order",
    ),
    Guard(
        promise="A late answer of an old channel finds no message of the new one.",
        file="common/publishing/confirms.py",
        text="sent.pop_confirmed(",
        broken="self._sent.pop_confirmed(",
        test=LOOP + "test_a_late_answer_of_an_old_connection_means_no_message_of_the_new_one",
    ),
    Guard(
        promise="A message that has timed out is not sent again.",
        file="common/publishing/confirms.py",
        text="self._unsent = unanswered",
        broken="self._unsent = [*self._sent, *self._unsent]",
        test=LOOP + "test_a_message_that_was_given_up_is_not_sent_by_a_later_connection",
    ),
    Guard(
        promise="A message that its caller has abandoned is not sent later.",
        file="common/publishing/confirms.py",
        text="self._unsent if not message.abandoned]",
        broken="self._unsent]",
        test=LOOP + "test_a_message_whose_publish_has_timed_out_is_not_sent_with_the_next_one",
    ),
    Guard(
        promise="The queues are declared before a channel publishes.",
        file="common/publishing/confirms.py",
        text="require_result(self._declare(channel))",
        broken="pass",
        test=LOOP + "test_the_queues_are_declared_on_each_new_channel_before_anything_is_sent",
    ),
    Guard(
        promise="The queues are declared again after a return.",
        file="common/publishing/confirms.py",
        text="breakable(partial(self._declare, self.broker.channel), give_up)",
        broken="pass",
        test=LOOP + "test_a_returned_message_is_sent_again_to_a_queue_that_is_declared_again",
    ),
    Guard(
        promise="A refusal that arrives during a declaration is not taken for a lost connection.",
        file="common/publishing/confirms.py",
        text="if self._sent:  # The broker may have closed",
        broken="if False:  # The broker may have closed",
        test=CHANNEL + "test_a_refusal_that_arrives_during_a_declaration_multiplies_no_message",
    ),
    Guard(
        promise="A single confirm covers no earlier message.",
        file="common/publishing/in_flight.py",
        text="if multiple:",
        broken="if True:",
        test=LOOP + "test_an_answer_that_overtakes_others_is_of_its_own_message",
    ),
    Guard(
        promise="A multiple confirm covers no later message.",
        file="common/publishing/in_flight.py",
        text="tag <= last_tag",
        broken="True",
        test=LOOP + "test_a_multiple_ack_confirms_no_message_after_its_tag",
    ),
    Guard(
        promise="A return is not matched by an id that two messages share.",
        file="common/publishing/in_flight.py",
        text="self._switch_to_content_matching()",
        broken="pass",
        test=LOOP + "test_a_return_is_of_the_copy_to_its_own_queue",
    ),
    Guard(
        promise="A message that was in flight before two shared an id still gets its return.",
        file="common/publishing/in_flight.py",
        text="for tag in list(self._key_by_tag):",
        broken="for tag in ():",
        test=LOOP + "test_a_return_finds_a_message_that_was_sent_before_two_others_shared_an_id",
    ),
    Guard(
        promise="Messages that differ only in their headers do not travel together.",
        file="common/publishing/in_flight.py",
        text="look_alike.encoded.encode() != message.encoded.encode()",
        broken="False",
        test=ANSWERS + "test_two_messages_that_differ_in_one_thing_get_their_own_answers",
    ),
    Guard(
        promise="publish() sends a mandatory message.",
        file="common/publishing/message.py",
        text="mandatory=True",
        broken="mandatory=False",
        test=CHANNEL + "test_an_id_or_a_key_in_bytes_hides_no_return",
    ),
    Guard(
        promise="An event is persistent.",
        file="common/publishing/message.py",
        text="delivery_mode=2",
        broken="delivery_mode=1",
        test=SENDER + "test_the_rows_arrive_in_order_and_persistent_and_are_deleted",
    ),
    Guard(
        promise="publish() raises for a message without an ack.",
        file="common/publishing/channel.py",
        text="raise message.error or self._not_confirmed([message])",
        broken="pass",
        test=CHANNEL + "test_without_a_broker_each_thread_gets_its_timeout",
    ),
    Guard(
        promise="close() raises for a message without an ack.",
        file="common/publishing/channel.py",
        text="raise self._not_confirmed(unconfirmed)",
        broken="pass",
        test=CHANNEL + "test_close_raises_once_for_what_has_no_confirm",
    ),
    Guard(
        promise="close() waits for the last confirms.",
        file="common/publishing/channel.py",
        text="self._loop.confirm(pending, self.gives_up)",
        broken="pass",
        test=CHANNEL + "test_close_connects_and_sends_a_batch_that_nothing_else_has_sent",
    ),
    Guard(
        promise="A message is in the outbox before it is sent.",
        file="common/publishing/channel.py",
        text="if rows or self._acked:",
        broken="if self._acked:",
        test=LOOP + "test_a_message_is_in_the_outbox_from_before_it_is_sent_until_its_ack",
    ),
    Guard(
        promise="Only an ack removes a message from the outbox.",
        file="common/publishing/channel.py",
        text="if answer == ACK:  # It leaves",
        broken="if answer:  # It leaves",
        test=LOOP + "test_a_message_is_in_the_outbox_from_before_it_is_sent_until_its_ack",
    ),
    Guard(
        promise="close() leaves a message without an ack in the outbox.",
        file="common/publishing/channel.py",
        text="self.unanswered if message.answer == ACK]",
        broken="self.unanswered]",
        test=LOOP + "test_a_second_ctrl_c_leaves_the_last_batch_and_the_last_answers_in_the_outbox",
    ),
    Guard(
        promise="A dead letter is acked only if its copy is.",
        file="common/dead_letters.py",
        text="if answer == ACK:",
        broken="if answer:",
        test=SCRIPT + "test_a_dead_letter_is_removed_only_after_its_copy_is_confirmed",
    ),
    Guard(
        promise="The copy of a dead letter is mandatory.",
        file="common/dead_letters.py",
        text="mandatory=True",
        broken="mandatory=False",
        test=SCRIPT + "test_a_dead_letter_without_its_queue_stays_and_the_others_are_replayed",
    ),
    Guard(
        promise="A dead letter has one copy under way at most.",
        file="common/dead_letters.py",
        text="is not _DeadLetterState.HELD:",
        broken="is _DeadLetterState.REMOVED:",
        test=SCRIPT
        + "test_a_copy_is_published_once_and_the_end_of_the_block_acks_only_the_confirmed",
    ),
    Guard(
        promise="close() acks the dead letters whose copies are under way.",
        file="common/dead_letters.py",
        text="list(self.ack_confirmed())",
        broken="pass",
        test=SCRIPT
        + "test_a_copy_is_published_once_and_the_end_of_the_block_acks_only_the_confirmed",
    ),
    Guard(
        promise="The ack of a dead letter covers no other.",
        file="common/dead_letters.py",
        text="self.channel.basic_ack(tag)",
        broken="self.channel.basic_ack(tag, multiple=True)",
        test=SCRIPT + "test_a_dead_letter_without_its_queue_stays_and_the_others_are_replayed",
    ),
    Guard(
        promise="Dead letters without an ack return to their queue.",
        file="common/dead_letters.py",
        text="multiple=True, requeue=True",
        broken="multiple=True, requeue=False",
        test=SCRIPT + "test_an_export_contains_every_dead_letter_and_removes_none",
    ),
    Guard(
        promise="The tag of a dead letter is not acked on another channel.",
        file="common/dead_letters.py",
        text="dead_letter.channel not in (None, self._reader.channel)",
        broken="False",
        test=CALLS + "test_a_dead_letter_of_an_earlier_look_removes_no_other",
    ),
    Guard(
        promise="A dead letter is not replayed to the lock queue.",
        file="common/dead_letters.py",
        text=', f"{dead_letter_queue}.turn")',
        broken=")",
        test=SCRIPT + "test_a_dead_letter_is_not_replayed_to_the_lock_queue",
    ),
    Guard(
        promise="A copy that fails again is not replayed in the same run.",
        file="common/dead_letters.py",
        text="if not self._fingerprints:",
        broken="if True:",
        test=SCRIPT + "test_a_message_that_fails_again_under_a_slow_clock_is_replayed_once",
    ),
    Guard(
        promise="A row is deleted only after its ack.",
        file="common/outbox/sender.py",
        text="if message.answer == ACK:",
        broken="if True:",
        test=SENDER + "test_a_row_stays_until_its_confirm_also_at_a_stop",
    ),
    Guard(
        promise="A row whose delete() has failed is not sent again.",
        file="common/outbox/sender.py",
        text="self._delete_confirmed()\n        # read()",
        broken="self._confirmed = []\n        # read()",
        test=SENDER + "test_a_database_that_fails_loses_nothing_and_has_nothing_sent_twice",
    ),
    Guard(
        promise="Two rows with one id are not sent, as delete() would remove both.",
        file="common/outbox/rows.py",
        text="del rows[row_id]",
        broken="pass",
        test=SENDER + "test_two_rows_with_one_id_both_stay_and_hold_up_no_other",
    ),
    Guard(
        promise="An event whose row has a reused id gets a message id of its own.",
        file="common/outbox/ids.py",
        text="if not self._ids_are_reused:",
        broken="if True:",
        test=ROWS + "test_events_whose_rows_had_the_same_id_get_a_message_id_each_and_a_warning",
    ),
    Guard(
        promise="Level 3 sends no event that it has noted in a deleted file.",
        file="ecomarket/outbox.py",
        text="self._require_file()",
        broken="pass",
        test=(
            "tests/scripts/test_deleted_state.py::"
            "test_an_outbox_whose_file_is_gone_refuses_new_events_but_not_the_last_confirms"
        ),
    ),
    Guard(
        promise="A message is resumed with the exchange, key and properties that it had.",
        file="ecomarket/outbox.py",
        text="self._insert_envelopes(messages)",
        broken="pass",
        test=RESUME + "test_a_message_is_resumed_with_its_key_and_all_its_properties",
    ),
    Guard(
        promise="Messages without an id do not share a row.",
        file="common/publishing/message.py",
        text="self.id if id else str(uuid.uuid4())",
        broken="self.id",
        test=RESUME + "test_equal_messages_without_an_id_are_each_kept_and_sent",
    ),
    Guard(
        promise="Two different messages with one id do not share a row.",
        file="ecomarket/outbox.py",
        text="message.outbox_id = str(uuid.uuid5(uuid.NAMESPACE_OID, name))",
        broken="return",
        test=RESUME
        + "test_the_confirm_for_one_key_leaves_the_same_event_for_another_key_in_the_outbox",
    ),
    Guard(
        promise="A message with another header does not replace a row.",
        file="ecomarket/outbox.py",
        text="key, decoded.encode(), mandatory",
        broken="key, mandatory",
        test="tests/ecomarket/test_outbox_model.py::"
        "test_each_distinct_message_arrives_and_no_confirmed_one_stays_stored",
    ),
    Guard(
        promise="A row whose id is made from its content is compared before it is replaced.",
        file="ecomarket/outbox.py",
        text="is_taken = row is not None\n",
        broken="is_taken = False\n",
        test=RESUME + "test_a_message_does_not_replace_another_that_has_taken_over_its_row",
    ),
    Guard(
        promise="The second confirm of a row does not remove a later message with its id.",
        file="ecomarket/outbox.py",
        text="self._replaced_ids.add(message.outbox_id)",
        broken="pass",
        test=RESUME + "test_the_second_confirm_of_a_shared_row_does_not_remove_a_later_message",
    ),
    Guard(
        promise="A row that the broker refuses does not end --resume.",
        file="common/publishing/channel.py",
        text="message.owns_error = True",
        broken="pass",
        test=RESUME + "test_rows_that_cannot_go_are_named_and_hold_up_no_other",
    ),
]
