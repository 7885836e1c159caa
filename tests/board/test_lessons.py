"""The files of the lessons, and when a step counts as done."""

import json
import re
import sys
import time
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

from terminal.config import ROOT, KitError
from tools.board.validation import MAX_EVENTS
from tools.lessons import excerpts, page, parser, waiting
from tools.lessons.conditions import KEYWORDS, ConditionChecker
from tools.lessons.player import BROKER_HINTS, StepPlayer
from tools.lessons.progress import Progress
from tools.trace.log.entries import (
    DEAD,
    DONE,
    PUBLISHED,
    QUEUED,
    SURVIVED,
    ClientProgram,
    Queue,
    Snapshot,
    Step,
)

[EXAMPLE] = re.findall(
    r"```ini\n(.*?)```", (ROOT / "docs/docentes/lecciones.md").read_text("utf-8"), re.S
)


def lesson_of(tmp_path, text, encoding="utf-8"):
    (tmp_path / "mía.ini").write_text(text, encoding=encoding)
    return parser.read(tmp_path / "mía.ini")


def player_of(name, *consumers):
    programs = tuple(ClientProgram(who, who, "consumer", f"{who}_queue") for who in consumers)
    return StepPlayer(parser.read(parser.FOLDER / name), 0, Snapshot(0, 0, "up", "", (), programs))


@pytest.mark.parametrize("file", page.PAGES, ids=lambda file: file.name)
def test_each_page_of_the_laboratory_has_the_words_of_its_lesson(file):
    """python -m tools.lessons.page writes them there."""
    text = file.read_text(encoding="utf-8")
    assert (
        page.insert_lesson_texts(text.replace("**Predice.** ", "**Predice.** Otra cosa. ")) == text
    )


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_example_of_the_page_is_read_as_editors_save_it(tmp_path, encoding):
    [step] = lesson_of(tmp_path, EXAMPLE, encoding).steps
    assert [task.action["do"] for task in step.tasks] == ["publish", "cut"]


@pytest.mark.parametrize(
    "text, words",
    [
        ("", "ningún paso"),
        ("hola", "línea 1"),
        ("[a]\nhola", "línea 2"),
        ("[a]\n[a]", "línea 2"),
        ("[a]\nidae = x", "«idae»"),
        ("[a]\nhaz = bailar", "«bailar»"),
        ("[a]\nhaz = matar", "«matar»"),
        ("[a]\nhaz = publicar -> email: baila", "«email: baila»"),
        ("[a]\ncon = correo", "«correo»"),
        ("[a]\ncon = broker", "línea 2.*«broker»"),
        ("[a]\nhaz = suscribir email", "línea 2.*falta un nombre"),
        ("[a]\nhaz = enviar fanout=x", "línea 2.*falta una clave"),
        ("[a]\nsuscriptores =\n  uno\n  dos topic=", "línea 4.*falta una clave"),
        ('[a]\nhaz = publicar nombre="Ana', "nombre="),
        ("[lección]", "UTF-8"),
        ("[a]\ncon = " + "email, " * 51, "línea 2.*50 consumidores"),
        ("[a]\nhaz = publicar\n apuntes = y", "línea 3.*«apuntes»"),
        ("[lecion]\ntitulo = x\n[a]", "línea 1.*«lecion».*debe llamarse así"),
        ("# Nota\n[Portada]\npregunta = x\nrespuesta = y\n[a]", "línea 2.*«Portada»"),
        ("[a]\nidea = x\nIdea = y", "línea 3.*repetida"),
        ("[a]\ntitulo = x", "línea 2.*va en .lección"),
        ("[a]\nopciones =\n  uno\n  dos", "línea 2.*la correcta"),
        ("[a]\ncolas = stream", "línea 2.*«stream»"),
        ("[a]\nesquema = uno -> dos", "línea 2.*un título, dos puntos"),
        ("[a]\nesquema = Fila: uno", "línea 2.*de 2 a 4 cajas"),
        ("[a]\nesquema = Fila: uno -> *", "línea 2.*de 2 a 4 cajas"),
        ("[a]\nesquema = Fila: 1 -> 2 -> 3 -> 4 -> 5", "línea 2.*de 2 a 4 cajas"),
        ("[a]\nesquema = Fila: uno -> " + "x" * 61, "línea 2.*60 caracteres"),
        ("[a]\nesquema =" + "\n  Fila: uno -> dos" * 4, "línea 6.*3 filas"),
        ("[a]\nhaz = publicar\nesquema = Fila: uno -> dos", "línea 3.*no lleva «esquema»"),
        ("[leccion]\nesquema final = Fila: uno -> dos\n[a]", "línea 2.*«respuesta», que falta"),
        ("[leccion]\npor que =\nesquema = Fila: uno -> dos\n[a]", "línea 3.*que falta"),
    ],
)
def test_a_wrong_file_gets_a_sentence_that_says_where(tmp_path, text, words):
    with pytest.raises(KitError, match=f"mía.ini.*{words}"):
        lesson_of(tmp_path, text, "cp1252")


