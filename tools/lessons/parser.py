"""Read a file of lecciones/ into steps and their tasks."""

import unicodedata
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache, cached_property, lru_cache, partial
from itertools import pairwise
from pathlib import Path

from terminal import console
from ecomarket import CONSUMERS
from terminal.config import ROOT, KitError
from terminal.text_files import UnreadableText, read_text, require_readable
from tools.lessons import actions, conditions, excerpts, flowchart, sections
from tools.lessons.flowchart import FlowchartRow
from tools.lessons.sections import (
    DEFAULT_SECTION,
    HEADER_SECTION,
    LocatedSyntaxError,
    MultilineValue,
    Section,
    SourceLine,
    add_line_number_to_errors,
)
from tools.lessons.spelling import (
    LessonSyntaxError,
    describe_ignored,
    find_known_word,
    normalize,
    quote,
    unrecognized_text_error,
)

FOLDER = ROOT / "lecciones"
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
    "suscriptores",
    "colas",
    "empieza",
    "contadores",
    "contexto",
    "pregunta",
    "opciones",
    "haz",
    "código",
    "esquema",
    "idea",
    "notas",
}
SETUP_KEYS = ("con", "suscriptores", "colas", "empieza", "contadores")  # they prepare the tasks
KEYS_BY_SPELLING = {normalize(key): key for key in HEADER_KEYS | STEP_KEYS}
MAX_BYTES = 1_000_000
MAX_CONSUMERS = 50  # that a step starts; each is a process
MAX_SUBSCRIBERS = 8
MAX_EXCERPTS = 4
MAX_CACHED_LESSONS = 64
MIN_CHOICES = 2
MAX_CHOICES = 4
WORK_WITHOUT_BROKER = ("register", "type", "interrupt")  # values of Action.do


@dataclass
class LessonTask:
    """An action, and the conditions that complete it.

    `until` is None if the result cannot be observed on the broker. The user then confirms it."""

    action: actions.Action
    until: conditions.CompletionConditions | None
    explanation: str = ""  # what has happened so far, and why this action follows
    is_broker_down: bool = False  # the lesson means the broker to be down when it is complete


@dataclass
class AnswerChoices:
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
    tasks: list[LessonTask] = field(default_factory=list)
    context: str = ""  # shown before the question
    choices: AnswerChoices = field(default_factory=AnswerChoices)
    code: list[excerpts.CodeExcerpt] = field(default_factory=list)
    starts_empty: bool = False  # it does not keep the messages that the previous step left
    flowchart: list[FlowchartRow] = field(default_factory=list)  # only in a step without tasks
    subscribers: list[actions.Action] = field(default_factory=list)  # started with `consumers`
    keeps_counts: bool = False  # the page goes on counting from the previous step

    @cached_property
    def queue_aliases(self) -> list[str]:
        """The aliases of the queues that the step is about."""
        named = {action.get("consumer", "all") for action in self.consumers}
        named.update(action["subscriber"] for action in self.subscribers)
        for task in self.tasks:
            named.add(task.action.get("consumer", "all"))
            named.update(task.until.queue_aliases if task.until else ())
        return sorted(named - {"all"})

    def can_keep_messages_of(self, previous: LessonStep | None) -> bool:
        """Return whether this step can continue on the queues that the previous one leaves."""
        is_alike = previous and previous.tasks and previous.queue_type == self.queue_type
        return bool(is_alike) and not self.starts_empty


@dataclass
class Lesson:
    """A lesson file."""

    name: str  # of the file
    title: str
    texts: dict[str, str]  # the section [lección]
    steps: list[LessonStep]
    warnings: list[str]  # Spanish clauses about lines that may not work as their author meant

    @cached_property
    def has_classic_queues(self) -> bool:
        return any(step.queue_type == "classic" for step in self.steps)

    @cached_property
    def diagram_and_code_by_step(self) -> list[tuple[LessonStep, list[excerpts.CodeExcerpt]]]:
        """For each step, the step whose queues it shows, and the code that it shows.

        A step with only text keeps the queues and the code that were shown before it."""
        pictures = []
        last_with_tasks = None
        code: list[excerpts.CodeExcerpt] = []
        for step in self.steps:
            last_with_tasks = step if step.tasks else last_with_tasks
            code = step.code if step.tasks or step.code else code
            pictures.append((last_with_tasks or step, code))
        return pictures


