"""The command line of kit.py: its commands and their flags.

Standard library only: it is read before any package is installed.
"""

import argparse
import re
import textwrap
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

from terminal import cli
from terminal.config import ROOT
from terminal.config.flags import SETTINGS
from terminal.usage import parse_with_hints, wrong_usage
from tools import VERSION
from tools.classroom.roster.repeats import MAX_STUDENTS

BENCH_PARTS = (
    "publish, apart, threads, distant, consume, outbox, work, flow, letters, latency,"
    " signup, backlog, narrow, board, scale, memory, ledger, retries o start_up"
)
HELP_COLUMNS = 78


class KitArgumentParser(argparse.ArgumentParser):
    """A parser that answers a wrong argument with one sentence and exit code 2."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self.color = False  # argparse would colour the help also where colours do not work.

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> tuple[Any, list[str]]:
        """argparse calls this on the parser of each command, which knows that command's flags."""
        return parse_with_hints(self, super().parse_known_args, args, namespace), []

    def error(self, message: str) -> NoReturn:
        wrong_usage(message)


class Command(NamedTuple):
    """A command of kit.py, which calls run(arguments) of the module tools/commands/<name>.py."""

    name: str
    summary: str
    add_flags: Callable[[KitArgumentParser], object] = lambda parser: None


def add_yes_flag(
    parser: KitArgumentParser, meaning: str = "instala lo que falte sin preguntar"
) -> None:
    parser.add_argument("--yes", action="store_true", help=meaning)


def add_demo_flags(parser: KitArgumentParser) -> None:
    add_yes_flag(parser, "instala lo que falte sin preguntar; no espera a Enter entre los actos")
    parser.add_argument(
        "--full",
        action="store_true",
        help="todas las líneas de los scripts y todas las comprobaciones",
    )


def add_board_flags(parser: KitArgumentParser) -> None:
    add_yes_flag(parser)
    parser.add_argument(
        "--port",
        type=cli.whole(1024, 65_535),
        metavar="N",
        help="el puerto de la página (por defecto, 8672 si está libre)",
    )
    parser.add_argument(
        "--no-browser",
        dest="browser",
        action="store_false",
        help="no abre el navegador: la dirección se imprime",
    )


def add_course_flag(parser: KitArgumentParser, otherwise: str) -> None:
    either = parser.add_mutually_exclusive_group()
    either.add_argument(
        "--course",
        action="store_true",
        default=None,
        help="lo juzga como un consumidor del curso: con eventos planos y sin EFFECTS_FILE (por"
        " defecto, el juez lo deduce del archivo)",
    )
    either.add_argument(
        "--no-course",
        dest="course",
        action="store_false",
        default=None,
        help=f"lo juzga {otherwise}, aunque parezca un consumidor del curso",
    )


def add_build_flags(parser: KitArgumentParser) -> None:
    add_yes_flag(parser)
    parser.add_argument(
        "file",
        nargs="?",
        type=Path,
        metavar="ARCHIVO",
        help="mi_consumidor.py o .js; si no existe, se crea con un esqueleto",
    )
    parser.add_argument(
        "--program",
        metavar="COMANDO",
        help='cómo se ejecuta, en cualquier lenguaje: "node mi_consumidor.js"',
    )
    parser.add_argument(
        "--hint",
        action="count",
        default=0,
        help="una pista: dónde mirar; la segunda vez, qué escribir",
    )
    parser.add_argument(
        "--watch", action="store_true", help="comprueba otra vez cada vez que guardas el archivo"
    )
    add_course_flag(parser, "por sus efectos en EFFECTS_FILE")
    parser.add_argument("--json", action="store_true", help="el resultado, como un JSON")


