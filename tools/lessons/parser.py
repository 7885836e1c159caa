"""Read a file of lecciones/ into steps and their tasks."""

import configparser
import unicodedata
from dataclasses import dataclass, field
from pathlib import Path

from terminal import console
from terminal.config import ROOT, KitError
from terminal.text_files import is_readable, read_text
from tools.lessons import actions, conditions

FOLDER = ROOT / "lecciones"
HEADER_SECTION = "lección"
HEADER_KEYS = {"título", "predice", "por qué", "pregunta", "respuesta"}
STEP_KEYS = {"con", "colas", "pregunta", "haz", "idea", "notas"}


@dataclass
class Task:
    """An action, and the conditions that complete it.

    `until` is None if the result cannot be observed on the broker. The user then confirms it."""

    action: actions.Action
    until: conditions.Conditions | None


@dataclass
class LessonStep:
    """A section of a lesson file."""

    title: str
    question: str = ""
    conclusion: str = ""  # shown when the step is complete
    notes: str = ""
    queue_type: str = "quorum"
    consumers: list[actions.Action] = field(default_factory=list)  # started before the first task
    tasks: list[Task] = field(default_factory=list)


@dataclass
class Lesson:
    """A lesson file."""

    name: str  # of the file
    title: str
    texts: dict[str, str]  # the section [lección]
    steps: list[LessonStep]


def files() -> list[Path]:
    """Return the lesson files, including those to whose name Notepad has appended .txt."""
    return sorted(FOLDER.glob("[!.]*.ini")) + sorted(FOLDER.glob("[!.]*.ini.txt"))


def read(file: Path) -> Lesson:
    """Parse a lesson file. Raises KitError if it cannot be read or is not valid."""
    parser = configparser.ConfigParser(delimiters="=", interpolation=None)
    try:
        text = read_text(file)
        if not is_readable(text):
            raise UnicodeError
        parser.read_string(unicodedata.normalize("NFC", text))
        sections = {title: dict(parser[title]) for title in parser.sections()}
        texts = _check_keys(sections.pop(HEADER_SECTION, {}), HEADER_KEYS)
        steps = [
            _parse_step(title, _check_keys(keys, STEP_KEYS)) for title, keys in sections.items()
        ]
        if steps:
            return Lesson(
                file.name, texts.get("título", file.stem), texts, _add_header_texts(steps, texts)
            )
        problem = "no hay ningún paso"
    except OSError as error:
        raise KitError(f"No se puede leer {file.name}: {console.reason(error)}.") from None
    except UnicodeError:
        raise KitError(f"El archivo {file.name} no está en UTF-8: guárdalo así.") from None
    except configparser.Error as error:
        line = getattr(error, "lineno", 0) or vars(error)["errors"][0][0]
        problem = f"la línea {line} está repetida o no se entiende"
    except ValueError as word:
        problem = f"no se entiende «{word}»"
    raise KitError(f"En {file.name} {problem}: docs/lecciones.md dice cómo se escribe.")


def _check_keys(keys: dict[str, str], known: set[str]) -> dict[str, str]:
    """Return the section unchanged. Raises ValueError with a key that is not known."""
    if unknown := keys.keys() - known:
        raise ValueError(min(unknown))
    return keys


def _parse_step(title: str, keys: dict[str, str]) -> LessonStep:
    queue_type = keys.get("colas", "quorum")
    if queue_type not in ("quorum", "classic"):
        raise ValueError(queue_type)
    return LessonStep(
        title,
        keys.get("pregunta", ""),
        keys.get("idea", ""),
        keys.get("notas", ""),
        queue_type,
        [
            actions.parse(f"arrancar {name}")
            for name in keys.get("con", "").split(",")
            if name.strip()
        ],
        [_parse_task(line) for line in keys.get("haz", "").splitlines() if line],
    )


def _parse_task(line: str) -> Task:
    action, _, until = line.partition("->")
    return Task(actions.parse(action.strip()), conditions.parse(until) if until else None)


def _add_header_texts(steps: list[LessonStep], texts: dict[str, str]) -> list[LessonStep]:
    """Open an experiment with its prediction, and close it with its explanation and question."""
    steps[0].question = steps[0].question or texts.get("predice", "")
    ending = [
        LessonStep("Por qué", conclusion=texts.get("por qué", "")),
        LessonStep("Pregunta", texts.get("pregunta", ""), texts.get("respuesta", "")),
    ]
    return steps + [step for step in ending if step.conclusion]
