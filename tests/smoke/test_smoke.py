"""`kit.py smoke` on a shared broker: what it finds, and that it harms nobody."""

import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from pika.exceptions import ChannelClosedByBroker

import kit as kit_py
from terminal.urls import BrokerUrl
from tests.support.fault_proxy import Proxy
from tests.support.paths import ROOT
from tests.support.running import Running
from tests.support.smoke import (
    PATIENT,
    command,
    definitions,
    run,
    smoke,
    vhost_of,
    wait_for_statistics,
)
from tests.support.waiting import wait_until
from tools.smoke import diagnosis
from tools.system.ports import free_port

STEPS = [
    "connect",
    "declare",
    "publish",
    "fanout",
    "ack",
    "retry",
    "dead_letter",
    "replay",
    "clean_up",
]
PAUSE_AT_RETRY = "import time; round_trip.RoundTrip.retry = lambda self: time.sleep(100)"


def own_steps(report, status: str) -> list[dict]:
    """Leave out billing_queue's line. It is a warning once the broker has counted that queue."""
    return [step for step in report.having(status) if step["code"] != "other_queue"]


def passed(report) -> list[str]:
    return [step["step"] for step in own_steps(report, "ok")]


@pytest.mark.windows(reason="teams check their broker from Windows")
def test_a_healthy_broker_passes_each_step_and_keeps_nothing(team):
    report = smoke(team)
    assert (report.code, passed(report)) == (0, [*STEPS, "nodes", "permissions"]), report.printed
    assert [step["code"] for step in own_steps(report, "warning")] == ["no_consumer"]
    assert all(isinstance(step["ms"], int) for step in report.steps)
    version = team.node.management.request("GET", "overview")["rabbitmq_version"]
    connect = report.steps[0]
    assert (connect["product"], connect["version"]) == ("RabbitMQ", version)
    assert connect["detail"] == f"RabbitMQ {version}"


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.parametrize("queue_type", ["quorum", "classic"])
def test_an_empty_vhost_gets_a_line_for_each_step_and_stays_empty(kit, queue_type):
    before = definitions(kit)
    wait_for_statistics(kit.node)
    done = run(kit.using(management=kit.node.management_url, queue_type=queue_type))
    *steps, last = done.stdout.splitlines()
    assert (done.returncode, last) == (0, "El mensaje de prueba hizo todo el recorrido.")
    assert len(steps) == 12 and all(re.match(r"✔ .* \(\d+ ms\)", line) for line in steps)
    assert definitions(kit) == before


def test_without_the_management_api_what_was_not_checked_gets_no_tick(team):
    report = smoke(team.using(management=f"http://127.0.0.1:{free_port()}"))
    assert (report.code, passed(report)) == (0, STEPS), report.printed
    assert [step["step"] for step in report.having("not_checked")] == [
        "nodes",
        "permissions",
        "queues",
    ]
    assert "Sin comprobar: 3" in report.printed


@pytest.mark.windows(reason="teams check their broker from Windows")
def test_a_user_without_the_management_tag_is_told_to_get_it(user):
    report = smoke(user(tags=""))
    assert (report.code, passed(report)) == (0, STEPS), report.printed
    assert "set_user_tags" in report.having("not_checked")[-1]["advice"]


@pytest.mark.heavy(reason="it takes many seconds")
def test_several_may_run_at_once(team):
    with ThreadPoolExecutor() as pool:
        assert [report.code for report in pool.map(smoke, [team] * 3)] == [0, 0, 0]


@pytest.mark.slow
def test_after_a_kill_the_broker_deletes_all_that_it_made(team, tmp_path):
    before = definitions(team)
    program = command(*PATIENT, before=f"round_trip.QUEUE_EXPIRES_S = 10; {PAUSE_AT_RETRY}")
    running = Running(program, team.environment(), ROOT)
    running.wait_for("confirmar con ack")
    assert len({each for each in definitions(team) - before if each[0] != "bindings"}) == 5
    running.kill()  # the fixture waits until the vhost is as it was


@pytest.mark.not_on_windows("the test's Ctrl-C needs a script")
def test_ctrl_c_deletes_all_that_it_made_at_once(team):
    before = definitions(team)
    running = Running(command(*PATIENT, before=PAUSE_AT_RETRY), team.environment(), ROOT)
    running.wait_for("confirmar con ack")
    assert running.interrupt() == 130
    assert definitions(team) == before


