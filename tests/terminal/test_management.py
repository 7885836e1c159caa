"""The client of the management API."""

import ssl

import pytest


@pytest.mark.any_broker
def test_requests_without_tls_load_the_certificate_authorities_at_most_once(
    shared_node, monkeypatch
):
    loads = []
    load = ssl.SSLContext.load_default_certs
    monkeypatch.setattr(
        ssl.SSLContext, "load_default_certs", lambda *arguments: loads.append(load(*arguments))
    )
    for _ in range(3):
        assert shared_node.management.request("GET", "whoami")["name"] == "guest"
    assert len(loads) <= 1
