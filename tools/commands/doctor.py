"""`kit.py doctor`: print what this machine lacks and how to fix it. It leaves no change.

Standard library only: it must work before any package is installed.
"""

import dataclasses
import errno
import functools
import importlib.util
import locale
import os
import shutil
import sys
from argparse import Namespace
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from urllib.parse import urlsplit

from terminal import config, console
from admin.queues.findings import COLOURS, FAILED, MARKS, NOT_CHECKED, OK, WARNING
from ecomarket import CONSUMERS
from terminal.broker.greeting import Greeting, read_greeting, speaks_tls
from terminal.exit_codes import EXIT_CHECK_FAILED, EXIT_OK
from terminal.failed_imports import NO_PACKAGES, NO_SQLITE, old_pika
from terminal.sentences import moved_venv
from terminal.urls import LOCAL_HOSTS, BrokerUrl
from tools import environment
from tools.brokers.control.node_errors import NodeError
from tools.brokers.control.probes import (
    RENEW_CERTIFICATE,
    answers_amqp,
    certificate_expiry_warning,
    known_faults,
)
from tools.brokers.kinds import compose
from tools.brokers.kinds.compose import DockerProblem
from tools.brokers.private import portable
from tools.brokers.private.install import find_server
from tools.brokers.private.node import local_node, refuse_stray_node
from tools.system.packages import has_apt, has_brew
from tools.system.ports import can_connect

OLDEST_SQLITE = (3, 24)  # ON CONFLICT … DO UPDATE (https://www.sqlite.org/lang_upsert.html)
COLUMNS = 80  # the width of the scripts' tables and event lines

DEMO_SCRIPTS = (
    "email_consumer_simple.py",
    "loyalty_consumer_simple.py",
    "events_publisher_levels.py",
)
MIN_FREE_MB = 10  # in STATE_DIR, for the ledgers and their write-ahead logs

Finding = tuple[str, str]  # a status, such as OK, and the text to print


def run(arguments: Namespace) -> int:
    return main()


def main() -> int:
    """Print one line for each finding; return 1 if a check failed."""
    findings = [finding for check in CHECKS for finding in check()]
    for status, text in findings:
        console.print_line(f"{console.paint(MARKS[status], COLOURS[status])} {text}")
    statuses = [status for status, _ in findings]
    if FAILED in statuses:
        console.print_error(f"Cosas que arreglar: {statuses.count(FAILED)} (líneas con ✘).")
        return EXIT_CHECK_FAILED
    if WARNING in statuses:
        warnings = statuses.count(WARNING)
        console.print_line(f"Avisos: {warnings} (líneas con !). La demo: python kit.py demo")
    elif NOT_CHECKED in statuses:
        console.print_line("Lo comprobado está bien; lo demás lleva ?. La demo: python kit.py demo")
    else:
        console.print_line("Todo listo. La demo: python kit.py demo", "ok")
    return EXIT_OK


def python() -> Iterator[Finding]:
    yield OK, f"Python {sys.version.split()[0]}"  # kit.py itself rejects an old one


def sqlite() -> Iterator[Finding]:
    """Check the version of SQLite. A Python built without its headers has none."""
    try:
        import sqlite3
    except ImportError:
        yield FAILED, NO_SQLITE
        return
    if sqlite3.sqlite_version_info < OLDEST_SQLITE:
        yield (
            FAILED,
            (
                f"este Python usa SQLite {sqlite3.sqlite_version}, y el kit necesita"
                f" {'.'.join(map(str, OLDEST_SQLITE))} o más nuevo: usa un Python de"
                " https://www.python.org/downloads/, que trae el suyo"
            ),
        )


def packages() -> Iterator[Finding]:
    if moved := moved_venv.explain_move(environment.VENV):
        yield FAILED, moved
    elif all(map(importlib.util.find_spec, ("pika", "dotenv"))):
        importlib.import_module("pika")
        if problem := old_pika():
            yield FAILED, problem
        else:
            yield OK, f"los paquetes del kit están en {sys.prefix}"
    elif importlib.util.find_spec("ensurepip"):
        yield FAILED, NO_PACKAGES
    else:
        package = environment.venv_package()
        yield FAILED, f"a este Python le falta el módulo venv: sudo apt-get install {package}"