@pytest.mark.parametrize(
    "text, words",
    [
        ("haz =\n  publicar\n  publicar -> mi_cola: ack", "línea 4.*«mi_cola» no es del kit"),
        ("haz = $ python setup_queues.py -> correo listos 1", "línea 2.*«correo»"),
        ("\nhaz = publicar nivel=4", "línea 3.*de 1 a 3"),
        ("haz = publicar cuantos=0", f"línea 2.*de 1 a {MAX_EVENTS}$"),
        ("haz = publicar nombre=", "línea 2.*un nombre tiene"),
        (
            "idea = x\ncódigo = setup_queues.py: no_such_call(",
            "línea 3.*no está en setup_queues.py",
        ),
        ("haz = ritmo 20", "línea 2.*de 0 a 10"),
        ("haz = ritmo 1 veces=2", "línea 2.*falta el consumidor"),
        ("haz = reenviar email", "línea 2.*«email».*no se tiene en cuenta"),
        ("haz = parar email lento", "línea 2.*«lento».*no se tiene en cuenta"),
        ("haz = frenar email prefetch=1", "línea 2.*«prefetch=1»"),
        ("haz = simular unroutable email", "línea 2, «email».*«unroutable»"),
        ("haz = simular nombre=Ana", "línea 2.*«nombre=Ana»"),
        ("haz = parar email loyalty", "línea 2, «email» no puede ir junto con «loyalty»"),
        ("haz = publicar cuántos=2 cuántos=3", "línea 2, «cuántos=2»"),
        ("haz = ritmo 1 email", "línea 2, «email» necesita «veces»"),
        ("con = email lento atascado\nhaz = publicar", "línea 2, «lento»"),
        ("haz = publicar -> email: espera, email_queue: ack", "línea 2, «email: espera»"),
        ("haz = publicar -> email listos 1, email listos 2", "línea 2, «email listos 1»"),
        ("haz = publicar -> 2 eventos, 3 eventos", "línea 2, «2 eventos»"),
        ("haz = reiniciar -> broker parado, broker reiniciado", "línea 2, «broker parado»"),
        ("haz = publicar -> email_queue.retry.1s listos 1", "línea 2, «.retry.1s»"),
        ("haz = publicar -> exchange listos 0", "línea 2.*siempre 0"),
        ("haz = publicar -> bandeja 0", "línea 2.*«registrar»"),
        ("haz = arrancar email -> 3 eventos", "línea 2.*no publica"),
        ("haz = publicar ->", "línea 2.*ninguna condición"),
        ("haz = publicar\nsuscriptores = uno\n uno topic=a", "línea 4.*repite el nombre"),
        ("haz = publicar\ncontadores = siguen", "línea 3, «contadores»"),
        ("colas = classic", "línea 2, «colas».*«haz»"),
        ("opciones = * Sí\n No", "línea 2, «opciones»"),
        ("[lección] de hoy", "línea 2, «de hoy»"),
        ("[lección]\npregunta = ¿Y?", "línea 3, «pregunta» necesita «respuesta»"),
        ("pregunta = ¿Y?\n[lección]\npredice = ¿Qué?", "línea 4, «predice»"),
        ("haz = simular transient veces=2", "línea 2.*flaky"),
        ("haz = publicar -> 600 eventos, email: ack", "línea 2.*de 1 a 300"),
        ("haz = $ abre {gestión} → Queues", "línea 2.*parte del comando"),
        ("idea = x\n [Dos]\nhaz = publicar", "línea 3.*«.Dos.» lleva sangría"),
        ("idea = x\n haz = bailar", "línea 3.*«bailar».*se leen como texto"),
    ],
)
def test_a_doubtful_line_gets_a_warning_and_the_lesson_opens(tmp_path, text, words):
    lesson = lesson_of(tmp_path, f"[a]\n{text}")
    [warning] = lesson.warnings
    assert re.search(words, warning)
    assert len(lesson.steps) == 1


@pytest.mark.parametrize(
    "line",
    [
        "conn = pika.Connection(p)",
        "cola = email_queue",
        "nota = 10",
        "suscriptores = 3",
        "[5 minutos]",
        "[a]",
        "con = pika.Connection(p)",  # these begin with a key, but are not valid as one
        "código = print(1)",
        "título = Otro",
        "notas = otra vez",
        "haz = lo que puedas",
    ],
)
@pytest.mark.parametrize("layout", ["{notes}{task}", "{task}{notes}", "{notes}    Sigue.\n{task}"])
def test_an_indented_line_is_text(tmp_path, line, layout):
    keys = layout.format(notes=f"notas = Pizarra:\n    {line}\n", task="haz = publicar\n")
    [step] = lesson_of(tmp_path, f"[a]\n{keys}").steps
    assert step.notes.removesuffix("\nSigue.") == f"Pizarra:\n{line}"
    assert len(step.tasks) == 1


@pytest.mark.parametrize(
    "text, titles",
    [
        ("[lección]\ntítulo = x\n  [a]\n  idea = x\n  [b]\n  idea = y", ["a", "b"]),
        ("[a]\nidea = x\n [b]\nidea = y", ["a", "b"]),
        ("[Lección]\nhaz = publicar\n[b]", ["Lección", "b"]),
        ("[Lección]\npregunta = ¿Y?", ["Lección"]),
        ("[DEFAULT]\ncon = email\n[a]\n[DEFAULT]\nidea = x\n[b]", ["a", "b"]),
        ("[a]\nhaz = publicar\ncon = " + "email, " * 20, ["a"]),
    ],
)
def test_the_steps_that_an_earlier_version_found_are_found(tmp_path, text, titles):
    lesson = lesson_of(tmp_path, text)
    assert ([step.title for step in lesson.steps], lesson.warnings) == (titles, [])


