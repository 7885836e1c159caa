"""The guards in the arguments of the queues, and in the copy of a failed event."""

from tests.guards.guard import Guard

GUARDS = [
    Guard(
        promise="A queue keeps what it dead-letters until the target has it.",
        file="common/exchange.py",
        text='"x-dead-letter-strategy": "at-least-once", ',
        broken="",
        test=("tests/common/test_exchange.py::test_each_queue_has_the_documented_arguments"),
    ),
    Guard(
        promise="An expired retry is routed back to its consumer's queue.",
        file="common/exchange.py",
        text=', "x-dead-letter-routing-key": queue',
        broken="",
        test=("tests/common/test_exchange.py::test_each_queue_has_the_documented_arguments"),
    ),
    Guard(
        promise="Listing the dead letters does not use up their delivery limit.",
        file="common/exchange.py",
        text='{"x-delivery-limit": DEAD_LETTER_DELIVERY_LIMIT}',
        broken="{}",
        test=("tests/common/test_exchange.py::test_each_queue_has_the_documented_arguments"),
    ),
    Guard(
        promise="The queues survive a restart of the broker.",
        file="common/exchange.py",
        text="queue=queue.name, durable=True",
        broken="queue=queue.name, durable=False",
        test=("tests/common/test_losses.py::test_classic_queues_are_declared_durable"),
    ),
    Guard(
        promise="A copy is persistent.",
        file="common/history.py",
        text="delivery_mode=2",
        broken="delivery_mode=1",
        test=(
            "tests/common/test_retry.py::"
            "test_a_copy_is_persistent_and_keeps_what_says_what_it_is_but_not_what_acts"
        ),
    ),
    Guard(
        promise="A copy does not expire.",
        file="common/history.py",
        text="expiration=None",
        broken="expiration=original.expiration",
        test=(
            "tests/common/test_retry.py::"
            "test_a_copy_is_persistent_and_keeps_what_says_what_it_is_but_not_what_acts"
        ),
    ),
    Guard(
        promise="A copy has no header that would route it to further queues.",
        file="common/history.py",
        text="B?CC|",
        broken="",
        test=(
            "tests/common/test_retry.py::"
            "test_a_header_on_which_the_broker_would_act_again_stays_behind"
        ),
    ),
    Guard(
        promise="A replay has no x-death, for which the broker could drop it.",
        file="common/history.py",
        text='"x-death|',
        broken='"',
        test=("tests/common/test_losses.py::test_a_replay_leaves_x_death_behind"),
    ),
]
