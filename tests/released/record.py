"""Make the files of a released version that test_released.py opens, by running that version.

  python tests/released/record.py cb83851 PYTHON     PYTHON has the packages of that version

tests/released/<version>/ gets its scripts, its STATE_DIR as `state`, an export of its dead letters,
its queues, and what its publishers and consumers sent. The broker is a private one.
"""

import json
import os
import shutil
import sqlite3
import subprocess
import sys
import tarfile
import tempfile
from contextlib import closing
from io import BytesIO
from pathlib import Path

import pika

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from tools.brokers.node import new_node  # noqa: E402

SCRIPTS = (
    "email_consumer_simple.py",
    "loyalty_consumer_simple.py",
    "analytics_consumer.py",
    "events_publisher_levels.py",
    "simulate_fail_publisher.py",
    "setup_queues.py",
    "dead_letter_consumer.py",
    "docs/coupon_consumer.py",
)
PUBLISHER, SIMULATOR, SETUP, DEAD = SCRIPTS[3:7]
QUEUES = (
    "import json; from common import config, exchange; print(json.dumps({queue.name:"
    " queue.arguments for queue in exchange.topology(config.load())}, indent=1))"
)
USERS = (("Juan", "juan@eco.com"), ("Zoë Ñandú", "zoe@eco.com"), ("Ana", "ana@mar.org"))


def record(version: str, python: str) -> None:
    target = ROOT / "tests" / "released" / version
    with tempfile.TemporaryDirectory() as folder, new_node(Path(folder, "node")) as node:
        kit, state = Path(folder, "kit"), Path(folder, "state")
        archive = subprocess.run(
            ["git", "archive", version], cwd=ROOT, check=True, capture_output=True
        ).stdout
        with tarfile.open(fileobj=BytesIO(archive)) as files:
            files.extractall(kit)
        environment = os.environ | {
            "RABBITMQ_URL": node.url,
            "STATE_DIR": str(state),
            "RETRY_DELAYS": "0.2",
            "PYTHONUTF8": "1",
        }

        def run(script: str, *arguments: str, codes: tuple[int, ...] = (0,)) -> None:
            print(f"$ {script} {' '.join(arguments)}", flush=True)
            ended = subprocess.run([python, str(kit / script), *arguments], env=environment)
            assert ended.returncode in codes, ended

        run(SETUP)
        with closing(pika.Connection(pika.URLParameters(node.url))) as connection:
            channel = connection.channel()
            channel.queue_declare("copies", durable=True)
            channel.queue_bind("copies", "user_events")
            for nombre, email in USERS:
                run(PUBLISHER, "--level", "3", "--nombre", nombre, "--email", email)
            sent = taken(channel, "copies")
            run(SIMULATOR, "--mode", "permanent", "--consumer", "email")
            run(SIMULATOR, "--mode", "transient", "--consumer", "loyalty")
            for script in SCRIPTS[:3]:
                run(script, "--idle-timeout", "2")
            shutil.rmtree(target, ignore_errors=True)
            target.mkdir()
            run(DEAD, "--export", str(target / "dead_letters.jsonl"))
            messages = {"sent": sent, "dead_letters": taken(channel, "dead_letter_queue")}
        queues = subprocess.run(
            [python, "-c", QUEUES],
            cwd=kit,
            env=environment,
            check=True,
            capture_output=True,
            text=True,
        ).stdout
        (target / "queues.json").write_text(queues, encoding="utf-8")
        node.stop()
        run(
            PUBLISHER,
            "--level",
            "3",
            "--nombre",
            "Eva",
            "--email",
            "eva@eco.com",
            "--count",
            "2",
            "--timeout",
            "1",
            codes=(69,),
        )
        for database in state.glob("*.db"):
            with closing(sqlite3.connect(database)) as db:  # leaves no -wal and no -shm
                db.execute("PRAGMA wal_checkpoint(TRUNCATE)")
                db.execute("PRAGMA journal_mode = DELETE")
                db.execute("PRAGMA journal_mode = WAL")
        shutil.copytree(state, target / "state")
        for script in SCRIPTS:
            shutil.copy(kit / script, target)
        (target / "messages.json").write_text(
            json.dumps(messages, ensure_ascii=False, indent=1) + "\n", encoding="utf-8"
        )


def taken(channel, queue: str) -> list[dict]:
    """All messages of a queue, which is empty then."""
    found = []
    while (got := channel.basic_get(queue, auto_ack=True))[0]:
        _, properties, body = got
        kept = {name: value for name, value in vars(properties).items() if value is not None}
        kept.get("headers", {}).pop("x-delivery-count", None)  # the broker's own
        found.append({"properties": kept, "body": body.decode()})
    return found


if __name__ == "__main__":
    record(*sys.argv[1:])