@pytest.mark.parametrize(
    "above", ["haz = publicar", "pregunta = ¿Y?", "haz = publicar\n idea = Sí."]
)
@pytest.mark.parametrize("below", ["", "notas = Otra.", "[b]\nidea = Así:\n  cola = declarar()"])
@pytest.mark.parametrize("key", ["nota", "Ntoas"])
def test_a_misspelt_note_behind_a_stray_space_is_named_and_kept_private(
    tmp_path, above, key, below
):
    lesson = lesson_of(tmp_path, f"[a]\n{above}\n {key} = Secreto.\n    Y más.\n{below}")
    step = lesson.steps[0]
    assert "Secreto.\nY más." in step.notes and "Secreto" not in step.question + step.conclusion
    line = 3 + above.count("\n")
    assert lesson.warnings[0].startswith(f"línea {line}, «{key}» se lee como «notas»")


@pytest.mark.parametrize("above", ["idea = Sí.", "haz = publicar", "opciones =\n  * uno\n  dos"])
def test_a_stray_note_stays_private_where_indented_keys_are_read_as_text(tmp_path, above):
    code = "[b]\nidea = Así:\n    con = pika.Connection(p)"
    first, second = lesson_of(tmp_path, f"[a]\npregunta = ¿Y?\n{above}\n nota = No.\n{code}").steps
    assert first.notes == "No." and "No." not in f"{first.conclusion}{first.choices.texts}"
    assert second.conclusion == "Así:\ncon = pika.Connection(p)"


@pytest.mark.parametrize("key, field", [("idea", "conclusion"), ("notas", "notes")])
@pytest.mark.parametrize("line", ["  nota = 7", "\tnota = 7", " cola = quorum", " preguntas = 3"])
def test_a_text_that_resembles_a_key_stays_whole_and_is_named(tmp_path, key, field, line):
    lesson = lesson_of(tmp_path, f"[a]\n{key} = Mira:\n{line}\n haz = publicar")
    [step], [warning] = lesson.steps, lesson.warnings
    assert (getattr(step, field), len(step.tasks)) == (f"Mira:\n{line.strip()}", 1)
    assert warning.startswith("línea 3, ") and "es texto" in warning


@pytest.mark.parametrize(
    "text",
    [
        "opciones =\n    * uno\n nota = 7\n    dos",
        "opciones =\n nota = 7\n * nota = 8",
        "opciones = * uno\n nota = 7",
        "haz = publicar\n con = email\nopciones = * uno\n nota = 7",
        "idea = Calcula:\n nota = 7\n y luego publica.",
        "idea = Calcula:\n nota = 7\n con = pika.Connection(p)",
        "idea = Calcula:\n primero\n nota = 7",
    ],
)
def test_a_line_amid_a_text_or_a_list_is_no_stray_note(tmp_path, text):
    [step] = lesson_of(tmp_path, f"[a]\npregunta = ¿Y?\n{text}").steps
    assert not step.notes and "nota = 7" in [*step.choices.texts, *step.conclusion.split("\n")]


def test_a_misspelt_key_of_one_step_turns_no_note_of_another_into_a_key(tmp_path):
    text = "[a]\ncon = email\n has = publicar\n[b]\nnotas = Di:\n    ideas = Secreto."
    step = lesson_of(tmp_path, text).steps[1]
    assert (step.notes, step.conclusion) == ("Di:\nideas = Secreto.", "")


@pytest.mark.parametrize("above", ["con = email", "colas = classic", "empieza = de cero"])
def test_a_misspelt_key_that_cannot_be_text_is_named_and_read_as_that_key(tmp_path, above):
    lesson = lesson_of(tmp_path, f"[a]\n{above}\n has = publicar")
    assert len(lesson.steps[0].tasks) == 1
    assert lesson.warnings == ["línea 3, «has» se lee como la clave «haz»"]


def test_the_tasks_and_consumers_that_an_earlier_version_read_are_read(tmp_path):
    lesson = lesson_of(
        tmp_path,
        "[a]\ncon = email\n  atascado, loyalty\n  analytics\n"
        'haz = publicar cuántos=5000 nombre="A → B" -> email listos 5000',
    )
    [step] = lesson.steps
    assert [(each["consumer"], each.get("pace")) for each in step.consumers] == [
        ("email", "stuck"),
        ("loyalty", None),
        ("analytics", None),
    ]
    assert step.tasks[0].action == {"do": "publish", "count": 5000, "level": 3, "nombre": "A → B"}
    assert lesson.warnings == []


def test_consumers_without_a_comma_between_them_keep_their_own_options(tmp_path):
    lesson = lesson_of(tmp_path, "[a]\ncon = lento email loyalty atascado email\nhaz = publicar")
    consumers = [(each["consumer"], each.get("pace")) for each in lesson.steps[0].consumers]
    assert consumers == [("email", "slow"), ("loyalty", "stuck"), ("email", None)]
    assert lesson.warnings == []


