"""Make the pictures of the pages from what the scripts print on a terminal, on a private node:

    python -m tools.pictures

docs/img/terminales.svg has two consumers that get the same events, docs/img/watch.svg is
`setup_queues.py --watch`. POSIX only: it needs a pseudo-terminal.
"""

import re
import tempfile
from pathlib import Path
from xml.sax.saxutils import escape

from terminal import cli, console
from terminal.config import DEFAULTS, ROOT
from terminal.exit_codes import EXIT_OK
from tools.brokers.private.node import Node
from tools.system.child import ScriptProcess
from tools.system.wait import wait_until

COLUMNS = 84
ROWS = 24
# Sizes, in units of the picture
CHARACTER_WIDTH = 9
LINE_HEIGHT = 20
MARGIN = 14
TITLE_HEIGHT = 30
WAIT_S = 60
ANSI_COLOUR = re.compile(r"\x1b\[([\d;]*)m")
# The console's colours (terminal/console/), lighter on the dark background of the picture.
SVG_FILL_BY_ANSI_CODE = {"1;38;5;28": "#5fd787", "1;38;5;130": "#ffaf5f", "1;38;5;196": "#ff8787"}


class ScriptTerminal(ScriptProcess):
    """A script on a terminal of its own. `visible_lines` is what that terminal shows now."""

    def __init__(self, broker: dict[str, str], state: Path, command: str):
        script, *arguments = command.split()
        settings = {
            **DEFAULTS,
            **broker,
            "STATE_DIR": str(state),
            "COLUMNS": str(COLUMNS),
            "LINES": str(ROWS),
            "TERM": "xterm-256color",
            "NO_COLOR": "",
        }
        super().__init__(script.removesuffix(".py"), tuple(arguments), settings, terminal=True)
        self.command = command
        self._printed = bytearray()
        self.read_output(self._printed.extend)

    @property
    def visible_lines(self) -> list[str]:
        text = self._printed.decode("utf-8", "replace")
        text = re.sub(r"127\.0\.0\.1:\d+", "127.0.0.1:5672", text)
        if "\x1b[J" in text:  # the last frame that is complete
            text = text.rpartition("\x1b[J")[0].rpartition("\x1b[H")[2]
        return text.replace("\x1b[K", "").replace("\r", "").splitlines()

    def wait_for_output(self, words: str) -> None:
        if not wait_until(
            lambda: re.search(words, ANSI_COLOUR.sub("", "\n".join(self.visible_lines))), WAIT_S
        ):
            raise TimeoutError(f"{self.command}: {words!r}\n" + "\n".join(self.visible_lines))


class TerminalGroup:
    """Runs scripts against one broker, each in a terminal, and stops them all on exit."""

    def __init__(self, broker: dict[str, str]):
        self._broker = broker
        self._folder = tempfile.TemporaryDirectory(prefix="kit-pictures-")
        self._screens: list[ScriptTerminal] = []

    def start_script(self, command: str, words: str) -> ScriptTerminal:
        """Start a script and wait until it shows the words."""
        self._screens.append(ScriptTerminal(self._broker, Path(self._folder.name), command))
        self._screens[-1].wait_for_output(words)
        return self._screens[-1]

    def run_script(self, command: str) -> None:
        assert self.start_script(command, "").wait(WAIT_S) == 0, command

    def __enter__(self) -> TerminalGroup:
        return self

    def __exit__(self, *_: object) -> None:
        for screen in self._screens:
            screen.interrupt()
            screen.wait(WAIT_S)
        self._folder.cleanup()


def capture_consumer_terminals(broker: dict[str, str]) -> list[tuple[str, list[str]]]:
    with TerminalGroup(broker) as terminals:
        screens = [
            terminals.start_script(f"{name}_consumer_simple.py", "escucha")
            for name in ("email", "loyalty")
        ]
        for name in ("Juan", "Ana", "Zoe"):
            terminals.run_script(
                f"events_publisher_levels.py --level 3 --nombre {name}"
                f" --email {name.lower()}@eco.example"
            )
            for screen in screens:
                screen.wait_for_output(f"(?i)(a|para) {name}")
        return [
            (f"Terminal {number}", [f"$ python {screen.command}", *screen.visible_lines])
            for number, screen in enumerate(screens, start=1)
        ]