def add_grade_flags(parser: KitArgumentParser) -> None:
    add_yes_flag(parser, "instala lo que falte y, con un solo programa, lo ejecuta sin preguntar")
    parser.add_argument(
        "file",
        nargs="?",
        type=Path,
        metavar="ARCHIVO",
        help="el programa, en Python, Node o Java, o una carpeta con los de toda la clase",
    )
    parser.add_argument(
        "--command",
        dest="program",
        metavar="COMANDO",
        help='en vez de un archivo: un programa en cualquier lenguaje, como "node consumer.js"',
    )
    parser.add_argument(
        "--challenge",
        type=cli.whole(1, 7),
        action="append",
        metavar="N",
        help="qué reto, de 1 a 7; se puede repetir (por defecto, el del nombre del"
        " archivo; si no lo dice, 1, 2, 4 y 5)",
    )
    parser.add_argument(
        "--seed",
        type=cli.whole(0, 10**9),
        metavar="N",
        help="repite una calificación con sus mismos eventos y fallos",
    )
    parser.add_argument(
        "--csv",
        type=Path,
        metavar="ARCHIVO.csv",
        help="de una carpeta: una tabla para la hoja de cálculo, una fila por programa y"
        " reto; solo sustituye una tabla suya en la que no nota cambios; si duda, guarda antes"
        " una copia .orig",
    )
    parser.add_argument(
        "--checklist",
        action="store_true",
        help="de una carpeta o un ZIP: ejecuta el proyecto de cada estudiante, y dice en una fila"
        " qué puntos del enunciado cumple",
    )
    parser.add_argument(
        "--reports",
        type=Path,
        metavar="ARCHIVO.zip",
        help="con --checklist: un ZIP nuevo, con un informe para cada estudiante",
    )
    add_course_flag(parser, "con los retos")
    parser.add_argument("--json", action="store_true", help="el veredicto, como un JSON por línea")


def add_join_flags(parser: KitArgumentParser) -> None:
    add_yes_flag(parser)
    parser.usage = "%(prog)s [--yes] [--management-url URL] URL"
    # A URL that was typed with a space arrives as several words, and gets a sentence of its own.
    parser.add_argument("url", metavar="URL", nargs="+", help="la de tu hoja, amqp://…")
    parser.add_argument(
        "--management-url", metavar="URL", help="la página de gestión, si la hoja la trae"
    )


def add_classroom_flags(parser: KitArgumentParser) -> None:
    actions = parser.add_subparsers(dest="action", required=True, metavar="up|show|down")

    def add_subcommand(name: str, summary: str) -> KitArgumentParser:
        return actions.add_parser(
            name, help=summary, description=format_as_sentence(summary), allow_abbrev=False
        )

    up = add_subcommand("up", "crea la clase, o añade a quien falte")
    add_yes_flag(up, "sin preguntar, instala lo que falte y crea las cuentas en un broker ajeno")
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
    show = add_subcommand("show", "quién está conectado, qué tiene en marcha y quién está atascado")
    down = add_subcommand("down", "borra la clase: vhosts, usuarios y colas")
    add_yes_flag(down, "lo borra sin preguntar")
    for action in up, show, down:
        action.add_argument(
            "--url",
            metavar="URL",
            help="la de un administrador del broker del centro; mejor en .env, como RABBITMQ_URL",
        )
        action.add_argument(
            "--management-url", metavar="URL", help="la página de gestión de ese broker"
        )
    for action in up, show:
        action.add_argument("--json", action="store_true", help="un JSON por estudiante")


def add_smoke_flags(parser: KitArgumentParser) -> None:
    add_yes_flag(parser)
    for flag, setting, shown, words in SETTINGS:
        if setting.startswith("RABBITMQ_") or setting == "QUEUE_TYPE":
            parser.add_argument(flag, dest=setting, metavar=shown, help=setting + words)
    parser.add_argument(
        "--prefix",
        type=parse_name_prefix,
        default="kit-smoke",
        metavar="PREFIJO",
        help="cómo empiezan los nombres de lo que crea (por defecto, kit-smoke)",
    )
    parser.add_argument(
        "--timeout",
        type=cli.seconds(1, 600),
        default=13,
        metavar="S",
        help="segundos que puede durar toda la prueba (por defecto, 13)",
    )
    parser.add_argument("--json", action="store_true", help="cada paso, como un JSON por línea")


def parse_name_prefix(text: str) -> str:
    if not re.fullmatch(r"[\w.:-]{1,100}", text, re.ASCII) or f"{text}.".startswith("amq."):
        raise argparse.ArgumentTypeError(
            "escribe de 1 a 100 letras sin tilde, cifras, puntos o guiones, sin amq. delante"
        )
    return text


def add_broker_flags(parser: KitArgumentParser) -> None:
    add_yes_flag(parser)
    parser.add_argument(
        "action",
        choices=("up", "down", "status"),
        metavar="up|down|status",
        help="arrancarlo, pararlo o ver cómo está",
    )


def add_take_flags(parser: KitArgumentParser) -> None:
    parser.add_argument("folder", type=Path, metavar="CARPETA", help="dónde; da nombre al paquete")


