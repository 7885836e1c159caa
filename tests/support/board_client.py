"""An HTTP client for the board's server. It sends what a browser would, or invalid requests."""

import http.client
import json
import time
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

TIMEOUT_S = 60
MAX_QUESTIONS = 3  # about one request: the board asks again if something has arrived meanwhile


class Page:
    """A client of the board at this URL."""

    def __init__(self, url: str):
        parts = urlsplit(url)
        self.host, self.path = parts.netloc, parts.path

    def ask(
        self,
        method: str = "GET",
        name: str = "",
        body: Any = b"",
        path: str = "",
        **headers: str | None,
    ) -> tuple[int, bytes, http.client.HTTPMessage]:
        """Send a request. In a header's name, _ stands for -. A value of None omits the header."""
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        given: dict[str, str | None] = {"Host": self.host}
        if method == "POST":
            given |= {
                "Origin": f"http://{self.host}",
                "Content-Type": "application/json",
                "Content-Length": str(len(data)),
            }
        given |= {key.replace("_", "-"): value for key, value in headers.items()}
        connection = http.client.HTTPConnection(self.host, timeout=TIMEOUT_S)
        connection.putrequest(method, path or self.path + name, skip_host=True)
        for key, value in given.items():
            if value is not None:
                connection.putheader(key, value)
        connection.endheaders(data)
        answer = connection.getresponse()
        try:
            return answer.status, answer.read(), answer.headers
        finally:
            connection.close()

    def do(self, **request: object) -> tuple[int, str]:
        """Press a button; return the status and the sentence."""
        status, body, _ = self.ask("POST", "do", request)
        answer = json.loads(body)
        return status, answer.get("line") or answer["error"]

    def reply(self, **request: object) -> dict:
        """Press a button, and return the whole reply, which may be a question."""
        status, body, _ = self.ask("POST", "do", request)
        assert status == 200, body
        return json.loads(body)

    def agree(self, **request: object) -> str:
        """Press a button and say yes to what the board asks; return the sentence."""
        reply = self.reply(**request)
        for _ in range(MAX_QUESTIONS):
            if "question" in reply:
                reply = self.reply(**request, sure=True, asked=reply["asked"])
        assert "line" in reply, reply
        return reply["line"]

    def listen(self, after: int | None = None, **headers: str) -> Stream:
        return Stream(self, after, headers)


class Stream:
    """Reads the log as an EventSource does. `entries` holds everything received so far."""

    def __init__(self, page: Page, after: int | None, headers: dict[str, str]):
        self.entries: list[dict] = []
        self._connection = http.client.HTTPConnection(page.host, timeout=TIMEOUT_S)
        query = "" if after is None else f"?after={after}"
        self._connection.request("GET", f"{page.path}log{query}", headers=headers)
        self._answer = self._connection.getresponse()
        assert self._answer.headers["Content-Type"] == "text/event-stream"

    def next(self) -> list[dict]:
        """Wait for the next message, and return its entries."""
        fields, ends_at = {}, time.monotonic() + TIMEOUT_S
        while "data" not in fields:  # keepalive comments keep the socket from timing out
            assert time.monotonic() < ends_at, f"nothing came after {self.entries[-3:]}"
            while line := self._answer.readline().decode().rstrip("\n"):
                name, _, value = line.partition(": ")
                fields[name] = value
        new = json.loads(fields["data"])
        [last] = new[-1].values()
        assert int(fields["id"]) == last["n"]
        self.entries += new
        return new

    def until(self, n: int) -> list[int]:
        """Read up to entry `n`, and return the numbers of the entries that were read."""
        found: list[int] = []
        while not found or found[-1] < n:
            found += [entry["n"] for each in self.next() for entry in each.values()]
        return found

    def close(self) -> None:
        with suppress(OSError):
            self._answer.close()
        self._connection.close()
