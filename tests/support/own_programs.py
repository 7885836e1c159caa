"""A student who watches programs of their own on the board, in a browser."""

import re
import sys

import pika

from terminal.urls import BrokerUrl
from tests.support.board_process import Board
from tests.support.browser import SCREENS, box, check_layout, expect
from tests.support.paths import ROOT
from tests.support.running import Running
from tests.support.waiting import WAIT_S

TUTORIALS = ROOT / "tests" / "support" / "tutorials"
# The board waits two seconds for the listing of a new queue, and a busy machine takes longer.
WAIT_FOR_LISTINGS = f"from tools.trace import tracker; tracker.TOPOLOGY_TIMEOUT_S = {WAIT_S}"


class Student:
    """A board in front of a vhost, its page, and the programs that connect through it.

    Unless it is `empty`, the vhost has the kit's queues, as after the demo."""

    def __init__(self, kit, page, empty=True):
        self.kit, self.page = kit, page
        self.board = Board(
            kit.with_api(), folder=kit.state / "no node", more=WAIT_FOR_LISTINGS, empty=empty
        )
        port = re.search(r"RABBITMQ_URL=\S+:(\d+)/", self.board.process.text())[1]
        self.url = BrokerUrl(kit.url).with_address("127.0.0.1", int(port))
        self.program, self.environment = [sys.executable, str(TUTORIALS / "tutorial.py")], {}
        self.board.page.do(do="leave")  # «Tablero libre»
        page.goto(self.board.url)
        expect(box(page, "email_queue")).to_be_visible()

    def launch(self, *words):
        environment = self.kit.environment(RABBITMQ_URL=self.url, **self.environment)
        self.kit.started.append(Running([*self.program, *words], environment, self.kit.state))
        return self.kit.started[-1]

    def start(self, *words, keys=0):
        """Start a consumer, and wait until the page shows it and `keys` binding keys in all."""
        count = self.page.locator(".program:not(.gone)").count()
        self.launch(*words).wait_for("waiting")
        expect(self.page.locator(".program:not(.gone)")).to_have_count(count + 1)
        if keys:
            expect(self.page.locator(".key")).to_have_count(keys)

    def run(self, *words):
        program = self.launch(*words)
        assert program.end() == 0, program.text()

    def connect(self, name=""):
        parameters = pika.URLParameters(self.url)
        parameters.client_properties = {"connection_name": name} if name else None
        return pika.BlockingConnection(parameters)

    def sees_matched(self, *keys):
        """Wait until the dots have arrived, and these binding keys are the highlighted ones."""
        expect(self.page.locator(".key.lit")).to_have_text(keys)
        expect(self.page.locator(".dot:is(.published, .held, .done, .lost)")).to_have_count(0)

    def look(self, name):
        for screen in reversed(SCREENS):
            check_layout(self.page, name, screen)
        assert "amq.gen" not in self.page.inner_text("body")
