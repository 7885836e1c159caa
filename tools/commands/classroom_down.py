"""`kit.py classroom down`: take the class away, and nothing else that the broker has."""

from urllib.parse import quote

from terminal import cli, config, console
from terminal.config import KitError
from tools.brokers import service
from tools.brokers.discovery import NoBroker
from tools.brokers.management import Administrator
from tools.classroom import store
from tools.classroom.access import LocalBroker, running
from tools.classroom.network import firewall_undo


def main_down(yes: bool, url: str | None = None, management_url: str | None = None) -> int:
    """url: of the administrator, if the class is on another broker than the kit's own."""
    classroom = store.load()
    if not classroom:
        console.print_line("No hay ninguna clase que quitar.")
        return cli.EXIT_OK
    settings = config.load({"RABBITMQ_URL": url, "RABBITMQ_MANAGEMENT_URL": management_url})
    try:
        room = running(classroom, settings)
    except NoBroker as error:
        raise NoBroker(f"{error} Si ese broker ya no existe, borra {store.FOLDER}.") from None
    administrator = Administrator(room.url, room.management_url, settings)
    administrator.check()
    vhosts = _there(administrator, "vhosts", classroom.vhosts)
    users = _there(administrator, "users", classroom.users)
    waiting = sum(
        queue.get("messages") or 0
        for queue in administrator.ask("GET", "queues?columns=vhost,messages")
        if queue["vhost"] in vhosts
    )
    console.print_line(
        f"En {classroom.server} se borran {len(vhosts)} vhosts, con sus colas y"
        f" {waiting} eventos, y {len(users)} usuarios: los de la clase, y nada más."
        " También la hoja y las contraseñas de este equipo."
        + " Y se para el broker, que se arrancó para la clase."
        * classroom.started
    )
    if not yes and not cli.confirm("¿Borrarlo todo?"):
        raise KitError("No se borra nada. Para no preguntar: --yes.")
    room.close(administrator)
    for kind, names in ("vhosts", vhosts), ("users", users):
        for name in names:
            administrator.ask("DELETE", f"{kind}/{quote(name, safe='')}")
    store.forget()
    console.print_line("La clase está quitada.", "ok")
    if room.where == LocalBroker.where:
        for command in firewall_undo(classroom.ports):
            console.print_line(f"Si abriste el cortafuegos, ciérralo: {command}")
    return service.down(yes) if classroom.started else cli.EXIT_OK


def _there(administrator: Administrator, kind: str, names: list[str]) -> list[str]:
    """Those of the class that the broker has, in their order."""
    found = {each["name"] for each in administrator.ask("GET", kind)}
    return [name for name in names if name in found]