def files() -> list[Path]:
    """Return the lesson files, including those to whose name Notepad has appended .txt.

    The order ignores the suffix, so that `a.ini` comes before its copy `a - copia.ini`."""
    plain = sorted(FOLDER.glob("[!.]*.ini"), key=lambda file: file.with_suffix(""))
    return plain + sorted(FOLDER.glob("[!.]*.ini.txt"))


def read(file: Path) -> Lesson:
    """Parse a lesson file. Raises KitError if it cannot be read or is not valid."""
    try:
        return _parse_lesson(file, require_readable(file, read_text(file, max_bytes=MAX_BYTES)))
    except OSError as error:
        raise KitError(f"No se puede leer {file.name}: {console.reason(error)}.") from None
    except UnreadableText as error:
        raise KitError(error.sentence()) from None
    except LocatedSyntaxError as mistake:
        raise KitError(
            f"En {file.name}, {mistake}. La página docs/docentes/lecciones.md dice cómo se escribe."
        ) from None


@lru_cache(MAX_CACHED_LESSONS)  # the file is read for each step, because its author may edit it
def _parse_lesson(file: Path, text: str) -> Lesson:
    """Parse the text. Raises LocatedSyntaxError.

    An indented line is text, unless it begins with a known key. A file that is not valid under
    that rule may have whole steps indented, a text with a line such as `con = connect()`, or an
    indented key with one wrong letter."""
    text = unicodedata.normalize("NFC", text)

    def parse(**rules: bool) -> Lesson:
        split = partial(sections.parse, text, KEYS_BY_SPELLING, **rules)
        try:
            return _parse_sections(file, split())
        except LocatedSyntaxError:
            with suppress(LocatedSyntaxError):  # What looks like a stray note may be an option.
                return _parse_sections(file, split(misspelt_notes=False))
            raise

    try:
        return parse()
    except LocatedSyntaxError as mistake:
        with suppress(LocatedSyntaxError):
            return parse(indented_titles=True)
        with suppress(LocatedSyntaxError):
            lesson = parse(indented_keys=False)
            lesson.warnings.insert(
                0, f"{mistake}; por eso todas las líneas con sangría se leen como texto"
            )
            return lesson
        with suppress(LocatedSyntaxError):
            return parse(misspelt_keys=True)
        raise


def _parse_sections(file: Path, by_title: dict[str, Section]) -> Lesson:
    of_steps = dict(by_title)
    defaults = of_steps.pop(DEFAULT_SECTION, Section())
    header = of_steps.pop(_find_header_title(by_title), Section())
    _reject_misplaced_keys(header, HEADER_KEYS, f"va en un paso, no en [{HEADER_SECTION}]")
    texts = {key: value.text for key, value in header.items()}
    queues = conditions.QueueAliasRegistry(texts.get("otras colas", "").replace(",", " ").split())
    parse_tasks = cache(partial(_parse_tasks, queues=queues))  # all steps may inherit one value
    parse_subscribers = cache(partial(_parse_subscribers, queues=queues))
    sources = excerpts.allowed_source_files()
    steps = [
        _parse_step(title, defaults | keys, parse_subscribers, parse_tasks, sources)
        for title, keys in of_steps.items()
    ]
    if not steps:
        raise LocatedSyntaxError("no hay ningún paso")
    if steps[0].question:
        _warn_of_ignored(header, ["predice"], "sobra si el primer paso tiene «pregunta»")
    steps[0].question = steps[0].question or texts.get("predice", "")
    if not texts.get("respuesta"):
        _warn_of_ignored(header, ["pregunta", "opciones"], "necesita «respuesta»")
    elif not texts.get("pregunta"):
        _warn_of_ignored(header, ["opciones"], "necesita «pregunta»")
    for section, step, previous in zip(of_steps.values(), steps, [None, *steps]):
        _warn_of_keys_without_effect(section, step, previous)
    steps += _build_closing_steps(header, sources)
    return Lesson(
        file.name, texts.get("título", file.stem), texts, steps, sections.collect_warnings(by_title)
    )


