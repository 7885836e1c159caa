"""users_service.py with a client in the same process: python signups.py

The service runs twice, first while the broker is away. The client writes the id of each user who
got a 201 to STATE_DIR/registered.txt, and then stops the service.
"""

import json
import os
import signal
import threading
import time
from contextlib import suppress
from http.client import HTTPConnection
from pathlib import Path
from uuid import uuid4

import users_service
from terminal import cli
from tools.system.ports import free_port


def make_requests():
    """Return two new users, a wrong address, and an address that is registered by then."""
    ana, eva = (f"{uuid4().hex}@eco.example" for _ in range(2))
    return {"name": "Íñigo", "email": ana}, {"email": "ana"}, {"email": eva}, {"email": ana}


def ask(port, method, path, fields=None):
    while True:
        with suppress(ConnectionRefusedError):  # it does not listen yet
            http = HTTPConnection("127.0.0.1", port)
            body = fields and json.dumps(fields, ensure_ascii=False).encode("latin-1")
            http.request(method, path, body, {"Content-Type": "application/json"})
            return json.load(http.getresponse())
        time.sleep(0.02)


def use(port, has_broker):
    for fields in make_requests():
        if user_id := ask(port, "POST", "/users", fields).get("user_id"):
            with Path(os.environ["STATE_DIR"], "registered.txt").open("a") as file:
                file.write(f"{user_id}\n")
    while ask(port, "GET", "/health")["waiting"] and has_broker:
        time.sleep(0.05)
    sends.wait()
    os.kill(os.getpid(), signal.SIGTERM)


def read_and_tell(*arguments, **options):
    sends.set()
    return oldest_events(*arguments, **options)


def main():
    for away in (["--url", f"amqp://127.0.0.1:{free_port()}"], []):
        port = free_port()
        sends.clear()
        threading.Thread(target=use, args=[port, not away], daemon=True).start()
        users_service.main(["--port", str(port), *away])


if __name__ == "__main__":
    sends, oldest_events = threading.Event(), users_service.oldest_events
    users_service.oldest_events = read_and_tell
    cli.run(main)
