"""Nothing that the kit starts looks up this computer's name, which can take 35 s on a Mac."""

import socket
import urllib.request
from contextlib import closing

import pytest

from terminal.broker.greeting import read_greeting
from tools.board.log import Log
from tools.board.server import Server
from tools.classroom import network
from tools.judge.harness.fake_service import FakeService

ROUTES = """
IPv4 Tabla de enrutamiento
===========================================================================
Rutas activas:
Destino de red        Máscara de red   Puerta de enlace   Interfaz  Métrica
        127.0.0.0        255.0.0.0      En vínculo         127.0.0.1    331
       172.20.0.0    255.255.240.0      En vínculo        172.20.0.1   5256
          0.0.0.0          0.0.0.0      192.168.1.1     192.168.1.34     35
===========================================================================
Rutas persistentes:
  Dirección de red  Máscara de red  Dirección de puerta de enlace  Métrica
          0.0.0.0          0.0.0.0         10.0.0.1     256
"""


@pytest.fixture
def no_lookups(monkeypatch):
    for name in ("getfqdn", "gethostbyaddr", "gethostbyname", "gethostbyname_ex", "getnameinfo"):
        monkeypatch.setattr(socket, name, lambda *_, name=name: pytest.fail(f"{name}() was called"))


def test_the_service_of_the_judge_answers_without_a_lookup(no_lookups):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with (
        closing(FakeService(lambda *_: None, max_calls=1)) as service,
        opener.open(f"{service.url}/?id=1", timeout=30) as answer,
    ):
        assert answer.status == 200


def test_the_server_of_the_board_listens_without_a_lookup(no_lookups):
    with Server(0, Log(), lambda request: "") as server:
        assert server.url.startswith("http://127.0.0.1:")


def test_the_addresses_of_windows_are_read_from_its_active_routes():
    assert network._parse_route_addresses(ROUTES) == ["192.168.1.34", "127.0.0.1", "172.20.0.1"]


@pytest.mark.not_on_windows("there, a node asks the system")
def test_a_node_takes_the_name_of_this_computer_from_its_own_table(shared_node):
    """Its cluster name ends with the result of that lookup."""
    assert read_greeting(shared_node.url).cluster_name == f"{shared_node.name}@localhost"