def scripts() -> Iterator[Finding]:
    """Check that Python can read the scripts of the five-minute demo. They are not run."""
    for name in DEMO_SCRIPTS:
        try:
            compile((config.ROOT / name).read_bytes(), name, "exec")
        except OSError as error:
            yield FAILED, f"no se puede leer {name} ({console.reason(error)}): cópialo de nuevo"
        except (SyntaxError, ValueError) as error:
            yield FAILED, f"Python no entiende {name}: {console.clean(error)}"


def private_node() -> Iterator[Finding]:
    try:
        refuse_stray_node()
    except config.KitError as problem:
        yield FAILED, str(problem)


def settings() -> Iterator[Finding]:
    try:
        loaded = config.load()
    except ModuleNotFoundError:  # .env needs python-dotenv; packages() reports that it is missing
        return
    except config.KitError as problem:
        yield FAILED, str(problem)
        return
    problems = loaded.problems()
    for sentence in problems:
        yield FAILED, sentence
    if not problems:
        delays = ", ".join(f"{delay:g}" for delay in loaded.retry_delays)
        yield (
            OK,
            (
                f"los ajustes valen: espera entre reintentos de {delays} s,"
                f" colas {loaded.queue_type}, estado en {loaded.state_dir}"
            ),
        )
    for check in state_dir, ledgers, broker, mail_server:
        try:
            yield from check(loaded)
        except config.ConfigError as problem:
            if str(problem) not in problems:  # Otherwise the check needs a setting named above.
                raise


def state_dir(loaded: config.ScriptSettings) -> Iterator[Finding]:
    """Try to write to STATE_DIR, or to the nearest parent folder that exists."""
    folder = loaded.state_dir
    try:
        folder = next(parent for parent in (folder, *folder.parents) if path_exists(parent))
        # Avoid tempfile, which retries for ever in a read-only folder on Windows (cpython#66305).
        trial = folder / f".kit-{os.getpid()}"
        trial.touch(exist_ok=False)
        try:
            trial.write_bytes(b"?")  # an empty file fits on a full disk, too
        finally:
            trial.unlink()
        if shutil.disk_usage(folder).free < MIN_FREE_MB * 1_000_000:
            raise OSError(errno.ENOSPC, "")
        yield OK, f"se puede escribir en {folder}"
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            problem = f"en el disco de {folder} quedan menos de {MIN_FREE_MB} MB"
            yield FAILED, f"{problem}: libera espacio, o cambia STATE_DIR"
        else:
            problem = f"no se puede escribir en {folder} ({console.reason(error)})"
            yield FAILED, f"{problem}: cambia STATE_DIR o sus permisos"


def path_exists(path: Path) -> bool:
    """Return whether the path exists. Raises OSError if it is too long, or may not be looked at.

    Path.exists() returns False for those errors too."""
    try:
        path.stat()
    except FileNotFoundError, NotADirectoryError:
        return False
    return True


def ledgers(loaded: config.ScriptSettings) -> Iterator[Finding]:
    owners = {name: f"el consumidor {name}" for name in CONSUMERS} | {"publisher": "el nivel 3"}
    for name, owner in owners.items():
        file = loaded.state_dir / f"{name}.db"
        if os.path.lexists(file) and (problem := ledger_problem(file)):
            yield FAILED, f"{owner} no puede usar {file}, porque {problem}"


def ledger_problem(file: Path) -> str:
    try:
        import sqlite3

        from ecomarket.state.commit_marks import ForeignWal, name_wal, open_existing
        from ecomarket.state.damage import READ_ERRORS, has_damaged_header_or_schema
    except ImportError:
        return ""  # sqlite() reports it
    if not file.is_file():
        return "no es un archivo: cámbiale el nombre"
    if not os.access(file, os.R_OK | os.W_OK):
        return "falta permiso para leerlo o escribirlo: cambia sus permisos"
    try:
        with closing(open_existing(file)) as db:
            [verdict] = db.execute("PRAGMA quick_check(1)").fetchone()
    except ForeignWal:
        return (
            f"se ha sustituido, y su -wal guarda cambios del anterior: si restauraste una"
            f" copia, aparta {name_wal(file)}, sin borrarlo"
        )
    except READ_ERRORS as error:
        if isinstance(error, sqlite3.OperationalError) and not has_damaged_header_or_schema(file):
            return f"SQLite no lo abre ({error}): cierra el programa que lo use, o cambia STATE_DIR"
        verdict = "damaged"
    return "" if verdict == "ok" else "está dañado: apártalo, sin borrarlo"