def capture_queue_watch_terminal(broker: dict[str, str]) -> list[tuple[str, list[str]]]:
    """Return a screen with events that wait for a consumer, retries and dead letters."""
    with TerminalGroup(broker) as terminals:
        terminals.run_script("setup_queues.py")
        for name in ("email", "loyalty"):
            terminals.start_script(f"{name}_consumer_simple.py", "escucha")
        screen = terminals.start_script("setup_queues.py --watch", "user_events")
        terminals.run_script(
            "simulate_fail_publisher.py --mode permanent --consumer loyalty --count 2"
        )
        terminals.run_script("simulate_fail_publisher.py --consumer email --count 5")
        screen.wait_for_output(r"retry\.30s +5 .*vuelve")
        terminals.run_script("simulate_fail_publisher.py --consumer email --count 3")
        screen.wait_for_output(r"retry\.5s +3 +0 .*vuelve")
        return [("python setup_queues.py --watch", screen.visible_lines)]


def render_svg(terminals: list[tuple[str, list[str]]]) -> str:
    """Draw the terminals one below the other. They are dark, to suit light and dark pages."""
    width = COLUMNS * CHARACTER_WIDTH + 2 * MARGIN
    parts = []
    top = 0
    for title, lines in terminals:
        height = TITLE_HEIGHT + len(lines) * LINE_HEIGHT + MARGIN
        parts += [
            f'<rect x="1" y="{top + 1}" width="{width - 2}" height="{height}" rx="8"'
            ' fill="#1c1f26" stroke="#8a8f98"/>',
            f'<text x="{MARGIN}" y="{top + 21}" fill="#9aa0aa">{escape(title)}</text>',
        ]
        for number, line in enumerate(lines, start=1):
            parts.append(_render_line(line, top + TITLE_HEIGHT + number * LINE_HEIGHT - 4))
        top += height + MARGIN
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {top - MARGIN + 2}"'
            ' font-family="Consolas, Menlo, DejaVu Sans Mono, monospace" font-size="15"'
            ' xml:space="preserve">',
            *parts,
            "</svg>\n",
        ]
    )


def _render_line(line: str, y: int) -> str:
    text = ANSI_COLOUR.split(line)
    fill = "#e6e8ec"
    shown = ""
    x = MARGIN
    for number, part in enumerate(text):
        if number % 2:
            fill = SVG_FILL_BY_ANSI_CODE.get(part, "#e6e8ec")
        elif part:  # the width is fixed, so that columns are aligned in any font
            length = len(part) * CHARACTER_WIDTH
            shown += (
                f'<text x="{x}" y="{y}" fill="{fill}" textLength="{length}"'
                f' lengthAdjust="spacingAndGlyphs">{escape(part)}</text>'
            )
            x += length
    return shown


def write_pictures(url: str, management_url: str, folder: Path) -> None:
    """Write the pictures; the queues at `url` must not exist yet."""
    broker = {"RABBITMQ_URL": url, "RABBITMQ_MANAGEMENT_URL": management_url}
    for name, draw in (
        ("terminales.svg", capture_consumer_terminals),
        ("watch.svg", capture_queue_watch_terminal),
    ):
        (folder / name).write_text(render_svg(draw(broker)), encoding="utf-8")


def main() -> int:
    with tempfile.TemporaryDirectory(prefix="kit-node-") as folder, Node(Path(folder)) as node:
        node.start()
        write_pictures(node.url, node.management_url, ROOT / "docs" / "img")
    console.print_line("docs/img/terminales.svg, docs/img/watch.svg", "ok")
    return EXIT_OK


if __name__ == "__main__":
    cli.run(main)
