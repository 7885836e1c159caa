"""users_service.py without its outbox: python -m benchmarks.signup_ways WAY [its flags]

Both ways commit the user and then publish. They have the server and the database of the kit's
service, so that only the way of publishing differs.
"""

import sys
import threading
import warnings
from collections.abc import Callable

import pika

from terminal import cli
from common import ConfirmedChannel, NotConfirmed, Settings
from ecomarket import events, signups, web
from ecomarket.database import Database
from users_service import TABLES, parsed, report

CONFIRM_TIMEOUT_S = 5
SAME_ADDRESS = "SELECT 1 FROM users WHERE email = ? COLLATE NOCASE AND user_id != ?"
Publish = Callable[[events.Event], None]


def with_a_connection_each(settings: Settings) -> Publish:
    """As the course teaches it: no confirm is asked for."""
    warnings.simplefilter("ignore", DeprecationWarning)

    def publish(event: events.Event) -> None:
        with pika.BlockingConnection(pika.URLParameters(settings.urls[0])) as connection:
            channel = connection.channel()
            channel.exchange_declare(settings.exchange, "fanout", durable=True)
            body = events.encode(event)
            properties = events.properties(event, 2)
            channel.basic_publish(settings.exchange, "", body, properties)

    return publish


def with_confirms(settings: Settings) -> Publish:
    channel = ConfirmedChannel(settings, CONFIRM_TIMEOUT_S)
    return lambda event: channel.publish(events.encode(event), event.id)


WAYS = {"connection": with_a_connection_each, "confirm": with_confirms}


def main() -> None:
    options = parsed(sys.argv[2:])
    publish = WAYS[sys.argv[1]](options.settings)
    database = Database(options.settings.state_dir, "users.db", TABLES)

    def post_users(request: dict) -> web.Response:
        event = events.user_created(*events.user_in(request))
        with database.transaction() as db:
            user = event.user_id, event.nombre, event.email
            db.execute("INSERT INTO users VALUES (?, ?, ?)", user)
            if db.execute(SAME_ADDRESS, (event.email, event.user_id)).fetchone():
                raise web.Refusal(409, signups.already_registered(event.email))
        signups.print_stored(event, 0)
        try:
            publish(event)
        except NotConfirmed, pika.exceptions.AMQPError, OSError:
            return 503, {}
        return 201, {"user_id": event.user_id, "event_id": event.id}

    routes = {"POST /users": post_users, "GET /health": lambda _: (200, report(database))}
    with web.serving(options.host, options.port, routes):
        threading.Event().wait()  # until it is killed


if __name__ == "__main__":
    cli.run(main)
