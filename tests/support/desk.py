"""The board's actions and scripts, without its page."""

from tools.board.actions import Actions
from tools.board.log import Log
from tools.board.scripts import Script, Scripts
from tools.trace.clients import Processes
from tools.wire.events import Opened


class Desk:
    """The buttons, with real scripts on a real broker. What a relay would hear is told by hand."""

    def __init__(self, kit):
        self.ours, self.slow, self.cuts = set[int](), set[int](), list[int]()
        self.died = list[Script]()
        self.connections = Processes()
        self.scripts = Scripts(
            self.ours,
            self.slow,
            {
                name: value
                for name, value in kit.environment().items()
                if name.startswith(("RABBITMQ_", "STATE_", "RETRY_", "QUEUE_"))
            },
            self.died.append,
        )
        self.log = Log()
        self.do = Actions(
            self.log, self.scripts, self.connections.get, self.cuts.append, [].append
        ).do

    def connect(self, number: int, pid: int, name: str = "x") -> str:
        self.connections.opened(Opened(0.0, number, name, "/", "guest", pid))
        return self.connections.of(number).id
