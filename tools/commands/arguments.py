"""The command line of kit.py: its commands and their flags.

Standard library only: it is read before any package is installed.
"""

import argparse
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn

from terminal import cli
from terminal.config import ROOT

BENCH_PARTS = (
    "publish, apart, threads, distant, consume, outbox, work, flow, letters, latency,"
    " board, scale, memory, ledger, retries o start_up"
)
MAX_STUDENTS = 200


class Parser(argparse.ArgumentParser):
    """Of kit.py and of each of its commands: a wrong one is one sentence and exit code 2."""

    def error(self, message: str) -> NoReturn:
        cli.wrong_usage(message)


def parser() -> Parser:
    kit = Parser(
        prog="kit.py",
        description="Prepara lo necesario (.venv, un broker) y lo pone en marcha.",
        allow_abbrev=False,
    )
    commands = kit.add_subparsers(dest="command", required=True, metavar="ORDEN")

    def add(
        name: str,
        text: str,
        yes: str | None = "instala lo que falte sin preguntar",
        to: "argparse._SubParsersAction[Parser]" = commands,
    ) -> Parser:
        command = to.add_parser(
            name, help=text, description=text[0].upper() + text[1:] + ".", allow_abbrev=False
        )
        command.set_defaults(yes=False)
        if yes:
            command.add_argument("--yes", action="store_true", help=yes)
        return command

    demo = add(
        "demo",
        "la clase en cinco actos, comprobados paso a paso",
        "instala lo que falte sin preguntar; no espera a Enter entre los actos",
    )
    demo.add_argument(
        "--full",
        action="store_true",
        help="todas las líneas de los scripts y todas las comprobaciones",
    )
    board = add(
        "board", "el broker de verdad en el navegador: se ve cada mensaje, y se rompe con botones"
    )
    board.add_argument(
        "--port",
        type=cli.whole(1024, 65_535),
        metavar="N",
        help="el puerto de la página (por defecto, 8672 si está libre)",
    )
    board.add_argument(
        "--no-browser",
        dest="browser",
        action="store_false",
        help="no abre el navegador: la dirección se imprime",
    )
    test = add("test", "las pruebas, en brokers privados; detrás de -- van opciones de pytest")
    test.add_argument(
        "--faults",
        action="store_true",
        help="también los fallos de tests/faults: unos diez minutos más",
    )
    test.add_argument(
        "--only-broker",
        action="store_true",
        help="solo las del broker: para repetirlas con otra versión",
    )
    test.add_argument(
        "--rerun-failed",
        action="store_true",
        help="al final repite una vez, sola, cada prueba que falló, y cuenta lo que haga entonces",
    )
    bench = add("bench", "el kit al lado de otras bibliotecas, medido en un broker privado")
    bench.add_argument(
        "parts",
        nargs="*",
        metavar="PARTE",
        help=BENCH_PARTS + "; por defecto todas (con --rounds 3, veinte minutos)",
    )
    bench.add_argument(
        "--rounds",
        type=cli.whole(1, 100),
        default=5,
        metavar="N",
        help="cuántas veces cada medida; cuenta la mediana (por defecto, 5)",
    )
    bench.add_argument("--quick", action="store_true", help="pocos eventos, para ver que funciona")
    bench.add_argument(
        "--out",
        type=Path,
        default=ROOT / ".state" / "bench",
        metavar="CARPETA",
        help="dónde se guardan las cifras y el gráfico (por defecto, .state/bench)",
    )
    broker = add("broker", "un broker para las terminales de la clase")
    broker.add_argument(
        "action",
        choices=("up", "down", "status"),
        metavar="up|down|status",
        help="arrancarlo, pararlo o ver cómo está",
    )
    grade = add("grade", "califica un programa de los retos (carpeta retos) mientras todo falla")
    grade.add_argument(
        "file",
        nargs="?",
        type=Path,
        metavar="ARCHIVO.py",
        help="el programa, o una carpeta con los de toda la clase",
    )
    grade.add_argument(
        "--command",
        dest="program",
        metavar="ORDEN",
        help='en vez de un archivo: un programa en cualquier lenguaje, como "node consumer.js"',
    )
    grade.add_argument(
        "--challenge",
        type=cli.whole(1, 7),
        action="append",
        metavar="N",
        help="qué reto, de 1 a 7; se puede repetir (por defecto, el del nombre del"
        " archivo; si no lo dice, 1, 2, 4 y 5)",
    )
    grade.add_argument(
        "--seed",
        type=cli.whole(0, 10**9),
        metavar="N",
        help="repite una calificación con sus mismos eventos y fallos",
    )
    grade.add_argument(
        "--csv",
        type=Path,
        metavar="ARCHIVO.csv",
        help="de una carpeta: una tabla para la hoja de cálculo, una fila por programa",
    )
    grade.add_argument("--json", action="store_true", help="el veredicto, como un JSON por línea")
    build = add("build", "escribe un consumidor tuyo, y el juez lo comprueba etapa por etapa")
    build.add_argument(
        "file",
        nargs="?",
        type=Path,
        metavar="ARCHIVO",
        help="mi_consumidor.py o .js; si no existe, se crea con un esqueleto",
    )
    build.add_argument(
        "--program",
        metavar="ORDEN",
        help='cómo se ejecuta, en cualquier lenguaje: "node mi_consumidor.js"',
    )
    build.add_argument(
        "--hint",
        action="count",
        default=0,
        help="una pista: dónde mirar; la segunda vez, qué escribir",
    )
    build.add_argument("--json", action="store_true", help="el resultado, como un JSON")
    _add_classroom(add)
    join = add("join", "esta carpeta usa desde ahora el broker de la clase")
    join.usage = "%(prog)s [--yes] [--management-url URL] URL"
    join.add_argument(
        "url",
        metavar="URL",
        nargs="+",  # with a space in it, it is several words
        help="la de tu hoja, amqp://…",
    )
    join.add_argument(
        "--management-url", metavar="URL", help="la página de gestión, si la hoja la trae"
    )
    take = add("take", "escribe un servicio tuyo, con una copia de common/", yes=None)
    take.add_argument("folder", type=Path, metavar="CARPETA", help="dónde; da nombre al paquete")
    add("doctor", "qué falta en este equipo y qué hacer; no cambia nada", yes=None)
    return kit