@pytest.mark.parametrize("messages, is_done", [("", False), ("aab", False), ("abc", True)])
def test_a_number_of_events_without_a_path_counts_those_that_are_published(
    tmp_path, messages, is_done
):
    lesson = lesson_of(tmp_path, "[a]\nhaz = publicar cuántos=3 -> 3 eventos")
    player = StepPlayer(lesson, 0, Snapshot(0, 0, "up", "", (), ()))
    player.handle_trace_entry(Step(0, 0, "c", "old", "old", "", DONE, "queue:email_queue", ""))
    for name in messages:
        player.handle_trace_entry(Step(0, 0, name, name, name, "", PUBLISHED, "exchange:x", ""))
    player.complete_satisfied_tasks()
    assert player.is_done == is_done


def test_each_publishing_task_counts_its_own_publications_also_of_one_body(tmp_path):
    tasks = "\n  publicar cuántos=3 -> 3 eventos\n  publicar cuántos=2 -> 2 eventos"
    player = StepPlayer(
        lesson_of(tmp_path, f"[a]\nhaz ={tasks}"), 0, Snapshot(0, 0, "up", "", (), ())
    )
    for number in range(5):
        assert not player.is_done
        first = Step(
            0, 0, f"a{number}", "hola", "hola", "", PUBLISHED, "exchange:x", "", publisher="1"
        )
        player.handle_trace_entry(first)
        player.handle_trace_entry(replace(first, copy=f"b{number}", first_copy=first.copy))
        player.complete_satisfied_tasks()
    assert player.is_done


def test_a_lesson_is_read_as_people_type_it(tmp_path):
    lesson = lesson_of(
        tmp_path,
        "[Leccion]\ntitulo = Una\n[Paso]\n"
        "Haz = Publicar Cuantos=2 → Email: Ack, loyalty_queue listos 2,"
        " dead_letter_queue listos 0\n"
        "  Ritmo 1,5 -> efimera consumidores 1+\n"
        "idea = Llega.\n notas = Que voten.\n",
    )
    [step] = lesson.steps
    publish, rate = step.tasks
    assert (lesson.title, step.conclusion, step.notes) == ("Una", "Llega.", "Que voten.")
    assert publish.action == {"do": "publish", "count": 2, "level": 3}
    assert publish.until.paths == {"email": ["ack"]}
    assert publish.until.counts == {"loyalty listos": "2", "fallidos listos": "0"}
    assert (rate.action["rate"], rate.until.counts) == (1.5, {"efímera consumidores": "1+"})


@pytest.mark.parametrize(
    "start", ["[a]\nhaz = $ python cupones.py", "[lección]\notras colas = cupones\n[a]\nhaz ="]
)
def test_a_lesson_may_name_the_queue_of_a_program_of_its_own(tmp_path, start):
    lesson = lesson_of(tmp_path, f"{start}\n  publicar -> cupones_queue: ack")
    assert lesson.steps[0].tasks[-1].until.paths == {"cupones": ["ack"]}
    assert lesson.warnings == []


def test_a_flowchart_keeps_its_outcome_to_itself_until_the_question_is_answered(tmp_path):
    lesson = lesson_of(tmp_path, "[a]\npregunta = ¿Y?\nesquema = Sin ack: Muere → Vuelve -> * Sale")
    player = StepPlayer(lesson, 0, Snapshot(0, 0, "up", "", (), ()))

    def boxes():
        [row] = player.status()["flowchart"]
        assert row["title"] == "Sin ack"
        return [(box["text"], box["outcome"]) for box in row["boxes"]]

    assert boxes() == [("Muere", ""), ("?", "unknown")]
    player.handle_continue_button()
    assert boxes() == [("Muere", ""), ("Vuelve", ""), ("Sale", "good")]


def test_a_step_with_only_text_keeps_the_queues_and_the_code_before_it():
    lesson = parser.read(parser.FOLDER / "01-dos-consumidores.ini")
    status = StepPlayer(lesson, 3, Snapshot(0, 0, "up", "", (), ())).status()
    assert (status["queues"], status["hides_diagram"]) == (["analytics", "email", "loyalty"], False)
    assert "queue_bind" in status["code"][-1]["lines"][0]["text"]


def lines_run_by(function):
    """Return how many lines of Python a call runs. Each round of a loop counts."""
    count = 0

    def trace(*_):
        nonlocal count
        count += 1
        return trace

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        function()
    finally:
        sys.settrace(previous)
    return count


LONG_LESSONS = {  # "N" stands for the number of each repetition
    "steps": ("", "[paso N]\nidea = x\n"),
    "tasks": ("[a]\nhaz =\n", " > Sigue.\n publicar\n"),
    "queues": (
        "[lección]\notras colas =\n",
        " colaN\n",
        "[a]\nhaz =\n",
        " parar email -> colaN listos 0\n",
    ),
    "inherited tasks": ("[DEFAULT]\nhaz =\n", " publicar -> email: ack\n", "", "[paso N]\n"),
}


@pytest.mark.slow
@pytest.mark.parametrize("kind", LONG_LESSONS)
def test_the_work_for_a_long_lesson_grows_no_faster_than_the_lesson(tmp_path, kind):
    def read_and_play(size):
        text = "".join(
            "".join(part.replace("N", str(n)) for n in range(size)) if index % 2 else part
            for index, part in enumerate(LONG_LESSONS[kind])
        )
        steps = lesson_of(tmp_path, text).steps
        for number in range(1 if kind == "inherited tasks" else len(steps)):
            lesson = parser.read(tmp_path / "mía.ini")  # as the board does for each step
            player = StepPlayer(lesson, number, Snapshot(0, 0, "up", "", (), ()))
            while player.status()["go_on"]:
                player.handle_continue_button()

    small, large = (lines_run_by(partial(read_and_play, size)) for size in (50, 200))
    assert large < 4.2 * small


