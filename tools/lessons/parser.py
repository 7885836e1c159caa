"""Read a file of lecciones/ into steps and their tasks."""

import unicodedata
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypeVar

from terminal import console
from terminal.config import ROOT, KitError
from terminal.text_files import is_readable, read_text
from tools.lessons import actions, conditions, excerpts, flowchart, sections
from tools.lessons.flowchart import ARROW, Row
from tools.lessons.sections import MistakeInLine, Section, Value, reading
from tools.lessons.spelling import Mistake, find, fold, not_understood

FOLDER = ROOT / "lecciones"
HEADER_SECTION = "lección"
DEFAULT_SECTION = "DEFAULT"  # as in configparser, every step inherits its keys
HEADER_KEYS = {
    "título",
    "predice",
    "por qué",
    "pregunta",
    "opciones",
    "respuesta",
    "esquema",
    "código",
    "esquema final",
    "código final",
    "resumen",
    "después",
    "comando",
    "otras colas",
}
ILLUSTRATED_KEYS = {  # the text that each of these keys of the header illustrates
    "esquema": "por qué",
    "código": "por qué",
    "esquema final": "respuesta",
    "código final": "respuesta",
}
STEP_KEYS = {
    "con",
    "colas",
    "empieza",
    "contexto",
    "pregunta",
    "opciones",
    "haz",
    "código",
    "esquema",
    "idea",
    "notas",
}
MAX_BYTES = 1_000_000
MAX_CONSUMERS = 12  # that a step starts; each is a process
MAX_EXCERPTS = 4
MIN_CHOICES, MAX_CHOICES = 2, 4

T = TypeVar("T")


@dataclass
class Task:
    """An action, and the conditions that complete it.

    `until` is None if the result cannot be observed on the broker. The user then confirms it."""

    action: actions.Action
    until: conditions.Conditions | None
    explanation: str = ""  # what has happened so far, and why this action follows


@dataclass
class Choices:
    """The answers that the user may predict."""

    texts: list[str] = field(default_factory=list)
    right: int = -1  # an index of `texts`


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
    context: str = ""  # shown before the question
    choices: Choices = field(default_factory=Choices)
    code: list[excerpts.Excerpt] = field(default_factory=list)
    starts_empty: bool = False  # it does not keep the messages that the previous step left
    flowchart: list[Row] = field(default_factory=list)  # only in a step without tasks

    @property
    def queues(self) -> set[str]:
        """The aliases of the queues that the step is about."""
        named = {action.get("consumer", "all") for action in self.consumers}
        for task in self.tasks:
            named.add(task.action.get("consumer", "all"))
            named.update(task.until.queues if task.until else ())
        return named - {"all"}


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
    try:
        if file.stat().st_size > MAX_BYTES:
            raise KitError(f"El archivo {file.name} ocupa más de 1 MB: no puede ser una lección.")
        text = read_text(file)
        if not is_readable(text):
            raise UnicodeError
        lesson = _parse_lesson(file, unicodedata.normalize("NFC", text))
        if lesson.steps:
            return lesson
        problem = "no hay ningún paso"
    except OSError as error:
        raise KitError(f"No se puede leer {file.name}: {console.reason(error)}.") from None
    except UnicodeError:
        raise KitError(f"El archivo {file.name} no está en UTF-8: guárdalo así.") from None
    except MistakeInLine as mistake:
        problem = str(mistake)
    raise KitError(f"En {file.name}, {problem}. La página docs/lecciones.md dice cómo se escribe.")


def _parse_lesson(file: Path, text: str) -> Lesson:
    found = sections.split(text, HEADER_KEYS | STEP_KEYS)
    defaults = found.pop(DEFAULT_SECTION, {})
    header = found.pop(find(HEADER_SECTION, found), {})
    _check_keys(header, HEADER_KEYS, f"va en un paso, no en [{HEADER_SECTION}]")
    texts = {key: value.text for key, value in header.items()}
    queues = conditions.QueueNames(texts.get("otras colas", "").replace(",", " ").split())
    steps = [_parse_step(title, defaults | keys, queues) for title, keys in found.items()]
    if steps:
        steps[0].question = steps[0].question or texts.get("predice", "")
        steps += _closing_steps(header)
    return Lesson(file.name, texts.get("título", file.stem), texts, steps)


def _check_keys(section: Section, known: set[str], where: str) -> None:
    for key, value in section.items():
        if key not in known:
            with reading(value.lines[0]):
                raise Mistake(f"la clave «{key}» {where}")


