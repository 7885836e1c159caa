"""The page about publishing from other languages: what each of its programs publishes is done.

A test is skipped where the machine lacks the language, or cannot get its client for RabbitMQ.
"""

import json
from pathlib import Path

from tests.support.other_languages import PROGRAMS, run


def publish(kit, folder: Path, program: str, *arguments: str) -> str:
    """Run a program of the page, and return the id that it printed."""
    done = run(folder, program, *arguments, RABBITMQ_URL=kit.url)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.split()[-1]


def done_by_loyalty(kit) -> tuple[str, str]:
    printed = kit.call_ok("loyalty_consumer_simple.py", "--json", "--limit", "1").stdout
    delivery = json.loads(printed)
    return delivery["event_id"], delivery["outcome"]


def test_an_event_from_node_is_done(kit, node):
    kit.declare()
    (node / "publicar.mjs").write_text(PROGRAMS["javascript"], encoding="utf-8")
    published = publish(kit, node, "node", "publicar.mjs")
    assert done_by_loyalty(kit) == (published, "done")


def test_an_event_from_java_is_done(kit, tmp_path, class_path):
    kit.declare()
    (tmp_path / "Publicar.java").write_text(PROGRAMS["java"], encoding="utf-8")
    published = publish(kit, tmp_path, "java", "-cp", class_path, "Publicar.java")
    assert done_by_loyalty(kit) == (published, "done")


def test_an_event_from_the_management_page_is_done_once(kit):
    """That page sends its form to this address of the HTTP API."""
    kit.declare()
    for outcome in ("done", "duplicate"):
        answer = kit.node.management.request(
            "POST",
            f"exchanges/{kit.url.rpartition('/')[2]}/user_events/publish",
            {
                "routing_key": "",
                "payload": PROGRAMS["json"],
                "payload_encoding": "string",
                "properties": {"delivery_mode": 1, "headers": {}},
            },
        )
        assert answer == {"routed": True}
        assert done_by_loyalty(kit) == ("A-1", outcome)