def test_the_progress_of_a_long_lesson_compares_each_title_once(tmp_path):
    class Title(str):
        comparisons = 0
        __hash__ = str.__hash__

        def __eq__(self, other):
            Title.comparisons += 1
            return super().__eq__(other)

    titles = [f"paso {number}" for number in range(200)]
    (tmp_path / "lecciones.json").write_text(json.dumps({"mía.ini": titles}))
    lesson = parser.Lesson("mía.ini", "", {}, [parser.LessonStep(Title(t)) for t in titles], [])
    progress = Progress(tmp_path)
    progress.mark_completed(lesson, 0)
    assert all(progress.completion_by_step(lesson))
    assert Title.comparisons <= len(titles) + 3  # saving compares the step and the position


def test_a_lesson_that_was_edited_is_read_again(tmp_path):
    for word in "uno", "dos":
        assert lesson_of(tmp_path, f"[a]\nidea = {word}").steps[0].conclusion == word


def test_a_file_over_1_mb_is_refused(tmp_path):
    with pytest.raises(KitError, match="más de 1 MB"):
        lesson_of(tmp_path, "[a]\nidea = x\n" + " y\n" * 400_000)


@pytest.mark.parametrize("file", parser.files(), ids=lambda file: file.name)
def test_each_step_of_the_kit_has_choices_and_its_lines_are_still_in_the_scripts(file):
    lesson = parser.read(file)
    assert lesson.warnings == []
    for step in lesson.steps:
        assert bool(step.choices.texts) == bool(step.question), step.title
        assert step.code or not step.tasks, step.title
        for excerpt in step.code:
            lines = [line["text"] for line in excerpt.read()["lines"]]
            assert lines and '"""' not in "".join(lines), excerpt


@pytest.mark.parametrize(
    "name",
    [
        ".env",
        "../secret.py",
        "common/../.env",
        pytest.param(str(ROOT / "kit.py"), id="absolute"),
        "mío.py",
        "common/x.py",
    ],
)
def test_a_lesson_shows_no_file_but_the_source_of_the_kit(tmp_path, monkeypatch, name):
    root = tmp_path / "kit"
    (root / "common").mkdir(parents=True)
    for file in root / ".env", root / "mío.py", tmp_path / "secret.py":
        file.write_text("password")
    with suppress(OSError):  # Windows allows few users to make a link
        (root / "common" / "x.py").symlink_to(root / ".env")
    monkeypatch.setattr(excerpts, "ROOT", root)
    with pytest.raises(KitError, match=r"línea 2.*no es un archivo de código del kit"):
        lesson_of(tmp_path, f"[a]\ncódigo = {name}: password")


def test_a_step_whose_lines_a_student_has_removed_is_still_played(tmp_path):
    lesson = lesson_of(tmp_path, "[a]\ncódigo = setup_queues.py: no such line\nhaz = publicar")
    [excerpt] = StepPlayer(lesson, 0, Snapshot(0, 0, "up", "", (), ())).status()["code"]
    assert (excerpt["file"], excerpt["lines"]) == ("setup_queues.py", [])


@pytest.mark.parametrize("pressed, button", [("kill", "Arrancar"), ("restart", "Reiniciar")])
def test_a_broker_that_is_down_is_started_first_unless_it_is_restarting(tmp_path, pressed, button):
    lesson = lesson_of(tmp_path, "[a]\nhaz = reiniciar -> broker reiniciado")
    player = StepPlayer(lesson, 0, Snapshot(0, 0, "up", "", (), ()))
    player.handle_action_button({"do": "broker", "act": pressed})
    player.handle_trace_entry(Snapshot(1, 0, "down", "", (), ()))
    assert player.status()["button"] == f"{button} el broker"


@pytest.mark.parametrize("messages, is_done", [("aaa", True), ("aba", False)])
def test_the_paths_of_a_task_must_be_those_of_one_event(messages, is_done):
    player = player_of("01-dos-consumidores.ini", "email", "loyalty")
    for who, message in zip(("email", "loyalty", "analytics"), messages):
        for state in QUEUED, DONE:
            player.handle_trace_entry(
                Step(0, 0, who, message, message, "", state, f"queue:{who}_queue", "")
            )
    player.complete_satisfied_tasks()
    assert player.is_done == is_done


@pytest.mark.parametrize("reason, is_done", [(SURVIVED, True), ("", False)])
def test_a_message_has_survived_a_restart_only_if_its_step_has_that_reason(
    tmp_path, reason, is_done
):
    lesson = lesson_of(tmp_path, "[a]\nhaz = reiniciar -> email: sigue")
    player = StepPlayer(lesson, 0, Snapshot(0, 0, "up", "", (), ()))
    player.handle_trace_entry(
        Step(0, 0, "c", "m", "m", "", QUEUED, "queue:email_queue", "", reason=reason)
    )
    player.complete_satisfied_tasks()
    assert player.is_done == is_done


