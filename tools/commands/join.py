"""`kit.py join URL`: configure this folder for the broker of a class.

Standard library only, until main() has entered `.venv`.
"""

import os
import time
from argparse import Namespace
from email.utils import parsedate_to_datetime
from http.client import HTTPException
from pathlib import Path
from urllib.error import HTTPError

from terminal import config, console
from common.plumbing.waiting import breakable
from terminal.config import CLASS_VHOST
from terminal.config.url_parts import MANAGEMENT_PORT
from terminal.exit_codes import EXIT_OK
from terminal.management import default_address, direct_opener
from terminal.urls import BrokerUrl, endpoints, masked
from tools import environment
from tools.classroom.reachability import (
    BrokerUnreachable,
    check_broker_reachable,
    describe_url_typo,
)
from tools.system import dotenv_file

EXAMPLE_URL = "amqp://ana-lopez:luna-mesa-472@192.168.1.20:5672/ana-lopez"
HTTP_TIMEOUT_S = 2
MAX_CLOCK_GAP_S = 120
URL_SETTING = "RABBITMQ_URL"
MANAGEMENT_URL_SETTING = "RABBITMQ_MANAGEMENT_URL"


def run(arguments: Namespace) -> int:
    return main(" ".join(arguments.url), arguments.management_url, arguments.yes)


def main(url: str, management_url: str | None, yes: bool) -> int:
    """Check the URL and the network, create `.venv`, log in, write `.env`, print the next steps.

    The checks come first, so that a typing error is reported before anything is installed.
    """
    # The programs that read .env disagree on these two signs, but not on their percent-encoding.
    url = url.strip().strip("\"'").replace("${", "%24{").replace("\\", "%5C")
    if typo := describe_url_typo(url):
        raise config.ConfigError(f"La URL {typo}. Cópiala de tu hoja; es como {EXAMPLE_URL}")
    check_broker_reachable(url)
    try:
        environment.enter(yes)
    except environment.VenvError as problem:
        # A wrong date makes pip reject certificates.
        clock = describe_clock_skew(url, management_url)
        raise environment.VenvError(f"{problem}\n{clock}".strip()) from None
    settings = config.load({URL_SETTING: url, MANAGEMENT_URL_SETTING: management_url or ""})
    management_url = settings.management_url  # It has no final /api.
    log_in(settings, url)
    if clock := describe_clock_skew(url, management_url):
        console.print_line(clock, "warn")
    values = {
        URL_SETTING: url,
        MANAGEMENT_URL_SETTING: management_url_to_save(url, management_url or ""),
    }
    save_to_dotenv(values)
    warn_of_env_overrides(values)
    print_next_steps(url)
    return EXIT_OK


def save_to_dotenv(values: dict[str, str]) -> None:
    file = config.ROOT / ".env"
    shown = masked(values[URL_SETTING])
    had_another = file.exists() and URL_SETTING in config.dotenv()
    if not dotenv_file.write(file, values):
        console.print_line(f"{file} ya usaba {shown}: no cambia nada.")
    elif had_another:
        console.print_line(
            f"{file} usa ahora {shown}. Lo que ponía antes sigue ahí, como comentario."
        )
    else:
        console.print_line(f"{file} usa ahora {shown}.")


def log_in(settings: config.ScriptSettings, url: str) -> None:
    """Check the login by opening and closing a connection.

    Raises ConfigError, BrokerUnavailable or BrokerUnreachable.
    """
    from common.connection import open_connection
    from common.errors import BrokerUnavailable
    from common.plumbing.refusals import LOST, refusal
    from terminal.sentences import causes

    try:
        breakable(lambda: open_connection(url, settings.ca_file).close())
    except LOST as error:
        if causes.reached_limit(error):
            raise BrokerUnavailable("no broker answers", "unreachable", (url,)) from error
        if problem := explain_login_error(url, repr(error)):
            raise config.ConfigError(problem) from None
        raise refusal(error, url) or BrokerUnreachable(
            f"No se puede entrar en el broker de {endpoints([url])}: {causes.describe(error)}."
        ) from None