def broker(loaded: config.ScriptSettings) -> Iterator[Finding]:
    working = []
    for url in loaded.urls:
        parts = BrokerUrl(url)
        host, port = parts.address
        if not can_connect(host, port):
            advice = (
                "arráncalo en ese equipo, o corrige RABBITMQ_URL"
                if not parts.is_local
                else how_to_start_a_broker()
            )
            yield FAILED, f"ningún broker responde en {host}:{port}; {advice}"
        elif parts.scheme == "amqp" and not answers_amqp(host, port):
            yield FAILED, f"en {host}:{port} {what_is_there(host, port)}"
        else:
            status, text = login(loaded, url, f"{host}:{port}")
            findings = [(status, text)]
            if status != FAILED:
                greeting = read_greeting(url, loaded.ca_file)
                findings += version_and_certificate(greeting, loaded.queue_type)
            yield from findings
            if all(status in (OK, WARNING) for status, _ in findings):
                working.append(url)
    if working:
        yield from alarms_and_queues(dataclasses.replace(loaded, urls=tuple(working)))


def version_and_certificate(greeting: Greeting, queue_type: str) -> Iterator[Finding]:
    if greeting.is_too_old_for_quorum and queue_type == "quorum":
        yield FAILED, greeting.explain_too_old()
    elif greeting.is_too_old_for_quorum:
        way_out = "los scripts funcionan con colas clásicas; las lecciones y los retos, no"
        yield WARNING, greeting.explain_too_old(way_out)
    elif faults := known_faults(greeting.rabbitmq_version):
        yield OK, f"el broker vale para trabajar a solas. {faults}"
    elif greeting.name:
        yield OK, f"el broker es {greeting.name}"
    else:
        yield NOT_CHECKED, "no se pudo leer la versión del broker ni, si lo tiene, su certificado"
    if warning := certificate_expiry_warning(greeting):
        yield WARNING, f"{warning}. {RENEW_CERTIFICATE}"


def alarms_and_queues(loaded: config.ScriptSettings) -> Iterator[Finding]:
    """Ask one node: an alarm of any node blocks the publishers of all."""
    from tools.brokers import readiness

    findings = [readiness.check_alarm(loaded, loaded.urls[0]), *readiness.check_queues(loaded)]
    if all(finding.status != FAILED for finding in findings):
        findings.append(readiness.check_queue_creation(loaded))
    advised = set()
    for finding in findings:
        text = finding.detail
        if finding.advice and finding.advice not in advised:
            advised.add(finding.advice)
            text += f". {finding.advice}"
        yield finding.status, console.clean(text)


def what_is_there(host: str, port: int) -> str:
    """Describe a program that accepts connections but does not answer an AMQP handshake."""
    node = local_node()
    if node and node.port == port and host in LOCAL_HOSTS and node.running:
        return (
            "está el broker de kit.py broker up y no contesta: quizá está congelado. Lo"
            " despierta python kit.py broker up"
        )
    if speaks_tls((host, port)):
        return "se habla TLS: en RABBITMQ_URL, escribe amqps:// en lugar de amqp://"
    return "responde otro programa, no un broker: páralo, o cambia RABBITMQ_URL"


def login(loaded: config.ScriptSettings, url: str, endpoint: str) -> Finding:
    """Connect with the user and password of the URL, if pika is installed."""
    if importlib.util.find_spec("pika") is None or old_pika():
        unchecked = "sin pika no se comprueban la contraseña, las alarmas ni las colas"
        return NOT_CHECKED, f"un broker responde en {endpoint}; {unchecked}"
    from common import connection
    from terminal.sentences.problems import sentence

    try:
        with connection.connect(dataclasses.replace(loaded, urls=(url,))):
            return OK, f"el broker de {endpoint} admite el usuario y la contraseña"
    except config.KitError as problem:
        return FAILED, sentence(problem)