def test_no_broker_exits_with_69(kit):
    report = smoke(kit, "--url", f"amqp://ana:s3cr3t0@127.0.0.1:{free_port()}/%2F")
    assert (report.code, [step["code"] for step in report.steps]) == (69, ["unreachable"])


def test_a_refused_login_exits_with_78(team):
    report = smoke(team.using(url=BrokerUrl(team.url).with_login("nobody", "s3cr3t0")))
    assert (report.code, [step["code"] for step in report.steps]) == (78, ["login"])


@pytest.mark.windows(reason="Windows takes longer to refuse a connection")
def test_a_dead_url_beside_a_live_one_is_a_failure(team):
    dead = BrokerUrl(team.url).with_address("127.0.0.1", free_port())
    report = smoke(team, "--url", f"{dead},{team.url}")
    report.failure("connect", "unreachable")
    assert passed(report)[: len(STEPS)] == STEPS


@pytest.mark.heavy(reason="it waits for a step and for the clean-up to time out")
@pytest.mark.slow
def test_a_broker_that_stops_answering_midway_is_given_up(team):
    with closing(Proxy(team.node.port)) as proxy:
        proxy.hold_at = b"x-attempt"  # the copy for the retry queue
        url = BrokerUrl(team.url).with_address("127.0.0.1", proxy.port)
        done = Running(
            command("--url", url, "--timeout", "20", before="round_trip.QUEUE_EXPIRES_S = 10"),
            team.environment(),
            ROOT,
        )
        assert done.end(60) == 1
    assert "✘ reintentar" in done.text() and "! borrar lo creado" in done.text()
    assert "✔ revisar las colas" not in done.text()


# ---------------------------------------------------------------- permissions


def test_a_user_who_may_not_list_the_nodes_is_told_what_was_not_checked(user):
    report = smoke(user())
    [nodes] = [step for step in report.steps if step["step"] == "nodes"]
    assert report.code == 0 and "monitoring" in nodes["detail"], report.printed


@pytest.mark.heavy(reason="it takes many seconds")
def test_a_user_who_may_not_create_its_names_could_not_test(user):
    limited = user(configure="^(team\\.|user_events|.*_queue)")
    report = smoke(limited)
    assert (report.code, report.having("failed")) == (3, []), report.printed
    assert "--prefix" in report.steps[1]["advice"]
    assert smoke(limited, "--prefix", "team.smoke").code == 0


@pytest.mark.heavy(reason="its cases take many seconds together")
@pytest.mark.parametrize(
    "permissions, step, words",
    [
        ({"read": "^$"}, "declare", "permiso read sobre la cola kit-smoke."),
        ({"write": "^kit-smoke"}, "declare", "permiso write sobre el exchange amq.default"),
        ({"write": "^amq"}, "declare", "permiso write sobre la cola kit-smoke."),
        ({"write": "^amq|\\.[ab]$"}, "publish", "permiso write sobre el exchange kit-smoke."),
        ({"read": "^(?!.*dead$)"}, "dead_letter", "permiso read sobre la cola kit-smoke."),
    ],
    ids=["read", "amq.default", "bind", "publish", "dead letters"],
)
@pytest.mark.windows(reason="teams check their broker from Windows")
def test_a_missing_permission_is_named_with_its_resource(user, permissions, step, words):
    assert words in smoke(user(**permissions)).failure(step, "permission")


@pytest.mark.parametrize("kind, permission", [("queue", "read"), ("exchange", "write")])
def test_a_missing_permission_is_also_named_in_the_words_of_lavinmq(kind, permission):
    said = f"ACCESS_REFUSED - User 'ana' doesn't have permissions to {kind} 'a'"
    finding = diagnosis.explain_step_error(
        ChannelClosedByBroker(403, said), diagnosis.ProblemLogHandler(), ""
    )
    assert finding.code == "permission"
    assert re.search(f"permiso {permission} sobre (la cola|el exchange) a$", finding.detail)


def test_an_administrator_is_told_of_a_permission_that_only_the_real_exchange_lacks(user):
    report = smoke(user("administrator", write="^(?!user_events$)"))
    assert "permiso write sobre user_events" in report.failure("permissions", "permission")


