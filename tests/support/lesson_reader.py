"""A reader who plays a lesson in a browser, following only the instructions on the page."""

import re
import shlex

from tests.support.browser import PROJECTOR, SCREENS, check_layout, expect
from tests.support.waiting import wait_until
from tools.lessons import parser

LESSONS = {lesson.name: lesson for lesson in map(parser.read, parser.files())}
WAIT_S = 120  # a broker restarts on a busy machine
MAX_CONTROLS = 12
PANEL = """() => {
    const shown = (id) => byId(id).checkVisibility() ? byId(id).innerText : "";
    const isBusy = byId("go").getAttribute("aria-disabled") === "true";
    return !byId("lesson").inert && !isBusy && {
        button: shown("go"),
        command: document.querySelector("#lesson-command code")?.textContent ?? "",
        ...Object.fromEntries(["number", "question", "verdict", "text", "instruction", "done"]
            .map((name) => [name, shown(`lesson-${name}`)])),
    };
}"""
BROKEN_LINES_OF_CODE = """() => [...document.querySelectorAll("#code code")]
    .filter((line) => line.offsetHeight > 1.6 * parseFloat(getComputedStyle(line).lineHeight))
    .map((line) => line.textContent)"""
# The dots count as one control, because they are one stop of the Tab key.
CONTROLS = """() => [...(document.querySelector("dialog[open]") ?? document)
    .querySelectorAll("button, a, input, select")]
    .filter((each) => each.checkVisibility({visibilityProperty: true}) && each.tabIndex >= 0)
    .map((each) => each.className)"""
LAST_BUTTONS = ("Continuar", "Terminar la lección")
# What the diagram must say at the end of a step, by the numbers of the lesson and of the step
PICTURES = {
    "02-01": ("cola durable", r"Ana \w+ procesado"),
    "03-00": (
        "cola clásica",
        "10 antes del reinicio, 5 después",
        "5 perdidos",
        "10 enviados, sin confirmación",
    ),
    "03-01": ("cola quorum", "10 listos", "10 antes del reinicio, 10 después"),
    "04-00": (r"\d+ confirmados", r"^(?![\s\S]*antes del reinicio)"),
    "06-00": ("volvió sin ack", "1 mensaje fallido"),
    "07-00": (r"(\w+) procesado[\s\S]*\1 duplicado", "100 puntos"),
    "07-02": (r"(\w+) procesado[\s\S]*\1 duplicado", "100 puntos"),
    "08-00": ("falló (4 veces|en el intento 4)", "reenviado, procesado"),
    "09-00": (r"Noa \w* ?volvió sin ack\s+Noa \w* ?procesado",),
    "10-00": ("predeterminado", "rechazado 50 veces", "1 listo"),
    "10-01": (
        "predeterminado",
        r"Pausas entre las entregas:\s[^·]+ · [^·]+ · \d",
    ),
    "10-02": (r"Pausas entre las entregas:\s[\d,]+ s · [\d,]+ s · [\d,]+ s",),
    "10-03": (r"retry\.1s\s+1 vez\s+…retry\.2s\s+1 vez\s+…retry\.4s\s+1 vez",),
    "11-00": (r"falló (4 veces|en el intento 4)[\s\S]*reenviado, ack",),
    "13-01": (r"cupones_queue\s+vacía",),
    "14-03": ("última clave: pago.tarjeta.fallido", "1 sin cola"),
    "15-01": ("2 usuarios guardados", "Bandeja de salida vacía"),
}
# What the consumers of each queue must have settled by then, from top to bottom
SETTLED = {
    "00-04": ["8 fallos", "1 procesado"],
    "06-00": ["1 fallo, 6 volvieron sin ack"],
    "10-01": ["4 rechazos"],
    "13-01": ["1 procesado"] * 3,
    "13-02": ["2 procesados"] * 3 + ["1 ack"],
    "15-01": ["2 procesados"],
}


