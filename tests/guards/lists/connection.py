"""The guards of the connection, and of the patches to pika."""

from tests.guards.guard import Guard

GUARDS = [
    Guard(
        promise="connect() reports a last publish that the broker has refused.",
        file="common/connection.py",
        text="        connection.check_published()\n",
        broken="",
        test=(
            "tests/common/test_confirmed_channel.py::"
            "test_a_refusal_of_the_last_message_without_confirms_is_raised"
        ),
    ),
    Guard(
        promise="connect() reports a connection that broke before it was closed.",
        file="common/connection.py",
        text="        _check_clean_close(connection, close_reasons)\n",
        broken="",
        test=(
            "tests/common/test_losses.py::"
            "test_connect_raises_if_the_connection_breaks_after_the_last_publish"
        ),
    ),
    Guard(
        promise="pika does not delete a message whose headers nest too deeply.",
        file="common/plumbing/parameters.py",
        text="    leave_out_deep_headers(pika.BasicProperties)",
        broken="    pass",
        test=(
            "tests/scripts/test_hostile_messages.py::"
            "test_looking_at_a_dead_letter_with_deep_headers_leaves_it_there"
        ),
    ),
]
