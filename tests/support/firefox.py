"""A headless Firefox, driven through Marionette, its own protocol for WebDriver commands.

Playwright needs a Firefox of its own, or commands that the ESR versions lack. Only those methods of
Playwright's Page are here that the tests use.
(https://firefox-source-docs.mozilla.org/testing/marionette/Protocol.html)
"""

import json
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from types import SimpleNamespace

from tests.support.browser import PROJECTOR, require
from tests.support.waiting import wait_until
from tools.system.dev_tools import find_firefox

TIMEOUT_S = 60
PREFERENCES = {
    "marionette.port": 0,  # any free one
    # No background networking. The pages are on 127.0.0.1, which needs no DNS.
    "network.dns.disabled": True,
    "network.proxy.type": 0,
    "network.trr.mode": 5,
    "network.captive-portal-service.enabled": False,
    "network.connectivity-service.enabled": False,
    "app.normandy.enabled": False,
    "app.update.disabledForTesting": True,
    "datareporting.policy.dataSubmissionEnabled": False,
    "dom.push.connection.enabled": False,
    "media.gmp-manager.updateEnabled": False,
}
KEYS = {"Tab": "\ue004", "Enter": "\ue006", "Control": "\ue009", "Escape": "\ue00c"}
BUTTON_DOWN, BUTTON_UP = ({"type": name, "button": 0} for name in ("pointerDown", "pointerUp"))


class FirefoxPage:
    """Its key and mouse events are the browser's own, not those that a script dispatches."""

    def __init__(self, connection: socket.socket):
        self._stream, self._ids = connection.makefile("rwb"), count()
        self._receive()  # the greeting
        self.command("NewSession")
        self.command("SetWindowRect", **PROJECTOR)
        toolbars = self.evaluate("outerHeight - innerHeight")
        self.command("SetWindowRect", **PROJECTOR | {"height": PROJECTOR["height"] + toolbars})
        self.keyboard = SimpleNamespace(
            down=lambda key: self._keys(key, "keyDown"),
            up=lambda key: self._keys(key, "keyUp"),
            press=lambda key: self._keys(key, "keyDown", "keyUp"),
        )
        self.mouse = SimpleNamespace(
            move=self._mouse,
            down=lambda: self._perform("pointer", [BUTTON_DOWN]),
            up=lambda: self._perform("pointer", [BUTTON_UP]),
            click=lambda x, y: self._mouse(x, y, clicks=1),
            dblclick=lambda x, y: self._mouse(x, y, clicks=2),
        )

    def goto(self, url: str) -> None:
        self.command("Navigate", url=url)

    def evaluate(self, expression: str):
        """The expression sees the properties of `window`. It does not share the page's modules."""
        return self.command("ExecuteScript", script=f"return ({expression})", args=[])["value"]

    def inner_text(self, selector: str) -> str:
        return self.evaluate(f"document.querySelector({json.dumps(selector)}).innerText")

    def in_new_tab(self) -> FirefoxPage:
        """Close the tab, and go on in an empty one."""
        handle = self.command("NewWindow", type="tab")["handle"]
        self.command("CloseWindow")
        self.command("SwitchToWindow", handle=handle)
        return self

    def _keys(self, key: str, *types: str) -> None:
        self._perform("key", [{"type": each, "value": KEYS.get(key, key)} for each in types])

    def _mouse(self, x: float, y: float, clicks: int = 0) -> None:
        if clicks:
            self.command("ReleaseActions")  # or the first click would double an earlier one
        move = {"type": "pointerMove", "x": round(x), "y": round(y), "duration": 0}
        self._perform("pointer", [move, *[BUTTON_DOWN, BUTTON_UP] * clicks])

    def _perform(self, device: str, actions: list[dict]) -> None:
        self.command("PerformActions", actions=[{"type": device, "id": device, "actions": actions}])

    def command(self, name: str, **parameters: object):
        data = json.dumps([0, next(self._ids), f"WebDriver:{name}", parameters]).encode()
        self._stream.write(b"%d:%b" % (len(data), data))
        self._stream.flush()
        _, _, error, result = self._receive()
        assert not error, f"{name}: {error['message']}"
        return result

    def _receive(self):
        length = b""
        while (byte := self._stream.read(1)) != b":":
            assert byte, "Firefox has closed the connection"
            length += byte
        return json.loads(self._stream.read(int(length)))


@contextmanager
def firefox(profile: Path) -> Iterator[FirefoxPage]:
    path = find_firefox()
    require(path, "Firefox on PATH")
    (profile / "user.js").write_text(
        "".join(
            f'user_pref("{name}", {json.dumps(value)});\n' for name, value in PREFERENCES.items()
        ),
        encoding="utf-8",
    )
    command = [str(path), "--headless", "--marionette", "--no-remote", "--profile", str(profile)]
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    port_file = profile / "MarionetteActivePort"
    try:
        wait_until(lambda: port_file.exists() and port_file.read_text(), "Firefox", timeout=120)
        address = "127.0.0.1", int(port_file.read_text())
        with socket.create_connection(address, TIMEOUT_S) as connection:
            yield FirefoxPage(connection)
    finally:
        process.kill()  # its other processes end with it
        process.wait()