@pytest.mark.parametrize(
    "consumers, words",
    [(["email"], "necesita a loyalty"), (["email", "loyalty", "analytics"], "es sin analytics")],
)
def test_a_consumer_too_few_or_too_many_is_named(consumers, words):
    assert words in player_of("01-dos-consumidores.ini", *consumers).status()["detour"]


@pytest.mark.parametrize(
    "keys, is_named",
    [
        ("con = email lento\nhaz = publicar", True),
        ("con = email prefetch=1\nhaz = parar email", True),
        ("haz = arrancar email atascado", True),
        ("con = email\nhaz = publicar", False),
        ("con = email lento\nhaz = arrancar email", False),
        ("con = email lento\nhaz = $ python email_consumer_simple.py", False),
    ],
)
def test_a_second_consumer_in_a_terminal_is_named_if_it_spoils_the_step(tmp_path, keys, is_named):
    programs = tuple(
        ClientProgram("", "", "consumer", "email_queue", ours) for ours in (True, False)
    )
    snapshot = Snapshot(0, 0, "up", "", (), programs)
    player = StepPlayer(lesson_of(tmp_path, f"[a]\n{keys}"), 0, snapshot)
    assert ("otro email en una terminal" in player.status()["detour"]) == is_named


@pytest.mark.parametrize(
    "task, state, replays, words, command",
    [
        ("reenviar -> email: reenviado ack", DEAD, 1, "no está arreglada", "arregla"),
        ("reenviar -> email: reenviado ack", DEAD, 3, "ya no se reenvía", ""),
        ("reenviar -> email: reenviado ack", DEAD, 0, "^$", ""),  # somebody has only looked at it
        ("reenviar -> email: reenviado fallido", DEAD, 1, "^$", ""),
        ("publicar -> email: espera fallido", DONE, 0, "necesita que falle", ""),
        ("publicar -> loyalty: espera fallido", DONE, 0, "^$", ""),
    ],
)
def test_an_event_that_ends_the_wrong_way_is_named(tmp_path, task, state, replays, words, command):
    lesson = lesson_of(tmp_path, f"[a]\nhaz = $ arregla\n  {task}")
    player = StepPlayer(lesson, 0, Snapshot(0, 0, "up", "", (), ()))
    player.handle_continue_button()
    player.handle_trace_entry(
        Step(0, 0, "c", "m", "m", "", state, "queue:email_queue", "", replays=replays)
    )
    assert re.search(words, player.status()["detour"])
    assert player.status()["command"] == command
    player.handle_continue_button()
    assert not player.is_done and not player.status()["command"]


def test_a_task_is_not_overdue_when_the_user_has_just_repeated_the_command(tmp_path, monkeypatch):
    lesson = lesson_of(tmp_path, "[a]\nhaz = $ arregla\n  reenviar -> email: reenviado ack")
    player = StepPlayer(lesson, 0, Snapshot(0, 0, "up", "", (), ()))
    player.handle_continue_button()
    player.handle_action_button({"do": "replay"})
    player.handle_trace_entry(
        Step(0, 0, "c", "m", "m", "", DEAD, "queue:email_queue", "", replays=1)
    )
    monkeypatch.setattr("tools.lessons.player.TASK_TIMEOUT_S", 0)  # The command takes a while.
    player.handle_continue_button()
    assert not player.status()["detour"]


@pytest.mark.parametrize(
    "changed, words",
    [({"consumer": "all"}, "para todos; repítelo solo para email"), ({"count": 2}, "«Cuántos»")],
)
def test_a_changed_field_is_named_until_it_is_done_right(changed, words):
    player = player_of("05-reintento.ini", "email", "loyalty")
    player.handle_action_button(player.current_task.action | changed)
    assert words in player.status()["detour"]
    player.handle_action_button(player.current_task.action)
    assert not player.status()["detour"]


@pytest.mark.parametrize(
    "conditions, program, words",
    [
        (
            "pedidos listos 12+, envios listos 0",
            ClientProgram("p", "almacén", "consumer", "pedidos_queue"),
            r"que los mensajes listos en pedidos_queue sean 12 o más \(ahora hay 0\)\. .*almacén",
        ),
        (
            "3 eventos, pedidos: recibe ack",
            ClientProgram("p", "envios", "consumer", "envios_queue"),
            r"se entregue y reciba el ack en pedidos_queue \(van 0 de 3\)\. Nadie lee de pedidos",
        ),
        ("publicadores 0", ClientProgram("p", "altas", "publisher"), "publicadores sean 0.*altas"),
        ("cupones: llega", ClientProgram("p", "altas", "publisher"), "no ve cupones_queue"),
    ],
)
def test_an_overdue_task_says_what_it_waits_for_and_what_is_in_its_way(
    tmp_path, monkeypatch, conditions, program, words
):
    lesson = lesson_of(tmp_path, f"[a]\nhaz = $ python mio.py -> {conditions}")
    before = Snapshot(0, 0, "up", "", (Queue("pedidos_queue"),), (replace(program, id="earlier"),))
    player = StepPlayer(lesson, 0, before)
    with monkeypatch.context() as patch:
        patch.setattr("tools.lessons.player.TASK_TIMEOUT_S", 0)
        assert not player.status()["detour"]  # the user has done nothing yet
    player.handle_trace_entry(replace(before, programs=(program,)))
    assert not player.status()["detour"]  # it would give the answer away
    monkeypatch.setattr("tools.lessons.player.TASK_TIMEOUT_S", 0)
    assert re.search(words, player.status()["detour"])