def _find_header_title(by_title: dict[str, Section]) -> str:
    """Return the title of the header as the file spells it, or "" if there is no header.

    A section such as [Lección] is a step if it only makes sense as one. Raises LocatedSyntaxError
    if a section with another title only makes sense as the header."""
    if HEADER_SECTION in by_title:
        return HEADER_SECTION
    title = find_known_word(HEADER_SECTION, by_title)
    if not title:
        _reject_misnamed_header(by_title)
    keys = by_title.get(title, {}).keys()
    is_alone = by_title.keys() <= {title, DEFAULT_SECTION}
    is_step = keys <= STEP_KEYS and (is_alone or not keys <= HEADER_KEYS)
    return "" if is_step else title


def _reject_misnamed_header(by_title: dict[str, Section]) -> None:
    for title, section in by_title.items():
        is_header = len(by_title) > 1 and section.keys() <= HEADER_KEYS
        if is_header and title != DEFAULT_SECTION and not section.keys() <= STEP_KEYS:
            with add_line_number_to_errors(section.title_lines[0]):
                raise LessonSyntaxError(
                    f"{quote(title)} tiene las claves de [{HEADER_SECTION}], y debe llamarse así"
                )


def _warn_of_keys_without_effect(
    section: Section, step: LessonStep, previous: LessonStep | None
) -> None:
    """Check the step's own keys. One that it inherits may be meant for other steps."""
    if not step.tasks:
        _warn_of_ignored(section, SETUP_KEYS, "solo sirve en un paso con «haz»")
        if not step.question:
            _warn_of_ignored(section, ["opciones"], "necesita «pregunta» o «haz»")
    elif not step.can_keep_messages_of(previous):
        _warn_of_ignored(section, ["contadores"], "no sirve en un paso que vacía las colas")


def _warn_of_ignored(section: Section, keys: Iterable[str], reason: str) -> None:
    for key in keys:
        if key in section and section[key].text:
            section[key].lines[0].add_warning(describe_ignored(key, reason))


def _reject_misplaced_keys(
    section: Mapping[str, MultilineValue], known: set[str], where: str
) -> None:
    for key, value in section.items():
        if key not in known:
            with add_line_number_to_errors(value.lines[0]):
                raise LessonSyntaxError(f"la clave «{key}» {where}")


def _build_closing_steps(header: Section, sources: Mapping[str, Path]) -> list[LessonStep]:
    """Return the steps that close an experiment: its explanation, and its question."""
    values = {key: header.get(key, MultilineValue()) for key in HEADER_KEYS}
    steps = [
        LessonStep(
            "Por qué",
            conclusion=values["por qué"].text,
            code=_parse_code_excerpts(values["código"], sources),
            flowchart=_parse_flowchart(values["esquema"]),
        ),
        LessonStep(
            "Pregunta",
            question=values["pregunta"].text,
            conclusion=values["respuesta"].text,
            choices=_parse_choices(values["opciones"]),
            code=_parse_code_excerpts(values["código final"], sources),
            flowchart=_parse_flowchart(values["esquema final"]),
        ),
    ]
    for key, needed in ILLUSTRATED_KEYS.items():
        if key in header and not values[needed].text:
            with add_line_number_to_errors(header[key].lines[0]):
                raise LessonSyntaxError(
                    f"la clave «{key}» de [{HEADER_SECTION}] acompaña a «{needed}», que falta"
                )
    return [step for step in steps if step.conclusion]


