"""Print as JSON what the kit in the current folder reads in the lesson files of a folder.

Usage: python lessons.py FOLDER
"""

import json
import sys
from pathlib import Path


def steps_in(file: Path) -> list[dict[str, object]]:
    from tools.lessons import parser

    return [
        {
            "title": step.title,
            "choices": step.choices.texts,
            "right": step.choices.right,
            "actions": [task.action["do"] for task in step.tasks],
            "code": [excerpt.file for excerpt in step.code if excerpt.read()["lines"]],
        }
        for step in parser.read(file).steps
    ]


if __name__ == "__main__":
    sys.path[0] = str(Path.cwd())
    lessons = {file.name: steps_in(file) for file in sorted(Path(sys.argv[1]).glob("*.ini"))}
    sys.stdout.buffer.write(json.dumps(lessons, ensure_ascii=False, indent=1).encode() + b"\n")