def _add_classroom(add: Callable[..., Parser]) -> None:
    room = add(
        "classroom", "un broker para toda la clase, con un sitio para cada estudiante", yes=None
    )
    actions = room.add_subparsers(dest="action", required=True, metavar="up|show|down")
    up = add("up", "crea la clase, o añade a quien falte", to=actions)
    up.add_argument(
        "--names",
        type=Path,
        metavar="ARCHIVO",
        help="la lista de la clase, en CSV o en texto, como la exporta el centro",
    )
    up.add_argument(
        "--students",
        type=cli.whole(1, MAX_STUDENTS),
        metavar="N",
        help="sin lista: alumno-01, alumno-02…",
    )
    up.add_argument(
        "--host",
        metavar="DIRECCIÓN",
        help="la de este equipo en la red del aula, si la que encuentra no es esa",
    )
    show = add(
        "show",
        "quién está conectado, qué tiene en marcha y quién está atascado",
        yes=None,
        to=actions,
    )
    down = add(
        "down", "borra la clase: vhosts, usuarios y colas", "lo borra sin preguntar", to=actions
    )
    for action in up, show, down:
        action.add_argument(
            "--url",
            metavar="URL",
            help="la de un administrador, si el broker es del centro (por defecto, RABBITMQ_URL)",
        )
        action.add_argument(
            "--management-url", metavar="URL", help="la página de gestión de ese broker"
        )
    for action in up, show:
        action.add_argument("--json", action="store_true", help="un JSON por estudiante")