def add_test_flags(parser: KitArgumentParser) -> None:
    add_yes_flag(parser)
    parser.epilog = "Lo que escribas detrás de -- son opciones para pytest."
    parser.add_argument(
        "--all",
        action="store_true",
        help="todas las pruebas, no solo las rápidas; antes dice qué instala para ellas",
    )
    parser.add_argument(
        "--faults",
        action="store_true",
        help="también las que matan procesos y brokers: unos diez minutos más",
    )
    parser.add_argument(
        "--only-broker",
        action="store_true",
        help="las que dependen del broker, para repetirlas con otra versión",
    )
    parser.add_argument(
        "--changed",
        nargs="?",
        const="HEAD",
        metavar="COMMIT",
        help="las pruebas a las que puede afectar lo que ha cambiado desde ese commit, o el último",
    )
    parser.add_argument(
        "--rerun-failed",
        action="store_true",
        help="repite una vez, con la misma semilla, cada prueba marcada como flaky que falle",
    )


def add_bench_flags(parser: KitArgumentParser) -> None:
    add_yes_flag(parser)
    parser.add_argument(
        "parts",
        nargs="*",
        metavar="PARTE",
        help=BENCH_PARTS + "; por defecto todas (con --rounds 3, veinte minutos)",
    )
    parser.add_argument(
        "--rounds",
        type=cli.whole(1, 100),
        default=5,
        metavar="N",
        help="cuántas veces cada medida; cuenta la mediana (por defecto, 5)",
    )
    parser.add_argument("--quick", action="store_true", help="pocos eventos, para ver que funciona")
    parser.add_argument(
        "--out",
        type=Path,
        default=ROOT / ".state" / "bench",
        metavar="CARPETA",
        help="dónde se guardan las cifras y el gráfico (por defecto, .state/bench)",
    )


# The commands under their headings, as --help lists them
COMMANDS = {
    "Estoy aprendiendo": [
        Command(
            "board", "muestra cada mensaje en el navegador, con lecciones guiadas", add_board_flags
        ),
        Command(
            "build", "comprueba, etapa por etapa, un consumidor que escribes tú", add_build_flags
        ),
        Command(
            "grade", "califica un programa de los retos mientras provoca fallos", add_grade_flags
        ),
        Command("join", "conecta esta carpeta con el broker de tu clase", add_join_flags),
    ],
    "Doy una clase": [
        Command("demo", "presenta el tema en cinco actos y comprueba cada paso", add_demo_flags),
        Command(
            "classroom",
            "prepara un broker con una cuenta para cada estudiante",
            add_classroom_flags,
        ),
    ],
    "Compruebo un broker": [
        Command(
            "smoke", "prueba un broker en segundos, sin tocar las colas de nadie", add_smoke_flags
        ),
        Command("doctor", "dice qué falta en este equipo y qué hacer; no cambia nada"),
        Command("broker", "arranca, para o consulta un broker para los scripts", add_broker_flags),
    ],
    "Tengo un servicio": [
        Command("take", "escribe un servicio tuyo, con una copia de common/", add_take_flags),
    ],
    "Modifico el kit": [
        Command("test", "ejecuta las pruebas en brokers privados", add_test_flags),
        Command("bench", "mide la velocidad del kit junto a otras bibliotecas", add_bench_flags),
    ],
}


def build_parser() -> KitArgumentParser:
    kit = KitArgumentParser(
        prog="kit.py",
        description=format_commands_overview(),
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    kit.set_defaults(yes=False)
    kit.add_argument(
        "--version",
        action="version",
        version=f"rabbitmq-en-clase {VERSION}",
        help="dice la versión del kit",
    )
    commands = kit.add_subparsers(
        dest="command",
        required=True,
        metavar="COMANDO",
        help="uno de los de arriba; COMANDO --help explica sus opciones",
    )
    for group in COMMANDS.values():
        for command in group:
            command.add_flags(
                commands.add_parser(
                    command.name,
                    description=format_as_sentence(command.summary),
                    allow_abbrev=False,
                )
            )
    return kit


def format_commands_overview() -> str:
    lines = ["Cada comando prepara lo que necesita (.venv, un broker) y se pone en marcha."]
    for heading, group in COMMANDS.items():
        lines += ["", f"{heading}:"]
        for command in group:
            name = f"  {command.name:<11}"
            lines += textwrap.wrap(
                command.summary,
                HELP_COLUMNS,
                initial_indent=name,
                subsequent_indent=" " * len(name),
            )
    return "\n".join(lines)


def format_as_sentence(summary: str) -> str:
    return f"{summary[0].upper()}{summary[1:]}."