def test_each_task_of_each_lesson_can_say_what_it_waits_for():
    observer = ConditionChecker(Snapshot(0, 0, "up", "", (), ()))
    steps = [step for file in parser.files() for step in parser.read(file).steps]
    for conditions in (task.until for step in steps for task in step.tasks if task.until):
        assert bool(
            waiting.describe_unmet_conditions(conditions, observer)
        ) != observer.are_all_met(conditions)
    assert set(waiting.VERBS) == set(KEYWORDS)


def test_progress_outlives_the_board_and_a_damaged_file(tmp_path):
    lesson = parser.read(parser.FOLDER / "12-demasiados.ini")
    (tmp_path / "lecciones.json").write_text("[1")
    Progress(tmp_path).mark_completed(lesson, 1)
    assert Progress(tmp_path).completion_by_step(lesson) == [False, True, False]


@pytest.mark.parametrize(
    "stored, step",
    [
        ({"mía.ini": ["a"]}, 1),
        ({"mía.ini": ["a", "c"]}, 1),
        ({"mía.ini": ["a", "b", "c"]}, 0),
        ({"mía.ini": ["a"], "positions": {"mía.ini": "c"}}, 2),
        ({"mía.ini": ["a"], "positions": {"mía.ini": "renamed"}}, 1),
        ({"mía.ini": ["a"], "positions": ["damaged"]}, 1),
    ],
)
def test_stored_progress_says_where_a_lesson_goes_on(tmp_path, stored, step):
    (tmp_path / "lecciones.json").write_text(json.dumps(stored))
    assert Progress(tmp_path).step_to_resume(lesson_of(tmp_path, "[a]\n[b]\n[c]")) == step


def test_a_task_that_needs_the_broker_down_waits_for_that_and_for_the_outbox(tmp_path):
    lesson = lesson_of(tmp_path, "[a]\nhaz = registrar -> broker parado, bandeja 1")
    player = StepPlayer(lesson, 0, Snapshot(0, 0, "up", "", (), ()))
    player.record_outbox_size(1)
    player.complete_satisfied_tasks()
    assert player.status()["button"] == "Matar el broker"
    player.record_outbox_size(0)
    player.handle_trace_entry(Snapshot(1, 0, "down", "", (), ()))
    assert (player.status()["button"], player.status()["detour"]) == ("Registrar a Ana", "")
    player.record_outbox_size(1)
    player.complete_satisfied_tasks()
    assert player.is_done


def with_ready(ready, broker="up"):
    queue = Queue("email_queue", ready, retries=(Queue("email_queue.retry.1s"),))
    return Snapshot(0, 0, broker, "", (queue,), ())


@pytest.mark.parametrize("expected", ["10", "10+", "suben"])
@pytest.mark.parametrize("kept, is_done", [(2, False), (10, True)])
def test_ready_messages_complete_a_task_only_once_the_broker_has_counted_them(
    tmp_path, expected, kept, is_done
):
    lesson = lesson_of(tmp_path, f"[a]\nhaz = publicar -> email listos {expected}")
    player = StepPlayer(lesson, 0, with_ready(0), broker_counts={"email_queue": 0})
    player.handle_trace_entry(with_ready(0))
    assert not player.awaits_broker_counts
    player.handle_trace_entry(with_ready(10))
    assert player.awaits_broker_counts and not player.is_done
    player.handle_broker_counts({"email_queue": kept, "email_queue.retry.1s": 8})
    player.handle_trace_entry(with_ready(kept))
    assert (player.is_done, player.awaits_broker_counts) == (is_done, False)


def test_a_count_from_before_a_restart_says_nothing_about_what_has_survived(tmp_path):
    lesson = lesson_of(tmp_path, "[a]\nhaz = reiniciar -> broker reiniciado, email listos 10")
    player = StepPlayer(lesson, 0, with_ready(10), broker_counts={"email_queue": 10})
    for broker in "down", "up":
        player.handle_trace_entry(with_ready(10, broker))
    assert not player.is_done
    player.handle_broker_counts({"email_queue": 10})
    assert player.is_done


def test_a_stopped_broker_is_not_asked_for_a_count(tmp_path):
    lesson = lesson_of(tmp_path, "[a]\nhaz = matar broker -> broker parado, email listos 3")
    player = StepPlayer(lesson, 0, with_ready(3))
    player.handle_trace_entry(with_ready(3, "down"))
    assert player.is_done


@pytest.mark.parametrize("kill", ["matar broker", "matar broker -> broker parado"])
@pytest.mark.parametrize(
    "task, button, is_done",
    [
        ("registrar -> bandeja 1", "Registrar a Ana", True),
        ("registrar -> bandeja 1+, email consumidores 0", "Registrar a Ana", True),
        ("registrar", "Registrar a Ana", False),
        ("$ python mio.py", "", False),
        ("registrar -> email: ack, bandeja 0", "Arrancar el broker", False),
        ("publicar", "Arrancar el broker", False),
        ("$ python kit.py broker up -> email listos 0", "Arrancar el broker", False),
    ],
)
def test_a_killed_broker_stays_down_until_a_task_needs_it(tmp_path, kill, task, button, is_done):
    player = StepPlayer(lesson_of(tmp_path, f"[a]\nhaz = {kill}\n  {task}"), 0, with_ready(0))
    player.handle_trace_entry(with_ready(0, "down"))
    if player.status()["task"] == 0:
        assert not player.status()["detour"]
        player.handle_continue_button()
    assert player.status()["button"] == button
    player.record_outbox_size(1)
    player.complete_satisfied_tasks()
    assert player.is_done == is_done