def explain_login_error(url: str, answer: str) -> str:
    """Explain a rejected user, password or virtual host. Return "" for any other error."""
    broker = BrokerUrl(url)
    user = broker.user
    vhost = broker.vhost
    names_vhost = vhost != "/" or "/%2f" in url.rpartition("@")[2].lower()
    if "(530)" in answer and not names_vhost:
        return f"A la URL le falta el final: detrás del puerto va /{user}"
    if "(530)" in answer:
        return (
            f"«{user}» no tiene ningún vhost «{vhost}», que es el final de la URL: en tu hoja"
            f" suele ser /{user}"
        )
    if "(403)" not in answer:
        return ""
    if user == "guest" and not broker.is_local:
        return (
            "guest solo entra desde el equipo del broker: usa el usuario y la contraseña de tu"
            " hoja."
        )
    if vhost not in (user, "/", CLASS_VHOST):
        return (
            f"El broker no deja entrar a «{user}», y la URL acaba en «{vhost}»: suelen ser"
            " iguales. Revisa cuál de los dos está mal escrito."
        )
    return (
        f"El broker no deja entrar a «{user}» con esa contraseña: revisa los dos, letra a"
        " letra; van entre amqp:// y la @."
    )


# ---------------------------------------------------------------- the management API


def management_url_to_save(url: str, given: str) -> str:
    """Return the value for `.env`, or "" if the scripts find the management API without it."""
    default = default_address(url)
    usual = f"{default.rpartition(':')[0]}:{MANAGEMENT_PORT}"
    address = given or next(filter(fetch_management_date_header, (default, usual)), default)
    return "" if address == default else address


def describe_clock_skew(url: str, management_url: str | None) -> str:
    """Return a warning if this computer's clock differs from the broker's, or else ""."""
    date = fetch_management_date_header(management_url or default_address(url))
    gap_s = time.time() - parsedate_to_datetime(date).timestamp() if date else 0
    if abs(gap_s) < MAX_CLOCK_GAP_S:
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


def fetch_management_date_header(address: str) -> str:
    """Return the Date header of RabbitMQ's management API, or "" if it is not at this address."""
    try:
        # No login is sent, because another program may be listening at a guessed address.
        opener = direct_opener(address)
        opener.open(f"{address.rstrip('/')}/api/whoami", timeout=HTTP_TIMEOUT_S).close()
    except HTTPError as answer:  # 401 is the expected response
        with answer:
            is_rabbitmq = "RabbitMQ" in answer.headers.get("WWW-Authenticate", "")
            return answer.headers.get("Date", "") if is_rabbitmq else ""
    except OSError, ValueError, HTTPException:  # nothing answers, or not in HTTP
        pass
    return ""


# ---------------------------------------------------------------- the next steps


def warn_of_env_overrides(values: dict[str, str]) -> None:
    for name, value in values.items():
        if os.environ.get(name, "").strip().strip("\"'") not in ("", value):
            unset = f"Remove-Item Env:{name}" if os.name == "nt" else f"unset {name}"
            console.print_line(
                f"Cuidado: esta terminal tiene la variable de entorno {name}, que"
                f" manda más que .env. Quítala:  {unset}",
                "warn",
            )


def print_next_steps(url: str) -> None:
    """Print the complete commands for each terminal, ready to be copied."""
    windows = os.name == "nt"
    begin = [] if Path.cwd() == config.ROOT else [f'  cd "{config.ROOT}"']
    begin += [r"  .venv\Scripts\Activate.ps1" if windows else "  source .venv/bin/activate"]
    terminal = "una terminal de PowerShell" if windows else "una terminal"
    console.print_line(f"Todo listo. Para recibir eventos, en {terminal}:", "ok")
    console.print_line("\n".join([*begin, "  python loyalty_consumer_simple.py"]))
    if BrokerUrl(url).vhost != CLASS_VHOST:  # only the teacher may publish there
        console.print_line("Para publicar uno, en otra:")
        publish = (
            "  python events_publisher_levels.py --level 3 --nombre Ana --email ana@eco.example"
        )
        console.print_line("\n".join([*begin, publish]))
    if windows:
        console.print_line(
            "Si PowerShell no deja activar el entorno, escribe antes:\n"
            "  Set-ExecutionPolicy -Scope Process Bypass -Force"
        )