# ---------------------------------------------------------------- limits and policies


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.parametrize(
    "limit, value, step, words",
    [
        ("max-queues", 16, "declare", "las colas que admite (16)"),
        ("max-connections", 1, "publish", "las conexiones que admite (1)"),
        ("max-connections", 0, "connect", "las conexiones que admite (0)"),
    ],
)
@pytest.mark.windows(reason="teams check their broker from Windows")
def test_a_limit_of_the_vhost_is_named(team, limit, value, step, words):
    path, request = f"vhost-limits/{vhost_of(team)}/{limit}", team.node.management.request
    request("PUT", path, {"value": value})
    report = smoke(team)
    request("DELETE", path)
    assert words in report.failure(step, "limit")


def test_a_policy_that_shortens_the_delay_is_named(team, policy):
    policy("^kit-smoke.*retry", {"message-ttl": 1})
    # On a busy machine, even a retry that comes at once is received after the usual half second.
    words = smoke(team, before="round_trip.RETRY_DELAY_S = 20").failure("retry", "policy")
    assert "message-ttl = 1 (política «house»)" in words


def test_a_policy_that_deletes_the_test_message_is_named(team, policy):
    policy("^kit-smoke.*dead$", {"message-ttl": 1})
    report = smoke(team)
    [failure] = report.having("failed")
    assert (report.code, failure["code"]) == (1, "policy") and "message-ttl = 1" in failure[
        "detail"
    ]


@pytest.mark.heavy(reason="its cases take many seconds together")
@pytest.mark.parametrize("kind", ["policies", "operator-policies"])
@pytest.mark.parametrize("key", ["message-ttl", "expires", "max-length", "delivery-limit"])
@pytest.mark.windows(reason="teams check their broker from Windows")
def test_a_policy_that_may_delete_real_dead_letters_is_named(team, policy, key, kind):
    policy("^dead_letter_queue$", {key: 900_000}, kind)
    words = smoke(team).failure("queues", "policy")
    assert f"«house» pone {key} = 900000 en dead_letter_queue: puede borrar mensajes" in words


def test_a_policy_that_does_no_harm_is_no_failure(team, policy):
    policy("retry", {"message-ttl": 900_000, "max-length": 1000})
    assert smoke(team).code == 0


def test_a_harmful_policy_is_named_before_the_queues_exist(kit):
    body = {"pattern": "dead_letter", "definition": {"expires": 900_000}}
    kit.node.management.request("PUT", f"policies/{vhost_of(kit)}/house", body)
    smoke(kit.with_api()).failure("queues", "policy")


# ---------------------------------------------------------------- the real queues


@pytest.mark.windows(reason="teams check their broker from Windows")
def test_a_full_queue_is_named(team, policy):
    policy("^loyalty_queue$", {"max-length": 1})
    assert "loyalty_queue está llena (max-length = 1" in smoke(team).failure("queues", "full")


def test_a_missing_binding_is_named_and_not_made(team):
    with team.channel() as channel:
        channel.queue_unbind("loyalty_queue", "user_events", "")
        before = definitions(team)
        assert "loyalty_queue no está enlazada" in smoke(team).failure("queues", "binding")
        assert definitions(team) == before
        channel.queue_bind("loyalty_queue", "user_events", "")


def test_a_queue_on_which_no_consumer_could_start_is_named(team):
    report = smoke(team.using(queue_type="classic"))
    assert "dead_letter_queue ya existe con" in report.failure("queues", "arguments")


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.slow
@pytest.mark.windows(reason="teams check their broker from Windows")
def test_a_stuck_consumer_is_a_warning(kit):
    kit.declare()
    kit.publish_event()
    path = f"queues/{vhost_of(kit)}/email_queue"
    with kit.channel() as channel:
        channel.basic_consume("email_queue", lambda *_: None)
        wait_until(
            lambda: kit.node.management.request("GET", path).get("messages_unacknowledged"),
            "the statistics",
        )
        report = smoke(kit.with_api())
    assert report.code == 0
    assert [step["code"] for step in own_steps(report, "warning")] == [
        "no_consumer",
        "stuck_consumer",
    ]


@pytest.mark.parametrize("prefix", ["", "amq", "amq.x", "año", "a b", "x" * 101])
def test_a_prefix_that_cannot_begin_a_name_is_refused(prefix, capsys):
    with pytest.raises(SystemExit) as end:
        kit_py.parse(["smoke", "--prefix", prefix])
    assert end.value.code == 2 and "--prefix" in capsys.readouterr().err