def _parse_step(
    title: str,
    section: Mapping[str, MultilineValue],
    parse_subscribers: Callable[[MultilineValue], list[actions.Action]],
    parse_tasks: Callable[[MultilineValue], list[LessonTask]],
    sources: Mapping[str, Path],
) -> LessonStep:
    _reject_misplaced_keys(section, STEP_KEYS, f"va en [{HEADER_SECTION}], no en un paso")
    values = {key: section.get(key, MultilineValue()) for key in STEP_KEYS}
    if values["haz"].lines and values["esquema"].lines:
        with add_line_number_to_errors(values["esquema"].lines[0]):
            raise LessonSyntaxError(
                "un paso con «haz» muestra el diagrama, así que no lleva «esquema»"
            )
    return LessonStep(
        title,
        question=values["pregunta"].text,
        conclusion=values["idea"].text,
        notes=values["notas"].text,
        queue_type=_parse_allowed_value(values["colas"], "quorum", "classic") or "quorum",
        consumers=_parse_consumers(values["con"]),
        subscribers=parse_subscribers(values["suscriptores"]),
        tasks=parse_tasks(values["haz"]),
        context=values["contexto"].text,
        choices=_parse_choices(values["opciones"]),
        code=_parse_code_excerpts(values["código"], sources),
        starts_empty=bool(_parse_allowed_value(values["empieza"], "de cero")),
        keeps_counts=bool(_parse_allowed_value(values["contadores"], "siguen")),
        flowchart=_parse_flowchart(values["esquema"]),
    )


def _parse_allowed_value(value: MultilineValue, *known: str) -> str:
    """Return the known text that the value spells, or "" if the key is absent."""
    if value.lines and normalize(value.text) not in known:
        with add_line_number_to_errors(value.lines[0]):
            raise unrecognized_text_error(value.text)
    return normalize(value.text)


def _parse_consumers(value: MultilineValue) -> list[actions.Action]:
    """Parse the key `con`.

    A consumer's options may continue on the next line, and the comma after them may be missing."""
    items: list[tuple[SourceLine, list[str]]] = []  # the first line and the parts of each consumer
    is_open = False  # no comma has ended the last item
    for line in value.non_empty_lines:
        for index, part in enumerate(line.text.split(",")):
            if is_open and index == 0 and not any(name in normalize(part) for name in CONSUMERS):
                items[-1][1].append(part)
            elif part.strip():
                items.append((line, [part]))
        is_open = not line.text.endswith(",")
    consumers = []
    for line, parts in items:
        with add_line_number_to_errors(line):
            for text in _split_at_consumers(" ".join(parts)):
                consumers.append(actions.parse(f"arrancar {text}", line.add_warning))
                if "consumer" not in consumers[-1]:  # «arrancar broker» is an action too
                    raise unrecognized_text_error(text)
                if len(consumers) > MAX_CONSUMERS:
                    raise LessonSyntaxError(
                        f"un paso empieza con {MAX_CONSUMERS} consumidores como mucho"
                    )
    return consumers


def _split_at_consumers(text: str) -> list[str]:
    """Split the text before the name of each consumer but the first."""
    words = text.split()
    names = [index for index, word in enumerate(words) if actions.find_consumer(word)]
    return [" ".join(words[start:end]) for start, end in pairwise([0, *names[1:], len(words)])]


def _parse_subscribers(
    value: MultilineValue, queues: conditions.QueueAliasRegistry
) -> list[actions.Action]:
    """Parse the key `suscriptores`, which has one subscriber on each line."""

    def parse_subscriber(text: str) -> actions.Action:
        action = actions.parse(f"suscribir {text}", value.lines[0].add_warning)
        queues.add(action["subscriber"])
        return action

    too_many = f"un paso empieza con {MAX_SUBSCRIBERS} suscriptores como mucho"
    parsed = _parse_lines(value, parse_subscriber, MAX_SUBSCRIBERS, too_many)
    by_name: dict[str, actions.Action] = {}  # each has an exclusive queue with its name
    for line, action in zip(value.non_empty_lines, parsed):
        if by_name.setdefault(action["subscriber"], action) is not action:
            line.add_warning(describe_ignored(line.text, "repite el nombre de otro suscriptor"))
    return list(by_name.values())