def _closing_steps(header: Section) -> list[LessonStep]:
    """Return the steps that close an experiment: its explanation, and its question."""
    values = {key: header.get(key, Value()) for key in HEADER_KEYS}
    steps = [
        LessonStep(
            "Por qué",
            conclusion=values["por qué"].text,
            code=_parse_code(values["código"]),
            flowchart=_parse_flowchart(values["esquema"]),
        ),
        LessonStep(
            "Pregunta",
            question=values["pregunta"].text,
            conclusion=values["respuesta"].text,
            choices=_parse_choices(values["opciones"]),
            code=_parse_code(values["código final"]),
            flowchart=_parse_flowchart(values["esquema final"]),
        ),
    ]
    for key, needed in ILLUSTRATED_KEYS.items():
        if key in header and not values[needed].text:
            with reading(header[key].lines[0]):
                raise Mistake(
                    f"la clave «{key}» de [{HEADER_SECTION}] acompaña a «{needed}», que falta"
                )
    return [step for step in steps if step.conclusion]


def _parse_step(title: str, section: Section, queues: conditions.QueueNames) -> LessonStep:
    _check_keys(section, STEP_KEYS, f"va en [{HEADER_SECTION}], no en un paso")
    values = {key: section.get(key, Value()) for key in STEP_KEYS}
    if values["haz"].lines and values["esquema"].lines:
        with reading(values["esquema"].lines[0]):
            raise Mistake("un paso con «haz» muestra el diagrama, así que no lleva «esquema»")
    return LessonStep(
        title,
        question=values["pregunta"].text,
        conclusion=values["idea"].text,
        notes=values["notas"].text,
        queue_type=_one_of(values["colas"], "quorum", "classic") or "quorum",
        consumers=_parse_consumers(values["con"]),
        tasks=_parse_tasks(values["haz"], queues),
        context=values["contexto"].text,
        choices=_parse_choices(values["opciones"]),
        code=_parse_code(values["código"]),
        starts_empty=bool(_one_of(values["empieza"], "de cero")),
        flowchart=_parse_flowchart(values["esquema"]),
    )


def _one_of(value: Value, *known: str) -> str:
    """Return the known text that the value spells, or "" if the key is absent."""
    if value.lines and fold(value.text) not in known:
        with reading(value.lines[0]):
            raise not_understood(value.text)
    return fold(value.text)


def _parse_consumers(value: Value) -> list[actions.Action]:
    consumers = []
    for line in value.filled_lines:
        with reading(line) as text:
            for name in filter(str.strip, text.split(",")):
                consumers.append(actions.parse(f"arrancar {name}"))
                if len(consumers) > MAX_CONSUMERS:
                    raise Mistake(f"un paso empieza con {MAX_CONSUMERS} consumidores como mucho")
    return consumers


def _parse_tasks(value: Value, queues: conditions.QueueNames) -> list[Task]:
    """Parse the key `haz`. Lines that begin with > explain the task that follows them."""
    tasks, explanation = [], ""
    for line in value.filled_lines:
        with reading(line) as text:
            if text.startswith(">"):
                explanation = f"{explanation} {text[1:].strip()}".strip()
                if line is value.filled_lines[-1]:
                    raise Mistake("falta la tarea que sigue a esta explicación")
                continue
            order, until, *_ = *ARROW.split(text, maxsplit=1), ""
            action = actions.parse(order.strip())
            queues.note_command(action.get("command", ""))
            tasks.append(
                Task(action, conditions.parse(until, queues) if until else None, explanation)
            )
            explanation = ""
    return tasks


def _parse_choices(value: Value) -> Choices:
    texts = [line.text for line in value.filled_lines]
    if not texts:
        return Choices()
    marked = [index for index, text in enumerate(texts) if text.startswith("*")]
    if len(marked) != 1 or not MIN_CHOICES <= len(texts) <= MAX_CHOICES:
        with reading(value.lines[0]):
            raise Mistake(
                f"hacen falta de {MIN_CHOICES} a {MAX_CHOICES} opciones, una por línea, y un *"
                " delante de la correcta"
            )
    return Choices([text.removeprefix("*").strip() for text in texts], marked[0])


def _parse_code(value: Value) -> list[excerpts.Excerpt]:
    too_many = f"un paso muestra {MAX_EXCERPTS} fragmentos de código como mucho"
    return _parse_lines(value, excerpts.parse, MAX_EXCERPTS, too_many)


def _parse_flowchart(value: Value) -> list[Row]:
    too_many = f"un esquema tiene {flowchart.MAX_ROWS} filas como mucho"
    return _parse_lines(value, flowchart.parse_row, flowchart.MAX_ROWS, too_many)


def _parse_lines(value: Value, parse: Callable[[str], T], limit: int, too_many: str) -> list[T]:
    """Parse each line of a value. A line beyond the limit is the mistake `too_many`."""
    parsed = []
    for line in value.filled_lines:
        with reading(line) as text:
            parsed.append(parse(text))
            if len(parsed) > limit:
                raise Mistake(too_many)
    return parsed
