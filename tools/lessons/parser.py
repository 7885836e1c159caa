"""A file of lecciones/, as steps and their tasks."""

import configparser
import unicodedata
from dataclasses import dataclass, field
from pathlib import Path

from terminal import console
from terminal.config import ROOT, KitError
from terminal.text_files import is_readable, read_text
from tools.lessons import actions, conditions

FOLDER = ROOT / "lecciones"
HEAD = "lección"
HEAD_KEYS = {"título", "predice", "por qué", "pregunta", "respuesta"}
STEP_KEYS = {"con", "colas", "pregunta", "haz", "idea", "notas"}


@dataclass
class Task:
    """until: None for what the broker cannot show. Then the person says when it is done."""

    order: actions.Order
    until: conditions.Facts | None


@dataclass
class LessonStep:
    """consumers: the orders that start those with which it begins."""

    title: str
    question: str = ""
    point: str = ""
    notes: str = ""
    queue_type: str = "quorum"
    consumers: list[actions.Order] = field(default_factory=list)
    tasks: list[Task] = field(default_factory=list)


@dataclass
class Lesson:
    """name: of its file. words: its section [lección]."""

    name: str
    title: str
    words: dict[str, str]
    steps: list[LessonStep]


def files() -> list[Path]:
    return sorted(FOLDER.glob("[!.]*.ini")) + sorted(FOLDER.glob("[!.]*.ini.txt"))  # Notepad's


def read(file: Path) -> Lesson:
    """Raises KitError."""
    parser = configparser.ConfigParser(delimiters="=", interpolation=None)
    try:
        text = read_text(file)
        if not is_readable(text):
            raise UnicodeError
        parser.read_string(unicodedata.normalize("NFC", text))
        sections = {title: dict(parser[title]) for title in parser.sections()}
        words = _known(sections.pop(HEAD, {}), HEAD_KEYS)
        steps = [_step(title, _known(keys, STEP_KEYS)) for title, keys in sections.items()]
        if steps:
            return Lesson(file.name, words.get("título", file.stem), words, _framed(steps, words))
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


def _known(keys: dict[str, str], known: set[str]) -> dict[str, str]:
    if unknown := keys.keys() - known:
        raise ValueError(min(unknown))
    return keys


def _step(title: str, keys: dict[str, str]) -> LessonStep:
    queue_type = keys.get("colas", "quorum")
    if queue_type not in ("quorum", "classic"):
        raise ValueError(queue_type)
    return LessonStep(
        title,
        keys.get("pregunta", ""),
        keys.get("idea", ""),
        keys.get("notas", ""),
        queue_type,
        [actions.parse(f"arrancar {who}") for who in keys.get("con", "").split(",") if who.strip()],
        [_task(line) for line in keys.get("haz", "").splitlines() if line],
    )


def _task(line: str) -> Task:
    order, _, until = line.partition("->")
    return Task(actions.parse(order.strip()), conditions.parse(until) if until else None)


def _framed(steps: list[LessonStep], words: dict[str, str]) -> list[LessonStep]:
    """An experiment begins with its prediction, and ends with its reason and its question."""
    steps[0].question = steps[0].question or words.get("predice", "")
    ending = [
        LessonStep("Por qué", point=words.get("por qué", "")),
        LessonStep("Pregunta", words.get("pregunta", ""), words.get("respuesta", "")),
    ]
    return steps + [step for step in ending if step.point]
