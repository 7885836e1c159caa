"""A copy of the kit whose scripts a test edits, as a student would."""

from pathlib import Path

from tests.support.paths import write_module
from tests.support.releases import unpack_today

LOYALTY = "loyalty_consumer_simple.py"


class EditedKit:
    def __init__(self, kit, folder: Path):
        self.kit = kit
        self.folder = unpack_today(folder / "edited")

    def edit(self, file: str, *old_and_new: str, save_as: str = "") -> None:
        """Replace the first occurrence of each old text with the new one that follows it."""
        text = (self.folder / file).read_text(encoding="utf-8")
        for old, new in zip(old_and_new[::2], old_and_new[1::2]):
            assert old in text, old
            text = text.replace(old, new, 1)
        write_module(self.folder / (save_as or file), text)

    def line_with(self, file: str, words: str) -> int:
        text = (self.folder / file).read_text(encoding="utf-8")
        return text[: text.index(words)].count("\n") + 1

    def run(self, script: str, *arguments: str, code: int = 0) -> str:
        """Run a script, assert its exit code, and return all that it has printed."""
        result = self.kit.run(str(self.folder / script), *arguments)
        assert result.returncode == code, result.stdout + result.stderr
        return result.stdout + result.stderr

    def add_sms(self, entry: str = '"sms_queue"', queue: str = "sms_queue") -> None:
        names = '"loyalty_queue"', f'"{queue}"', '"loyalty"', '"sms"'
        self.edit(LOYALTY, *names, "lealtad activada para {", "SMS a {", save_as="sms_consumer.py")
        self.edit("ecomarket/__init__.py", "\n}", f'\n    "sms": {entry},\n}}')
