"""users_service.py registers users while it and the broker are killed."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPException

import pytest

from ecomarket import CONSUMERS
from tests.faults import account
from tests.support.signups import (
    column,
    new_user,
    request,
    start_service,
    stored_users,
    waiting_events,
)
from tests.support.waiting import wait_until
from tools.system.ports import free_port

CLIENTS, PAUSE_S = 3, 0.05  # the pause leaves a small machine time to start the broker


@pytest.mark.guarantee(number=3)
def test_each_stored_user_has_one_effect_though_the_service_and_the_broker_are_killed(scene):
    kit, port = scene.kit, free_port()
    answers, done = [], threading.Event()

    def register_until_done() -> None:
        while not done.wait(PAUSE_S):
            with suppress(OSError, HTTPException, ValueError):  # the service is dead
                answers.append(request(port, "POST", "/users", json.dumps(new_user())))

    def killed_at_work(service, words: str):
        service.wait_for(words, count=len(service.wait_for(words)) + 15)
        service.kill()
        return start_service(kit, "--port", str(port))

    scene.consume()
    service = start_service(kit, "--port", str(port))
    with ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(register_until_done) for _ in range(CLIENTS)]
        try:
            for _ in range(3):
                service = killed_at_work(service, "confirmado")
            service.wait_for("confirmado")
            scene.kill_broker()
            service = killed_at_work(service, "guardado")
            assert waiting_events(kit)
            scene.node.start()
            service = killed_at_work(service, "confirmado")
        finally:
            done.set()
    for client in clients:
        client.result()

    users = stored_users(kit)
    assert {status for status, _ in answers} == {201}
    assert {answer["user_id"] for _, answer in answers} <= users
    wait_until(lambda: not waiting_events(kit), "an empty outbox", service.text)
    for name in CONSUMERS:
        wait_until(lambda: account.count_done(kit, name) >= len(users), f"{name} to be done")
    assert service.interrupt() == 0
    effects = scene.balance().effects  # it checks that each event has had one effect
    assert [len(effects[name]) for name in CONSUMERS] == [len(users)] * 3
    assert set(column(kit, "loyalty.db", "SELECT user_id FROM accounts")) == users
