"""Keep a graded program away from the teacher's brokers, or say that the judge cannot.

This stops a student's mistakes. It cannot contain a hostile program, which runs as the teacher.
"""

import json
import os
import shlex
import shutil
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from urllib.parse import SplitResult, urlsplit

from terminal import config, console
from terminal.management import default_address
from terminal.urls import AMQP_PORTS, masked
from tools.classroom import store
from tools.judge.hand_in.address import URL_ADVICE, URL_VARIABLE
from tools.system.files import read_or_empty
from tools.system.ports import can_connect, is_local_address

WEB_PORTS = {"http": 80, "https": 443}
USUAL_URLS = "amqp://localhost", "amqps://localhost", "http://:15672", "https://:15671"
URL_SETTINGS = URL_VARIABLE, "RABBITMQ_MANAGEMENT_URL"
NODE_GUARD = Path(__file__).with_name("_connection_guard.cjs")


class Guard:
    """Leads a program's AMQP connections to the judge, and closes the teacher's other ports.

    `variables` are the judge's own, which name the addresses that the program may use.
    """

    def __init__(self, work: Path, variables: Mapping[str, str]) -> None:
        self._work = work
        judge_port = urlsplit(variables[URL_VARIABLE]).port
        allowed = judge_port, urlsplit(variables.get("SERVICE_URL", "")).port
        urls = [url for url in list_teachers_urls() if _port_of(url) not in allowed]
        led = sorted({_port_of(url) for url in urls if url.scheme == "amqp"})
        # A port is closed on every host, because a broker has many names and addresses. Only the
        # ports of the web, which other services use too, list their hosts.
        closed: dict[int, list[str]] = {_port_of(url): [] for url in urls}
        for url in urls:
            if _port_of(url) in WEB_PORTS.values():
                closed[_port_of(url)].append(url.hostname or "localhost")
        # _connection_guard.py and _connection_guard.cjs take them in this order.
        self.arguments = judge_port, led, closed, str(work)

    def write_for_node(self) -> str:
        """Write Node's guard, and return the value of NODE_OPTIONS that loads it."""
        (self._work / "guard.json").write_text(json.dumps(self.arguments), encoding="ascii")
        script = Path(shutil.copyfile(NODE_GUARD, self._work / "guard.cjs"))
        return f'--require "{script.as_posix()}"'

    def explain_refusal(self, advice: str = URL_ADVICE) -> str:
        """Say which closed address the program has tried to reach, or return ""."""
        tried = self._first_address("refused")
        return tried and (
            f"el programa intentó conectarse a {tried}, y el juez lo impidió porque usa su propio"
            f" broker: {advice}"
        )

    def warn_of_fixed_address(self) -> str:
        """Say which address was led to the judge, or return ""."""
        tried = self._first_address("led")
        return tried and (
            f"el programa usa la dirección fija {tried}, y el juez llevó esa conexión a su propio"
            f" broker: lee la URL de la variable de entorno {URL_VARIABLE}"
        )

    def _first_address(self, log: str) -> str:
        # A program may give a whole URL as the name of its host.
        return console.clean(masked(read_or_empty(self._work / log).partition("\n")[0]))


def runs_node(command: list[str] | str) -> bool:
    words = command if isinstance(command, list) else shlex.split(command, posix=False)
    return os.path.basename(words[0].strip('"')).lower() in ("node", "node.exe", "nodejs")


def is_guarded(command: list[str] | str, file: Path | None) -> bool:
    """Return whether `grade` can guard this command. Python needs a file, to run in a copy."""
    return runs_node(command) or bool(file and command[0] == sys.executable)


def find_running_broker() -> str:
    """Return the address of a broker of the teacher's that answers on this computer, or ""."""
    for host, port in dict.fromkeys(
        (url.hostname if is_local_address(url.hostname) else "localhost", _port_of(url))
        for url in list_teachers_urls()
        if url.scheme in AMQP_PORTS and url.hostname
    ):
        if can_connect(host, port):
            return f"{host}:{port}"
    return ""


def explain_unguarded(broker: str) -> str:
    return (
        f"el juez no puede impedir que este programa use tu broker de {broker}: detén ese broker"
        " (si es el del kit, con python kit.py broker down) y califica otra vez"
    )


def list_teachers_urls() -> list[SplitResult]:
    """Raises ConfigError if a setting is wrong, because the broker to protect is then unknown."""
    urls = [*USUAL_URLS]
    # A variable of the terminal may hide the broker of .env, which is the teacher's too.
    in_file = config.dotenv()
    for flags in {}, {name: in_file.get(name) or None for name in URL_SETTINGS}:
        settings = config.load(flags)
        urls += [*settings.urls, *map(default_address, settings.urls), settings.management_url]
    with suppress(config.KitError):
        if classroom := store.load():
            urls += [classroom.address, classroom.pages, f"amqp://{classroom.reached}"]
    return [*map(urlsplit, filter(None, urls))]


def _port_of(url: SplitResult) -> int:
    return url.port or (AMQP_PORTS | WEB_PORTS)[url.scheme]
