"""`kit.py smoke` on brokers that are broken as a whole."""

import shutil
from contextlib import closing

import pytest

from terminal.management import ALL_PERMISSIONS
from terminal.urls import BrokerUrl
from tests.faults.cluster import Cluster
from tests.support.certificates import certificates
from tests.support.kit import own_vhost
from tests.support.smoke import beside_a_team, smoke, vhost_of
from tools.brokers.private.node import new_node
from tools.system.ports import free_port

pytestmark = pytest.mark.slow


@pytest.mark.heavy(reason="each case raises an alarm on a node of its own")
@pytest.mark.parametrize(
    "command, value, normal, words",
    [
        ("set_disk_free_limit", "100000GB", "50MB", "alarma de disco"),
        ("set_vm_memory_high_watermark", "0.0001", "0.4", "alarma de memoria"),
    ],
    ids=["disk", "memory"],
)
def test_an_alarm_is_named_with_its_resource(own_kit, command, value, normal, words):
    with beside_a_team(own_kit) as team:
        team.node.ctl(command, value)
        try:
            report = smoke(team)
        finally:
            team.node.ctl(command, normal)
    assert words in report.failure("publish", "alarm")
    assert "clean_up" in [step["step"] for step in report.having("ok")]


@pytest.mark.not_on_windows("Wine cannot freeze a process of Linux")
def test_a_frozen_broker_is_given_up(own_kit):
    with beside_a_team(own_kit) as team:
        team.node.freeze()
        report = smoke(team, "--timeout", "5")
        team.node.thaw()
    assert (report.code, report.steps[0]["detail"]) == (69, "no responde a tiempo")


def test_the_management_api_of_another_broker_earns_no_tick(kit, mortal_node):
    """As with --url, while .env still has the address of the local broker's API."""
    mortal_node.start()
    mortal_node.management.create_vhost(vhost_of(kit))
    report = smoke(kit.using(management=mortal_node.management_url))
    mortal_node.management.delete_vhost(vhost_of(kit))
    assert [step["step"] for step in report.having("not_checked")] == [
        "nodes",
        "permissions",
        "queues",
    ]
    assert "no da los datos de este broker" in report.steps[-1]["detail"]


@pytest.mark.heavy(reason="it starts a node with TLS")
def test_tls_is_tested_and_a_limit_of_size_is_named(server, tmp_path):
    if not shutil.which("openssl"):
        pytest.skip("no openssl on this machine to make certificates with")
    made, port = certificates(tmp_path / "certificates", "DNS:localhost", days=29), free_port()
    configuration = f"""
listeners.ssl.1 = 127.0.0.1:{port}
ssl_options.cacertfile = {made}/ca.pem
ssl_options.certfile = {made}/server.pem
ssl_options.keyfile = {made}/server.key
ssl_options.verify = verify_none
"""
    limit = (
        "application:set_env(rabbit, max_message_size, 900),"
        " persistent_term:put(max_message_size, 900)."
    )
    with (
        new_node(tmp_path / "node", configuration, stock=True) as node,
        own_vhost(node, tmp_path) as kit,
        beside_a_team(kit) as team,
    ):
        secure = team.using(url=f"amqps://guest:guest@localhost:{port}/{vhost_of(team)}")
        trusted = smoke(secure, "--ca-file", str(made / "ca.pem"))
        warning = trusted.having("warning")[0]
        assert (trusted.code, warning["step"], warning["code"]) == (0, "certificate", "expires")
        shown = secure.run_ok("kit.py", "doctor", RABBITMQ_CA_FILE=str(made / "ca.pem")).stdout
        assert f"! {warning['detail']}" in shown and "Todo listo" not in shown
        untrusted = smoke(secure)
        assert untrusted.code == 78 and "RABBITMQ_CA_FILE" in untrusted.steps[0]["detail"]
        plain = secure.using(url=secure.url.replace("amqps://", "amqp://"))
        refused = smoke(plain)
        assert refused.code == 69 and "escribe amqps://" in refused.steps[0]["advice"]
        assert "se habla TLS" in plain.run("kit.py", "doctor").stdout
        node.ctl("eval", limit)
        assert "max_message_size" in smoke(team).failure("publish", "message")


@pytest.mark.heavy(reason="it starts a cluster")
@pytest.mark.faults
def test_a_dead_node_of_a_cluster_is_named(server, tmp_path):
    with closing(Cluster(tmp_path)) as cluster:
        cluster.start()
        first, _, last = cluster.nodes
        with own_vhost(first, tmp_path) as kit, beside_a_team(kit) as team:
            urls = ",".join(
                BrokerUrl(team.url).with_address("127.0.0.1", node.port) for node in cluster.nodes
            )
            assert smoke(team, "--url", urls).code == 0
            first.management.request(
                "PUT", "users/ana", {"password": "s3cr3t0", "tags": "management"}
            )
            first.management.request("PUT", f"permissions/{vhost_of(team)}/ana", ALL_PERMISSIONS)
            last.stop()
            smoke(team, "--url", urls).failure("connect", "unreachable")
            for url in team.url, BrokerUrl(team.url).with_login("ana", "s3cr3t0"):
                report = smoke(team, "--url", url)
                [node] = [step for step in report.having("failed") if step["step"] == "nodes"]
                assert report.code == 1 and last.name in node["detail"]
            cluster.start()
