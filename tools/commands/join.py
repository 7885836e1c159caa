"""`kit.py join URL`: make this folder work with the broker of a class."""

import os
import ssl
import time
import urllib.request
from argparse import Namespace
from email.utils import parsedate_to_datetime
from http.client import HTTPException
from pathlib import Path
from urllib.error import HTTPError
from urllib.parse import unquote, urlsplit

from terminal import cli, config, console
from common.waiting import breakable
from terminal.config import CLASS_VHOST
from terminal.management import default_address
from tools import environment
from tools.commands.reach import Unreachable, check_network, typing_error
from tools.system import dotenv_file

EXAMPLE = "amqp://ana-lopez:luna-mesa-472@192.168.1.20:5672/ana-lopez"
PAGE_TIMEOUT_S = 2
CLOCK_GAP_S = 120
URL, MANAGEMENT_URL = "RABBITMQ_URL", "RABBITMQ_MANAGEMENT_URL"


def run(arguments: Namespace) -> int:
    return main(" ".join(arguments.url), arguments.management_url, arguments.yes)


def main(url: str, management_url: str | None, yes: bool) -> int:
    """Check the URL and the network, make `.venv`, log in, write `.env`, say what comes next.

    It calls environment.enter() itself: what is typed wrongly is told before anything is installed.
    """
    url = url.strip().strip("\"'").replace("${", "%24{")  # in .env that would be a variable
    if wrong := typing_error(url):
        raise config.ConfigError(f"La URL {wrong}. Cópiala de tu hoja; es como {EXAMPLE}")
    check_network(url)
    try:
        environment.enter(yes)
    except environment.VenvError as problem:
        clock = clock_problem(url, management_url)  # pip needs the date, for certificates
        raise environment.VenvError(f"{problem}\n{clock}".strip()) from None
    settings = config.load({URL: url, MANAGEMENT_URL: management_url or ""})
    log_in(settings, url)
    if clock := clock_problem(url, management_url):
        console.print_line(clock, "warn")
    wanted = {URL: url, MANAGEMENT_URL: management_setting(url, management_url or "")}
    save(wanted)
    warn_of_variables(wanted)
    print_next(url)
    return cli.EXIT_OK


def save(wanted: dict[str, str]) -> None:
    file, shown = config.ROOT / ".env", config.masked(wanted[URL])
    had_another = file.exists() and URL in config.dotenv()
    if dotenv_file.write(file, wanted):
        console.print_line(
            f"{file} usa ahora {shown}."
            + " Lo que ponía antes sigue ahí, como comentario." * had_another
        )
    else:
        console.print_line(f"{file} ya usaba {shown}: no cambia nada.")


def log_in(settings: config.Settings, url: str) -> None:
    """Raises ConfigError, BrokerUnavailable, Unreachable."""
    from terminal import problems
    from common.connection import LOST, open_connection, refusal
    from common.errors import BrokerUnavailable

    try:
        breakable(lambda: open_connection(url, settings.ca_file).close())
    except LOST as error:
        if problems.reached_limit(error):
            raise BrokerUnavailable("no broker answers", "unreachable", (url,)) from error
        if wrong := login_error(url, repr(error)):
            raise config.ConfigError(wrong) from None
        raise refusal(error, url) or Unreachable(
            f"No se puede entrar en el broker de {config.endpoints([url])}:"
            f" {problems.describe(error)}."
        ) from None


def login_error(url: str, answer: str) -> str:
    """What is wrong with user, password or vhost; "" if the broker refused something else."""
    parts = urlsplit(url)
    user, vhost = unquote(parts.username or ""), unquote(parts.path[1:])
    if "(530)" in answer and not vhost:
        return f"A la URL le falta el final: detrás del puerto va /{user}"
    if "(530)" in answer:
        return (
            f"«{user}» no tiene ningún vhost «{vhost}», que es el final de la URL: en tu hoja"
            f" suele ser /{user}"
        )
    if "(403)" not in answer:
        return ""
    if user == "guest" and parts.hostname not in config.LOCAL_HOSTS:
        return (
            "guest solo entra desde el equipo del broker: usa el usuario y la contraseña de tu"
            " hoja."
        )
    if vhost not in (user, "", "/", CLASS_VHOST):
        return (
            f"El broker no deja entrar a «{user}», y la URL acaba en «{vhost}»: suelen ser"
            " iguales. Revisa cuál de los dos está mal escrito."
        )
    return (
        f"El broker no deja entrar a «{user}» con esa contraseña: revisa los dos, letra a"
        " letra; van entre amqp:// y la @."
    )


