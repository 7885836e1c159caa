"""The guards of SQLiteLedger: an effect and the row "it is done" are written together."""

from tests.guards.guard import Guard

GUARDS = [
    Guard(
        promise="The ledger does not call the handler for a duplicate.",
        file="common/ledger/sqlite.py",
        text="self.handle(event, handler) if self.note(event) else None",
        broken="(self.note(event), self.handle(event, handler))[1]",
        test=(
            "tests/ecomarket/test_ledger_contract.py::"
            "test_an_event_has_one_effect_in_its_batch_and_after_a_restart"
        ),
    ),
    Guard(
        promise="What a failed handler wrote is undone.",
        file="common/ledger/sqlite.py",
        text="            self.undo_event(event)\n",
        broken="",
        test=(
            "tests/ecomarket/test_ledger_contract.py::"
            "test_whatever_a_handler_raises_undoes_its_event_and_no_other"
        ),
    ),
    Guard(
        promise="A commit reaches the disk before it returns.",
        file="common/ledger/sqlite.py",
        text="synchronous = FULL",
        broken="synchronous = OFF",
        test=("tests/ecomarket/test_ledger.py::test_a_commit_is_on_disk_before_it_returns"),
    ),
    Guard(
        promise="A commit to a file that was deleted is not taken for one.",
        file="common/ledger/sqlite.py",
        text="self._require_file()  # It may",
        broken="pass  # It may",
        test=(
            "tests/ecomarket/test_ledger_contract.py::"
            "test_a_ledger_whose_file_is_gone_reports_no_commit_and_begins_no_batch"
        ),
    ),
    Guard(
        promise="A handler cannot end the transaction of its batch.",
        file="common/ledger/sqlite.py",
        text="self.db.set_authorizer(self._authorize_sql_action)",
        broken="pass",
        test=(
            "tests/ecomarket/test_ledger_contract.py::"
            "test_a_handler_that_ends_the_transaction_is_refused"
        ),
    ),
    Guard(
        promise="A batch that SQLite has undone is not taken for a committed one.",
        file="common/ledger/sqlite.py",
        text="if self._in_batch and not self.db.in_transaction:",
        broken="if False:",
        test=(
            "tests/ecomarket/test_ledger_contract.py::"
            "test_a_batch_that_is_undone_is_never_committed_even_if_the_handler_hides_it"
        ),
    ),
    Guard(
        promise="A handler whose body never ran does not make its event done.",
        file="common/ledger/sqlite.py",
        text="require_result(handler(event, self.db))",
        broken="handler(event, self.db)",
        test=(
            "tests/ecomarket/test_ledger_contract.py::test_a_handler_that_has_not_run_is_refused"
        ),
    ),
    Guard(
        promise="Undoing one event undoes no other.",
        file="common/ledger/sqlite.py",
        text=" and self._undoable[0] is event",
        broken="",
        test=(
            "tests/common/test_run.py::"
            "test_an_event_that_is_committed_is_not_undone_and_takes_no_other_with_it"
        ),
    ),
    Guard(
        promise="A handler's COMMIT does not pass as the ledger's own.",
        file="common/ledger/sqlite.py",
        text='"COMMIT /* kit */"',
        broken='"COMMIT"',
        test=(
            "tests/common/test_losses.py::"
            "test_a_handlers_commit_is_refused_also_after_the_ledger_has_committed"
        ),
    ),
    Guard(
        promise="A handler's error stops the consumer if the ledger's own file has failed.",
        file="common/ledger/sqlite.py",
        text="reproduce_file_error(self.db, error, writes=True)",
        broken="None",
        test=(
            "tests/common/test_own_errors.py::"
            "test_a_damaged_table_of_the_handler_in_the_ledgers_file_is_fatal"
        ),
    ),
    Guard(
        promise="A full disk stops the consumer also if SQLite has undone only one statement.",
        file="common/ledger/sqlite_errors.py",
        text="4_000_000",
        broken="0",
        test=(
            "tests/common/test_own_errors.py::"
            "test_a_full_disk_that_undoes_only_one_statement_is_fatal"
        ),
    ),
    Guard(
        promise="Only one worker of a consumer sends a follow-up.",
        file="ecomarket/consuming/follow_ups.py",
        text=" BEGIN IMMEDIATE;",
        broken="",
        test=(
            "tests/ecomarket/test_sending_in_turns.py::"
            "test_a_second_sender_leaves_a_row_that_the_first_has_not_deleted_yet"
        ),
    ),
]
