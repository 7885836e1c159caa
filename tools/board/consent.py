"""Remember what each question has named, so that a yes covers that and nothing else."""

import json
import operator
import secrets
import threading
from collections import Counter
from functools import reduce

from admin.queues.agreement import Agreement
from tools.board.validation import ConfirmationRequired, Request

MAX_OPEN_QUESTIONS = 100  # A yes to an older question covers nothing, and the board asks again.


class ConsentTracker:
    """Tracks the open confirmation prompts, and the items that each one lists.

    A declined prompt stays open, because the page reports only a yes.
    """

    def __init__(self) -> None:
        self._open: dict[str, tuple[str, Agreement]] = {}  # id -> the request, and what was named
        self._lock = threading.Lock()

    def create_confirmation_prompt(
        self, request: Request, named: Agreement, text: str, *, title: str, yes: str
    ) -> ConfirmationRequired:
        """Record a prompt about `named`, and return the exception that makes the page show it."""
        question_id = secrets.token_hex(8)
        with self._lock:
            self._open[question_id] = _request_fingerprint(request), named
            if len(self._open) > MAX_OPEN_QUESTIONS:
                del self._open[next(iter(self._open))]
        return ConfirmationRequired(text, title, yes, question_id)

    def pop_agreed_items(self, request: Request) -> Agreement:
        """Return the items that the request agrees to, and close the prompt that it answers.

        A yes without "asked" may answer any open prompt about the same request, so it covers
        only the items that all of them list.
        """
        if request.get("sure") is not True:
            return Counter()
        subject = _request_fingerprint(request)
        with self._lock:
            answered = [
                question_id
                for question_id, (about, _) in self._open.items()
                if about == subject and request.get("asked", question_id) == question_id
            ]
            named = [self._open.pop(question_id)[1] for question_id in answered]
        return reduce(operator.and_, named) if named else Counter()


def _request_fingerprint(request: Request) -> str:
    fields = {name: value for name, value in request.items() if name not in ("sure", "asked")}
    return json.dumps(fields, sort_keys=True)
