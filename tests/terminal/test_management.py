"""The client of the management API."""

import ssl

import pytest

from terminal import config
from terminal.management import NoApiAnswers, ask_any_api

URLS = "amqp://ana:x@127.0.0.1:5701/a%2Fb,amqp://ana:x@127.0.0.1:5702/a%2Fb"
FIRST, SECOND = "http://127.0.0.1:15701", "http://127.0.0.1:15702"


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


def ask(errors: dict[str, Exception]) -> tuple[str, str]:
    def question(client, vhost):
        if client.address in errors:
            raise errors[client.address]
        return client.address, vhost

    settings = config.load({"RABBITMQ_URL": URLS, "RABBITMQ_MANAGEMENT_URL": ""})
    return ask_any_api(settings, question)


def test_the_first_api_that_answers_gives_the_answer():
    assert ask({}) == (FIRST, "a%2Fb")
    assert ask({FIRST: ConnectionRefusedError()}) == (SECOND, "a%2Fb")


def test_if_none_answers_the_last_one_is_named_with_its_error():
    last = ValueError("this is no JSON")
    with pytest.raises(NoApiAnswers) as failure:
        ask({FIRST: ConnectionRefusedError(), SECOND: last})
    assert (failure.value.client.address, failure.value.error) == (SECOND, last)


def test_an_error_of_the_kit_is_not_taken_for_an_api_that_does_not_answer():
    with pytest.raises(config.ConfigError):
        ask({FIRST: config.ConfigError("Una política borra mensajes.")})
