"""No secret of a body or of an error gets into the log."""

from dataclasses import replace

import pytest

from tests.support.written_wire import event_message
from tools.trace.log.messages import format_body_preview, parse_failure_headers, summarize_event
from tools.trace.log.redaction import hide_secrets


@pytest.mark.parametrize(
    "text, shown",
    [
        ('{"user": "ana", "password": "gato-7351"}', '{"user": "ana", "password": "***"}'),
        ('{"a":{"PaSsWoRd":"ga\\"to, 7351","n":1}}', '{"a":{"PaSsWoRd":"***","n":1}}'),
        ('{"contrase\\u00f1a": "gato', '{"contrase\\u00f1a": "***'),
        ('{"CONTRASEÑA": "ga"to", "n": 1}', '{"CONTRASEÑA": "***", "n": 1}'),
        ('{"pin": 7351, "n": 1}', '{"pin": ***, "n": 1}'),
        ('{"tokens": ["gato"]}', '{"tokens": ***}'),
        ('{"pin": 7351}', '{"pin": ***}'),
        ('{"credentials": {"a": ["gato"]}, "n": 1}', '{"credentials": ***, "n": 1}'),
        ('{"secretos": ["gato", "per', '{"secretos": ***'),
        ('{"data": "{\\"apiKey\\": \\"gato\\"}"}', '{"data": "{\\"apiKey\\": \\"***\\"}"}'),
        ("{'clave de acceso': b'gato'}", "{'clave de acceso': b'***'}"),
        ("{db_pass: gato negro, n: 1}", "{db_pass: ***, n: 1}"),
        ("usuario=ana&clave=gato&n=1", "usuario=ana&clave=***&n=1"),
        ("contrase%C3%B1a=gato+7351", "contrase%C3%B1a=***"),
        ("Authorization: Bearer gato\nHost: a", "Authorization: ***\nHost: a"),
        ("contraseña incorrecta: gato", "contraseña incorrecta: ***"),
        ("<password>gato</password><n>1</n>", "<password>***</password><n>1</n>"),
        ("sin amqp://ana:ga@t/o@host:5672/v", "sin amqp://ana:***@host:5672/v"),
        ("redis://:7351@host", "redis://:***@host"),
        ('data es "amqp://ana:gato-73…"', 'data es "amqp://ana:***…"'),
        ("https://host/a?access_token=gato&n=1", "https://host/a?access_token=***&n=1"),
    ],
)
def test_the_value_of_a_secret_is_hidden_and_the_rest_is_kept(text, shown):
    assert hide_secrets(text) == shown
    assert hide_secrets(shown) == shown


@pytest.mark.parametrize(
    "text",
    [
        '{"routing_key": "a.b", "key": 1, "clave de enrutamiento": "a.b", "claveDeRuteo": "a"}',
        "clave de enrutamiento: a.b",
        "clave_enrutamiento=a.b&palabra_clave=sol",
        '{"author": "Ana", "passenger": "Eva", "secretaria": "Luz", "shipping": 3}',
        '{"event": "password_changed", "n": 1}',
        "InvalidTokenError: ha caducado",
        "http://auth:8080/a?to=ana@eco.example",
        "amqp://host:5672",
    ],
)
def test_what_only_resembles_a_secret_is_shown(text):
    assert hide_secrets(text) == text


def test_a_secret_is_hidden_before_the_body_is_cut():
    body = b'{"url": "amqp://ana:' + b"gato" * 300 + b'@host"}'
    assert "gato" not in format_body_preview(replace(event_message(), body=body))


def test_a_secret_is_hidden_in_why_a_body_is_no_event():
    problem = summarize_event(replace(event_message(), body=b'"clave=gato"')).problem
    assert "clave=***" in problem
    assert "gato" not in problem


def test_a_secret_is_hidden_in_the_error_of_a_consumer():
    headers = {
        "x-source-queue": "email_queue",
        "x-consumer": "email",
        "x-error-type": "OSError",
        "x-error-location": "auth.py:12 (log_in)",
        "x-error-message": "no responde smtp://ana:gato@host",
    }
    failure = parse_failure_headers(replace(event_message(), exchange="", headers=headers))
    assert failure.error == "OSError en auth.py:12 (log_in): no responde smtp://ana:***@host"