@functools.cache
def how_to_start_a_broker() -> str:
    """Return advice for this machine, naming what would make `kit.py broker up` fail."""
    problem = compose.find_compose_problem()
    taken = None if problem else compose.describe_port_conflict()
    if not problem and not taken:
        return "hay Docker: arráncalo con python kit.py broker up"
    obstacle = problem.value if problem else f"hay Docker y {taken}: ciérralo"
    is_docker_running = problem in (None, DockerProblem.NO_COMPOSE)
    if find_server() or portable.find_archives():
        try:
            node = local_node()
            if node and not node.running:
                node.check_folder()
                node.ports.check()
        except NodeError as error:
            sentence = str(error).rstrip(".")
            return sentence[0].lower() + sentence[1:]
        alternative = "RabbitMQ está instalado: arráncalo con python kit.py broker up"
        return f"{obstacle}; o {alternative}" if is_docker_running else alternative
    if is_docker_running:
        return f"{obstacle}; después, python kit.py broker up"
    if os.name == "nt":
        return f"{obstacle}; o, {portable.INSTALL_HINT}"
    if problem is not DockerProblem.NOT_INSTALLED:
        return obstacle
    if has_apt() or has_brew():
        return "no hay ni Docker ni RabbitMQ: python kit.py broker up --yes lo instala y lo arranca"
    return (
        "no hay ni Docker ni RabbitMQ: instala Docker (https://docs.docker.com/get-docker/)"
        " o RabbitMQ (https://www.rabbitmq.com/docs/download)"
    )


def mail_server(loaded: config.ScriptSettings) -> Iterator[Finding]:
    if not loaded.smtp_url:
        return
    parts = urlsplit(loaded.smtp_url)
    host = parts.hostname or ""
    port = parts.port or config.SMTP_PORTS[parts.scheme]
    if can_connect(host, port):
        yield OK, f"el servidor de correo acepta conexiones en {host}:{port}"
    else:
        yield (
            FAILED,
            (
                f"el servidor de correo no responde en {host}:{port}: revisa o quita"
                " SMTP_URL; Mailpit se arranca con docker compose --profile mailpit up -d"
            ),
        )


def terminal() -> Iterator[Finding]:
    encoding = (sys.stdout.encoding or "").lower().replace("-", "")
    if sys.stdout.errors == "plain":  # set by windows.choose_encoding()
        yield OK, f"la salida va a un archivo o a otro programa, en {encoding}: á ñ → █"
    elif advice := locale_advice():
        yield FAILED, advice
    elif encoding == "utf8":
        yield OK, "esta terminal muestra acentos y flechas (UTF-8): á ñ → █"
    else:
        command = (
            '$env:PYTHONUTF8 = "1"; [Console]::OutputEncoding = [Text.Encoding]::UTF8'
            if os.name == "nt"
            else "unset PYTHONIOENCODING PYTHONUTF8"
        )
        shell = " (PowerShell)" if os.name == "nt" else ""
        yield (
            FAILED,
            (f"lo que se imprime va en {encoding}: escribe  {command}  en cada terminal{shell}"),
        )
    columns = shutil.get_terminal_size((COLUMNS, 24)).columns
    if columns < COLUMNS:
        yield (
            FAILED,
            (f"esta terminal tiene {columns} columnas: con {COLUMNS} caben las líneas enteras"),
        )


def locale_advice() -> str:
    """Return what to do if the locale says that the terminal does not read UTF-8, and else "".

    The stream cannot tell, because Python writes UTF-8 under any locale. The locale C says nothing
    about the terminal, and neither does that of Windows. The advice is ASCII, so that it is legible
    on that terminal."""
    if os.name == "nt" or locale.setlocale(locale.LC_CTYPE) in ("C", "POSIX"):
        return ""
    encoding = locale.getencoding()
    if encoding.lower().replace("-", "") == "utf8":
        return ""
    variable = next(filter(os.getenv, ("LC_ALL", "LC_CTYPE")), "LANG")  # by precedence
    return (
        f"esta terminal usa {encoding}, y el kit necesita UTF-8: elige UTF-8 en sus preferencias,"
        f" y escribe  export {variable}=C.UTF-8  en cada terminal"
    )


CHECKS = (python, sqlite, packages, scripts, private_node, settings, terminal)
