"""Un servicio web que registra usuarios y publica su UsuarioCreado.

  python users_service.py             escucha en http://127.0.0.1:8000
  python users_service.py --report    cuenta los usuarios y lo que espera

  POST /users    registra a {"nombre": "Juan", "email": "juan@eco.com"}
  GET /health    dice lo mismo que --report

Por cada usuario verás dos líneas:
  10:31:02 usuario guardado: Juan · id … · eventos en espera: 1
  10:31:02 confirmado por el broker · id …
Los usuarios, y los eventos que esperan al broker en la bandeja de salida
(outbox), quedan en STATE_DIR/users.db (SQLite).
"""

from argparse import Namespace
from contextlib import closing
from functools import partial

from terminal import cli
from common import BrokerUnavailable, OutboxSender, Settings, connect, exchange
from ecomarket import events, idempotency, signups, web
from ecomarket.database import Database
from terminal.ownership import check_queues

TABLES = """
CREATE TABLE IF NOT EXISTS users
    (user_id TEXT PRIMARY KEY, nombre TEXT NOT NULL, email TEXT NOT NULL);
CREATE INDEX IF NOT EXISTS users_by_email ON users (email COLLATE NOCASE);
CREATE TABLE IF NOT EXISTS outbox
    (event_id TEXT PRIMARY KEY, body BLOB NOT NULL);
"""


def register(database: Database, event: events.Event,
             request: web.Request | None = None) -> None:
    """Store the user and the event. This does not need the broker."""
    with database.transaction() as db:  # both rows, or neither
        db.execute("INSERT INTO users VALUES (?, ?, ?)",
                   (event.user_id, event.nombre, event.email))
        db.execute("INSERT INTO outbox VALUES (?, ?)",
                   (event.id, events.encode(event)))
        idempotency.store_key(db, request, event)  # raises if it is repeated
        # Asked after the INSERT, which takes the lock: no request can race it.
        if db.execute("SELECT 1 FROM users WHERE email = ? COLLATE NOCASE AND"
                      " user_id != ?", (event.email, event.user_id)).fetchone():
            raise web.Refusal(409, signups.already_registered(event.email))
        waiting = database.count("outbox")
    signups.print_stored(event, waiting)


def oldest_events(database: Database, count: int) -> list[tuple[str, bytes]]:
    with database.transaction() as db:
        return db.execute("SELECT event_id, body FROM outbox"
                          " ORDER BY rowid LIMIT ?", [count]).fetchall()


def oldest_messages(database: Database, count: int) -> list[tuple]:
    """The sender publishes these, and waits for the broker's confirms. Each has
    the routing key and the AMQP type of its own event."""
    return [events.as_message(event_id, body)
            for event_id, body in oldest_events(database, count)]


def delete_confirmed(database: Database, event_ids: list[str]) -> None:
    """The broker has these events. If the process dies before this commit, it
    sends them again under the same ids, and the consumers skip them."""
    with database.transaction() as db:
        for event_id in event_ids:
            db.execute("DELETE FROM outbox WHERE event_id = ?", [event_id])
    signups.print_confirmed(event_ids)


def report(database: Database) -> dict[str, int]:
    with database.transaction():
        return {"users": database.count("users"),
                "waiting": database.count("outbox")}


def check_broker(settings: Settings) -> None:
    """A wrong password ends the service now. A broker that is away does not."""
    try:
        with connect(settings) as connection:
            channel = connection.channel()
            check_queues(channel, settings)  # no other program has their names
            exchange.declare(channel, settings)  # with the consumers' queues
    except BrokerUnavailable as error:
        signups.print_no_broker(error)


def main(argv: list[str] | None = None) -> None:
    options = parsed(argv)
    database = Database(cli.state_dir(options, "users"), "users.db", TABLES)
    if options.report:
        with closing(database):
            return signups.print_report(report(database))
    sender = OutboxSender(options.settings,
                          read=partial(oldest_messages, database),
                          delete=partial(delete_confirmed, database))

    def post_users(request: web.Request) -> web.Response:
        nombre, email = events.user_in(request)
        request.warnings += events.warnings_about(request)
        event = events.user_created(nombre, email, options.format)
        try:
            register(database, event, request)
        except idempotency.Repeated as first:  # the same Idempotency-Key again
            signups.print_repeated(first.event_id)
            return 201, {"user_id": first.user_id, "event_id": first.event_id}
        sender.wake()
        return 201, {"user_id": event.user_id, "event_id": event.id}

    def get_health(request: web.Request) -> web.Response:
        return 200, report(database)

    routes = {"POST /users": post_users, "GET /health": get_health}
    with database:
        with web.serving(options.host, options.port, routes) as url:
            signups.print_start(url, report(database))
            check_broker(options.settings)
            sender.run()  # until Ctrl-C; other threads answer the requests
        signups.print_end(report(database))


def parsed(argv: list[str] | None) -> Namespace:
    parser = cli.Parser(__doc__)
    parser.value("--host", str, "DIRECCIÓN",
                 "dónde escucha; 0.0.0.0: toda la red", "127.0.0.1")
    parser.value("--port", cli.whole(0, 65_535), "PUERTO",
                 "su puerto; 0: uno libre", 8000)
    parser.switch("--report",
                  "cuenta los usuarios y los eventos en espera, y termina")
    cli.add_format(parser)
    options = parser.parse_args(argv)
    if not options.host:  # Python would take it for 0.0.0.0
        parser.error("--host no puede estar vacío")
    options.format = options.format or options.settings.event_format
    return options


if __name__ == "__main__":
    cli.run(main)
