"""A guard against loss or duplication, and the lists of them in tests/guards/lists."""

import ast
import runpy
from dataclasses import dataclass
from pathlib import Path

LISTS = Path(__file__).parent / "lists"


@dataclass(frozen=True)
class Guard:
    """A piece of code that keeps a promise, a way to break it, and the test that notices."""

    promise: str  # One sentence that says what the code guarantees.
    file: str  # The path from the root of the kit.
    text: str  # It occurs exactly once in the file.
    broken: str  # It replaces the text.
    test: str  # The pytest id of a quick test: FILE::FUNCTION, or FILE::FUNCTION[CASE].

    def break_source(self, source: str) -> str:
        return source.replace(self.text, self.broken)

    def mistake(self, root: Path) -> str:
        """Say why this entry does not fit the code under `root`, or return "" if it fits."""
        test_file, _, test_name = self.test.partition("::")
        for file in (self.file, test_file):
            if not (root / file).is_file():
                return f"{file} does not exist"
        function = test_name.partition("[")[0]
        if f"\ndef {function}(" not in (root / test_file).read_text(encoding="utf-8"):
            return f"{test_file} has no test {function!r}"
        source = (root / self.file).read_text(encoding="utf-8")
        if (count := source.count(self.text)) != 1:
            return f"{self.text!r} occurs {count} times in {self.file}, not once"
        if self.broken == self.text:
            return "the replacement changes nothing"
        try:
            ast.parse(self.break_source(source))
        except SyntaxError as error:
            return f"the replacement is a syntax error: {error}"
        return ""


def areas() -> list[str]:
    return sorted(path.stem for path in LISTS.glob("*.py"))


def guards_of(area: str) -> list[Guard]:
    return runpy.run_path(str(LISTS / f"{area}.py"))["GUARDS"]