@pytest.mark.parametrize("verb, act", [("arrancar broker", "start"), ("reiniciar", "restart")])
def test_a_slow_start_of_the_broker_is_awaited_and_no_consumer_is_blamed(
    tmp_path, monkeypatch, verb, act
):
    player = StepPlayer(lesson_of(tmp_path, f"[a]\nhaz = {verb} -> email: ack"), 0, with_ready(1))
    player.handle_trace_entry(with_ready(1, "down"))
    player.handle_action_button({"do": "broker", "act": act})
    pressed_at = time.monotonic()

    def panel_after(seconds):
        monkeypatch.setattr(
            "tools.lessons.player.time", SimpleNamespace(monotonic=lambda: pressed_at + seconds)
        )
        status = player.status()
        return status["under_way"], status["detour"]

    assert panel_after(25) == (True, "") and "arranque… 25 s" in player.status()["awaited"]
    assert panel_after(95)[1].endswith(waiting.NO_BROKER_HINT)
    player.handle_trace_entry(with_ready(1))
    assert panel_after(100) == (True, "")  # The consumer is connecting again.
    assert "arranca su consumidor" in panel_after(120)[1]


@pytest.mark.parametrize(
    "task, button", [("publicar", "Publicar un evento"), ("reiniciar", "Reiniciar el broker")]
)
def test_the_start_that_the_panel_offers_for_a_killed_broker_is_awaited(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, task: str, button: str
) -> None:
    clock = SimpleNamespace(monotonic=lambda: 0)
    monkeypatch.setattr("tools.lessons.player.time", clock)
    player = StepPlayer(lesson_of(tmp_path, f"[a]\nhaz = {task} -> email: ack"), 0, with_ready(0))
    offer = (False, "Arrancar el broker", BROKER_HINTS["down"][0])

    def panel() -> tuple[bool, str, str]:
        status = player.status()
        return status["under_way"], status["button"], status["detour"]

    player.handle_trace_entry(with_ready(0, "down"))
    assert panel() == offer
    player.handle_action_button(dict(player.status()["next_order"]))
    clock.monotonic = lambda: 25
    assert panel() == (True, button, "")
    assert player.status()["awaited"] == "Esperando a que el broker arranque… 25 s"
    clock.monotonic = lambda: 95
    assert panel() == offer
    player.handle_trace_entry(with_ready(0))
    assert panel() == (False, button, "") and not player.status()["awaited"]
    player.handle_trace_entry(with_ready(0, "down"))
    assert panel() == offer


def interrupted_lessons(folder: Path) -> list[str]:
    """Return the number of each lesson that a new board takes for interrupted."""
    lessons = map(parser.read, parser.files())
    return [lesson.name[:2] for lesson in filter(Progress(folder).is_interrupted, lessons)]


def test_the_lesson_that_was_played_last_is_interrupted_until_the_class_is_prepared(
    tmp_path: Path,
) -> None:
    lessons = [*map(parser.read, parser.files())]
    assert interrupted_lessons(tmp_path) == []
    for number, step in (0, 1), (3, 0), (0, 1), (3, 0):
        Progress(tmp_path).mark_reached(lessons[number], step)
        assert interrupted_lessons(tmp_path) == [f"{number:02}"]
    Progress(tmp_path).rewind(lessons)
    assert interrupted_lessons(tmp_path) == []
    assert not any(map(Progress(tmp_path).step_to_resume, lessons))
    Progress(tmp_path).mark_reached(lessons[3], 0)
    assert interrupted_lessons(tmp_path) == ["03"]


def test_a_lesson_that_has_ended_with_a_skipped_step_is_not_interrupted(tmp_path: Path) -> None:
    lesson = parser.read(parser.FOLDER / "10-tres-maneras.ini")
    for number in 0, 1, 3, 4, 5:
        Progress(tmp_path).mark_completed(lesson, number)
    assert interrupted_lessons(tmp_path) == [] and Progress(tmp_path).has_ended(lesson)


@pytest.mark.parametrize(
    "position, step, interrupted",
    [("Rómpelo", 1, ["03"]), ("En colas clásicas", 0, []), (None, 1, [])],
    ids=["left", "rewound", "ended"],
)
def test_progress_of_version_15_goes_on_at_the_same_step(
    tmp_path: Path, position: str | None, step: int, interrupted: list[str]
) -> None:
    first, third = (parser.read(parser.files()[number]) for number in (0, 3))
    stored = {
        third.name: ["En colas clásicas", "Pregunta"],
        "positions": {first.name: "Reenviar", third.name: position},
    }
    (tmp_path / "lecciones.json").write_text(json.dumps(stored))
    assert [*map(Progress(tmp_path).step_to_resume, (first, third))] == [4, step]
    assert interrupted_lessons(tmp_path) == interrupted