# ---------------------------------------------------------------- the page of the broker


def management_setting(url: str, given: str) -> str:
    """Its value in `.env`; "" where the scripts find the management API by themselves."""
    default = default_address(url)
    usual = f"{default.rpartition(':')[0]}:{config.MANAGEMENT_PORT}"
    found = given or next(filter(page_date, (default, usual)), default)
    return "" if found == default else found


def clock_problem(url: str, management_url: str | None) -> str:
    """A sentence if this clock and the broker's differ, "" if not, or if the page is not there."""
    date = page_date(management_url or default_address(url))
    gap_s = time.time() - parsedate_to_datetime(date).timestamp() if date else 0
    if abs(gap_s) < CLOCK_GAP_S:
        return ""
    size = next(
        f"{abs(gap_s) / unit:.0f} {name}"
        for unit, name in ((86_400, "días"), (3600, "horas"), (60, "minutos"))
        if abs(gap_s) >= 2 * unit
    )
    return (
        f"El reloj de este equipo va {size} {'adelantado' if gap_s > 0 else 'atrasado'}, según"
        " el del broker: pon la fecha y la hora automáticas, o fallará lo que usa certificados,"
        " como pip, y las horas no cuadrarán."
    )


def page_date(address: str) -> str:
    """What RabbitMQ's management API says of the time; "" if it does not answer there."""
    direct = urllib.request.build_opener(  # a proxy of the school does not know this network
        urllib.request.ProxyHandler({}),
        *[urllib.request.HTTPSHandler(context=ssl.create_default_context())]
        * address.startswith("https:"),
    )
    try:
        direct.open(f"{address.rstrip('/')}/api/whoami", timeout=PAGE_TIMEOUT_S).close()
    except HTTPError as answer:  # 401: it was asked without a password
        with answer:
            is_ours = "RabbitMQ" in answer.headers.get("WWW-Authenticate", "")
            return answer.headers.get("Date", "") if is_ours else ""
    except (OSError, ValueError, HTTPException):  # the last: it speaks no HTTP
        pass
    return ""


# ---------------------------------------------------------------- what comes next


def warn_of_variables(wanted: dict[str, str]) -> None:
    for name, value in wanted.items():
        if os.environ.get(name, "").strip().strip("\"'") not in ("", value):
            unset = f"Remove-Item Env:{name}" if os.name == "nt" else f"unset {name}"
            console.print_line(
                f"Cuidado: esta terminal tiene la variable de entorno {name}, que"
                f" manda más que .env. Quítala:  {unset}",
                "warn",
            )


def print_next(url: str) -> None:
    """Each terminal's lines whole, to be copied."""
    windows = os.name == "nt"
    begin = [f'  cd "{config.ROOT}"'] * (Path.cwd() != config.ROOT)
    begin += [r"  .venv\Scripts\Activate.ps1" if windows else "  source .venv/bin/activate"]
    terminal = "una terminal de PowerShell" if windows else "una terminal"
    console.print_line(f"Todo listo. Para recibir eventos, en {terminal}:", "ok")
    console.print_line("\n".join([*begin, "  python loyalty_consumer_simple.py"]))
    if unquote(urlsplit(url).path[1:]) != CLASS_VHOST:  # there only the teacher publishes
        console.print_line("Para publicar uno, en otra:")
        console.print_line(
            "\n".join(
                [
                    *begin,
                    "  python events_publisher_levels.py --level 3"
                    " --nombre Ana --email ana@eco.com",
                ]
            )
        )
    if windows:
        console.print_line(
            "Si PowerShell no deja activar el entorno, escribe antes:\n"
            "  Set-ExecutionPolicy -Scope Process Bypass -Force"
        )