def _parse_tasks(value: MultilineValue, queues: conditions.QueueAliasRegistry) -> list[LessonTask]:
    """Parse the key `haz`. Lines that begin with > explain the task that follows them."""
    tasks: list[LessonTask] = []
    explanation: list[str] = []
    outbox_lines = []
    for line in value.non_empty_lines:
        with add_line_number_to_errors(line) as text:
            if text.startswith(">"):
                explanation.append(text[1:].strip())
                if line is value.non_empty_lines[-1]:
                    raise LessonSyntaxError("falta la tarea que sigue a esta explicación")
                continue
            action_text, until_text = _split_action_and_conditions(line)
            action = actions.parse(action_text, line.add_warning)
            queues.allow_any_if_custom_command(action.get("command", ""))
            if "subscriber" in action:
                queues.add(action["subscriber"])
            until = conditions.parse(until_text, queues, line.add_warning) if until_text else None
            if until and until.published and not actions.KINDS[action["do"]].publishes:
                line.add_warning(
                    "sin estados como «email: ack», «eventos» cuenta los que se publican,"
                    " y esta acción no publica"
                )
            if until and conditions.OUTBOX in until.counts:
                outbox_lines.append(line)
            is_down = _is_broker_down_after(action, until, bool(tasks and tasks[-1].is_broker_down))
            if until:
                until.stopped = is_down
            tasks.append(LessonTask(action, until, " ".join(filter(None, explanation)), is_down))
            explanation = []
    if not any(task.action["do"] == "register" for task in tasks):
        for line in outbox_lines:
            line.add_warning("«bandeja» cuenta siempre 0 en un paso que no usa «registrar»")
    return tasks


def _is_broker_down_after(
    action: actions.Action, until: conditions.CompletionConditions | None, was_down: bool
) -> bool:
    """Return whether a task leaves the broker down. `was_down` says that of the task before it.

    A stopped broker stays so until the action or the conditions of a task need it."""
    is_down = action.get("act") == "kill" or (was_down and action["do"] in WORK_WITHOUT_BROKER)
    return (until.stopped or (is_down and until.fills_outbox)) if until else is_down


def _split_action_and_conditions(line: SourceLine) -> tuple[str, str]:
    """Return the text of a task's action, and that of its conditions.

    An editor may have turned -> into →, but that sign may also be part of a command or a name."""
    order, arrow, until = line.text.partition("->" if "->" in line.text else "→")
    is_in_free_text = order.startswith("$") or "nombre=" in order
    if arrow == "→" and until and is_in_free_text and not conditions.can_parse(until):
        line.add_warning(
            "lo que sigue a → no es una condición, así que se lee como parte del comando"
        )
        return line.text, ""
    if arrow and not until:
        line.add_warning(describe_ignored(arrow, "no va seguida de ninguna condición"))
    return order.strip(), until


def _parse_choices(value: MultilineValue) -> AnswerChoices:
    texts = [line.text for line in value.non_empty_lines]
    if not texts:
        return AnswerChoices()
    marked = [index for index, text in enumerate(texts) if text.startswith("*")]
    if len(marked) != 1 or not MIN_CHOICES <= len(texts) <= MAX_CHOICES:
        with add_line_number_to_errors(value.lines[0]):
            raise LessonSyntaxError(
                f"hacen falta de {MIN_CHOICES} a {MAX_CHOICES} opciones, una por línea, y un *"
                " delante de la correcta"
            )
    return AnswerChoices([text.removeprefix("*").strip() for text in texts], marked[0])


def _parse_code_excerpts(
    value: MultilineValue, sources: Mapping[str, Path]
) -> list[excerpts.CodeExcerpt]:
    too_many = f"un paso muestra {MAX_EXCERPTS} fragmentos de código como mucho"
    code = _parse_lines(value, partial(excerpts.parse, files=sources), MAX_EXCERPTS, too_many)
    for line, excerpt in zip(value.non_empty_lines, code):
        if not excerpt.find_lines(sources):
            line.add_warning(
                f"ese código no está en {excerpt.file}, y no se muestra: cita una línea suya"
            )
    return code


def _parse_flowchart(value: MultilineValue) -> list[FlowchartRow]:
    too_many = f"un esquema tiene {flowchart.MAX_ROWS} filas como mucho"
    return _parse_lines(value, flowchart.parse_row, flowchart.MAX_ROWS, too_many)


def _parse_lines[T](
    value: MultilineValue, parse: Callable[[str], T], limit: int, too_many: str
) -> list[T]:
    """Parse each non-empty line of a value.

    More than `limit` lines are an error, with the message `too_many`.
    """
    parsed = []
    for line in value.non_empty_lines:
        with add_line_number_to_errors(line) as text:
            parsed.append(parse(text))
            if len(parsed) > limit:
                raise LessonSyntaxError(too_many)
    return parsed