class Reader:
    def __init__(self, page, kit, board):
        self.page, self.kit, self.board = page, kit, board
        self.terminal = self.mail = None
        page.goto(board.url)

    def press(self, name):
        """Press a button, and confirm what it deletes. Return the question, if there was one."""
        with self.page.expect_response("**/do", timeout=WAIT_S * 1000) as answer:
            self.page.get_by_role("button", name=name).click()
        if question := answer.value.json().get("question"):
            self.press("Sí, vaciarlas")
        return question

    def open(self, name, step=0):
        self.board.page.agree(do="lesson", lesson=name, step=step)
        self.page.reload()
        self.is_at(step)

    def is_at(self, step):
        wait_until(lambda: f"Paso {step + 1} de" in self.panel()["number"], "the step", self.text)

    def panel(self):
        """Return the texts of the lesson's panel, once it is no longer waiting for anything."""
        return self.page.wait_for_function(PANEL, timeout=WAIT_S * 1000, polling=50).json_value()

    def text(self):
        return self.page.inner_text("body") + (self.terminal.text() if self.terminal else "")

    def play_step(self, name=""):
        """Return False if the step cannot be completed on this version of the broker."""
        while self.panel()["button"] not in LAST_BUTTONS:
            self.look(name)
            if not self.do_task():
                return False
        return True

    def look(self, name, screen=PROJECTOR):
        """Check that the page is calm and that all of it can be read."""
        page = self.page
        check_layout(page, name, screen)
        expect(page.locator("#lesson-detour")).to_be_empty()
        assert screen is not PROJECTOR or not page.evaluate(BROKEN_LINES_OF_CODE)
        assert len(page.evaluate(CONTROLS)) <= MAX_CONTROLS
        assert sum("primary" in classes for classes in page.evaluate(CONTROLS)) <= 1

    def sees(self, step, *patterns):
        """Check that the diagram says these things, or that the step's flowchart replaces it."""
        boxes = [box["text"] for row in step.flowchart for box in row["boxes"]]
        expect(self.page.locator("#flowchart li")).to_have_text(boxes)
        diagram = self.page.locator("#diagram")
        assert not (boxes and diagram.is_visible())
        for pattern in patterns:
            expect(diagram).to_contain_text(re.compile(pattern), use_inner_text=True)

    def sees_highlighted(self, keys):
        expect(self.page.locator(".key.lit")).to_have_text(keys)

    def look_on_all_screens(self, name):
        for screen in reversed(SCREENS):
            self.look(name, screen)

    def do_task(self):
        """Perform the current task. Return False if its program says it needs a newer broker."""
        before = self.panel()
        if before["command"]:
            if not self.type(before["command"]):
                return False
        elif "Ctrl-C" in before["instruction"]:
            assert self.terminal.interrupt() == 0
        else:
            self.press_task_button(before["button"])
        wait_until(lambda: self.has_left(before), f"the end of {before}", self.text, timeout=WAIT_S)
        return True

    def press_task_button(self, label):
        instruction = self.page.inner_text("#lesson")
        self.page.locator("#go").click()
        if label == "Reiniciar el broker":
            expect(self.page.locator("#go")).to_contain_text(re.compile(r"broker arranque… \d+ s"))
            expect(self.page.locator("#line")).to_contain_text(re.compile(r"… \d+ s"))
            if "sigue enviando eventos" in instruction:
                expect(self.page.locator("#outbox")).to_contain_text("al broker")
                self.look("04-outage")
        elif "Descartar" in label:
            expect(self.page.get_by_role("dialog")).to_contain_text("¿Descartar?")
            self.press("Sí, borrarlos")

    def has_left(self, panel):
        """On a busy machine, a task may say what it waits for before it is complete."""
        has_changed = self.panel() != panel
        return has_changed and "espera a que" not in self.page.inner_text("#lesson-detour")

    def type(self, command):
        if command.startswith("docker"):
            self.mail.start()
            self.press("Ya está")
            return True
        _, *words = shlex.split(command)
        self.terminal = self.kit.start(
            *(self.mail.url if word.startswith("smtp:") else word for word in words)
        )
        return "consumer" in words[0] or not (self.terminal.end() and "4.3" in self.terminal.text())
