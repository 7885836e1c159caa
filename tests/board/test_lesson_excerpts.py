"""The code that the kit's lessons show is recorded, so that somebody reads each change to it.

A step finds its lines by markers, and new code between two markers would appear on the wall.
"""

from pathlib import Path

import pytest

from tools.lessons import excerpts, parser
from tools.lessons.moved_files import MOVED, SPLIT

RECORDING = Path(__file__).with_name("lesson_excerpts.txt")


def render_excerpts() -> str:
    lines = []
    for lesson in map(parser.read, parser.files()):
        for step in lesson.steps:
            for excerpt in step.code:
                lines.append(f"# {lesson.name}, {step.title}: {excerpt.file}")
                lines += [line["text"] for line in excerpt.read()["lines"]]
                lines.append("")
    return "\n".join(lines)


def test_each_step_shows_the_code_that_was_recorded(request):
    if request.config.getoption("--record"):
        RECORDING.write_text(render_excerpts(), encoding="utf-8")
    advice = f"read the change, and run: python3 kit.py test -- {request.node.nodeid} --record"
    assert render_excerpts() == RECORDING.read_text(encoding="utf-8"), advice


@pytest.mark.parametrize("earlier", MOVED)
def test_a_lesson_that_quotes_a_moved_file_shows_the_new_one(earlier):
    files = excerpts.allowed_source_files()
    shown = excerpts.parse(f'{earlier}: """', files).read()
    assert shown["file"] in SPLIT.get(MOVED[earlier], [MOVED[earlier]])
    assert shown["lines"]


@pytest.mark.parametrize(
    "quotation, first_line",
    [
        ("ecomarket/mail.py: def send(", "def send(smtp_url"),
        ("ecomarket/mail/__init__.py: MailNotSent", "class MailNotSent"),
        ("ecomarket/mail/__init__.py: class _SmtpSession > def send ... starttls", "def send(self"),
        ("ecomarket/mail/__init__.py: def _build_send_error", "def build_send_error"),
        ("ecomarket/mail/__init__.py: QUOTA =", "QUOTA ="),
        ("ecomarket/events.py: def encode", "def encode"),
        ("ecomarket/events.py: def new_id > uuid7", "return str(uuid.uuid7())"),
        ("ecomarket/events.py: class InvalidUser", "class InvalidUser"),
        ("ecomarket/events.py: def _description", "def description"),
        ("simulate_fail_publisher.py: MODES = ... unroutable", "MODES ="),
    ],
)
def test_a_lesson_that_quotes_a_file_that_was_split_still_shows_its_lines(quotation, first_line):
    shown = excerpts.parse(quotation, excerpts.allowed_source_files()).read()
    assert shown["lines"][0]["text"].startswith(first_line)
