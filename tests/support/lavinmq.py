"""A stand-in for LavinMQ: a proxy before RabbitMQ that gives three of LavinMQ's answers.

It words 404 and 406 as LavinMQ does, and it closes a channel that nacks "all" while it holds
nothing. Source: src/lavinmq/amqp/client.cr and channel.cr of github.com/cloudamqp/lavinmq
"""

import re
import socket
import threading
from collections import defaultdict
from contextlib import suppress

from pika import frame, spec

from tools.wire.sockets import Listener, close_sockets, connect_upstream

WORDS = {
    r"no (queue) ('.*?') in vhost.*": r"Queue \2 doesn't exists",
    r"no (exchange) ('.*?' in vhost.*)": r"No exchange \2",
    r"inequivalent arg .* for (\w+) ('.*?') in .*": r"Existing \1 \2 declared with other arguments",
}
UNKNOWN_TAG = 10**9  # RabbitMQ closes the channel for it, with the same code


class LavinMQ:
    """empty_nacks: how many channels it has closed for a nack of nothing."""

    def __init__(self, port: int):
        self.empty_nacks, self._target = 0, port
        self.listener = Listener(self._serve)

    def _serve(self, client: socket.socket) -> None:
        broker = connect_upstream(client, ("127.0.0.1", self._target))
        unacked = defaultdict(set)  # the tags of each channel
        broker.sendall(client.recv(len(b"AMQP0091"), socket.MSG_WAITALL))
        for pair in (client, broker), (broker, client):
            threading.Thread(target=self._forward, args=(*pair, unacked), daemon=True).start()

    def _forward(self, source: socket.socket, sink: socket.socket, unacked: dict) -> None:
        with suppress(OSError), source.makefile("rb") as stream:
            while len(head := stream.read(7)) == 7:
                data = head + stream.read(int.from_bytes(head[3:], "big") + 1)
                parsed = frame.decode_frame(data)[1]
                if isinstance(parsed, frame.Method) and parsed.channel_number:
                    self._change(parsed.method, unacked[parsed.channel_number], source)
                    data = parsed.marshal()
                sink.sendall(data)
        close_sockets(source, sink)

    def _change(self, method, unacked: set, source: socket.socket) -> None:
        from_client = source.getsockname()[1] == self.listener.port
        if isinstance(method, spec.Basic.Deliver | spec.Basic.GetOk):
            unacked.add(method.delivery_tag)
        elif isinstance(method, spec.Channel.Close):
            unacked.clear()
            for pattern, words in WORDS.items():
                method.reply_text = re.sub(pattern, words, method.reply_text)
        elif from_client and isinstance(method, spec.Basic.Ack | spec.Basic.Nack):
            last = method.delivery_tag or UNKNOWN_TAG
            if isinstance(method, spec.Basic.Nack) and not unacked:
                self.empty_nacks += 1
                method.delivery_tag, method.multiple = UNKNOWN_TAG, False
            unacked -= {tag for tag in set(unacked) if tag <= last} if method.multiple else {last}
