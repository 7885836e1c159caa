"""What a script shows while it has no broker, and when the broker is back."""

import json
import logging
import re
from contextlib import closing

import pytest

from common import connection
from common.settings import Settings
from terminal.urls import BrokerUrl
from tests.support.fault_proxy import Proxy
from tests.support.signups import register, start_service, without_broker

pytestmark = pytest.mark.any_broker
PUBLISHER = "events_publisher_levels.py"
LEVEL_3 = PUBLISHER, "--level", "3", "--numbered"
PAUSE = re.compile(r"Pausa de ([\d,]+) s antes del reintento de conexión (\d+)")


@pytest.fixture
def proxy(kit):
    """Return a proxy that cuts every connection, until its `refuses` is cleared."""
    with closing(Proxy(kit.node.port)) as proxy:
        proxy.refuses = True
        yield proxy


def test_each_pause_is_logged_until_the_ceiling_and_then_only_a_few(caplog, monkeypatch):
    monkeypatch.setattr(connection, "log", logging.getLogger("backoff"))
    caplog.set_level(logging.INFO, "backoff")
    broker = connection.Broker(Settings())
    pauses = [broker.lost(ConnectionRefusedError()) for _ in range(20)]
    monkeypatch.setattr(connection, "_STILL_TRYING_S", 0)
    pauses.append(broker.lost(ConnectionRefusedError()))
    warning, *records = caplog.records
    assert warning.code == "unreachable" and {one.levelname for one in records} == {"INFO"}
    assert [one.code for one in records] == ["backoff"] * 5 + ["backoff_ceiling", "still_trying"]
    assert [one.args for one in records] == [(n, pauses[n - 1]) for n in (1, 2, 3, 4, 5, 6, 21)]


def test_level_3_shows_growing_pauses_and_then_how_many_events_leave(kit, proxy):
    publisher = kit.using(url=proxy.url_for(kit.url)).start(*LEVEL_3, "--count", "3", "--json")
    lines = publisher.wait_for("Pausa de", count=3)[:3]
    proxy.refuses = False
    assert publisher.end() == 0
    pauses, numbers = zip(*(PAUSE.search(line).groups() for line in lines))
    first, second, third = (float(pause.replace(",", ".")) for pause in pauses)
    assert numbers == ("1", "2", "3") and first <= second <= third and first < third
    assert re.search(r"La espera duró [\d,]+ s\. Eventos que salen ahora: 3\.", publisher.text())
    assert [json.loads(line)["outcome"] for line in publisher.out] == ["confirmed"] * 3
    kit.wait_for_depth("email_queue", 3)


@pytest.mark.slow
def test_the_service_and_a_consumer_show_their_pauses_too(kit, proxy):
    away = kit.using(url=proxy.url_for(kit.url))
    service = start_service(away)
    consumer = away.start("email_consumer_simple.py")
    register(service.port)
    service.wait_for("Pausa de")
    consumer.wait_for("Pausa de")
    proxy.refuses = False
    service.wait_for("Eventos que salen ahora: 1.")
    consumer.wait_for("correo enviado")
    assert "La espera duró" in consumer.text() and "salen ahora" not in consumer.text()


def test_an_event_that_never_left_is_called_unsent_but_not_when_it_is_resumed(tmp_path):
    kit = without_broker(tmp_path)
    result = kit.call(*LEVEL_3, "--count", "2", "--timeout", "1")
    assert result.returncode == 69 and result.stdout.count("SIN ENVIAR") == 2
    assert (
        "enviados 0, confirmados 0, devueltos 0, sin respuesta 0, sin enviar 2\n" in result.stdout
    )
    assert kit.call(PUBLISHER, "--resume", "--timeout", "1").stdout.count("no se sabe si") == 2


def test_what_a_refused_login_has_kept_from_leaving_is_not_counted_as_sent(kit):
    offline = kit.using(url=BrokerUrl(kit.url).with_address("127.0.0.1", 9))
    offline.call(*LEVEL_3, "--count", "2", "--timeout", "1")
    stranger = kit.using(url=kit.url.replace("guest:guest", "guest:wrong"))
    resumed = stranger.call(PUBLISHER, "--resume", f"--url={stranger.url},{offline.url}")
    assert "Eventos sin confirmar: 2." in resumed.stderr and "reenviar 2" in resumed.stdout
    published = stranger.call(*LEVEL_3, "--count", "5")
    for said, verb in (resumed.stdout, "reenviar"), (published.stdout, "enviar"):
        assert f"enviados 0, confirmados 0, devueltos 0, sin respuesta 0, sin {verb} " in said
        assert "eventos/s" not in said


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.slow
def test_an_event_that_left_without_an_answer_is_not_called_unsent(kit, proxy):
    kit.declare()
    proxy.refuses = False
    proxy.mute_at = b"UsuarioCreado"
    said = kit.using(url=proxy.url_for(kit.url)).call(*LEVEL_3, "--timeout", "9").stdout
    kit.wait_for_depth("email_queue", 1)
    assert "no se sabe si llegó" in said and "SIN ENVIAR" not in said


@pytest.mark.slow
def test_a_slow_run_shows_its_rate_with_decimals(kit):
    said = kit.call_ok(*LEVEL_3, "--count", "2", "--rate", "0.2").stdout
    assert re.search(r" · 0,\d+ eventos/s", said)
