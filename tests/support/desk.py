"""The board's actions and scripts, without its page."""

from ecomarket import CONSUMERS
from tools.board.actions import Actions
from tools.board.log import Log
from tools.board.scripts import Scripts
from tools.trace.state.clients import Processes
from tools.wire.events import Opened


class Desk:
    """Executes requests with real scripts on a real broker.

    There is no relay. A test reports connections with connect(), and finds those that a request
    has cut in `cuts`."""

    def __init__(self, kit):
        self.cuts = list[int]()
        self.connections = Processes()
        self.scripts = Scripts(lambda run: None)
        self.scripts.environment.update(
            (name, value)
            for name, value in kit.environment().items()
            if name.startswith(("RABBITMQ_", "STATE_", "RETRY_", "QUEUE_"))
        )
        self.log = Log()
        self.do = Actions(
            self.log,
            self.scripts,
            find_program=self.connections.get,
            is_consuming=lambda pid: any(map(kit.consumers, CONSUMERS.values())),
            cut_connection=self.cuts.append,
            control_broker=lambda operation: None,
        ).do

    def connect(self, number: int, pid: int, name: str = "x") -> str:
        """Report an open connection, and return the id that its program has on the page."""
        self.connections.on_connection_opened(Opened(0.0, number, name, "/", "guest", pid))
        return self.connections.get_by_connection(number).id
