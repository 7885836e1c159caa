"""The judge's proxy, between a client and a real broker."""

import pika

from terminal.urls import BrokerUrl
from tests.support.waiting import wait_until
from tools.brokers.control.sync_channel import SyncChannel
from tools.wire.proxy import AmqpProxy

QUEUE = "loyalty_queue"


def test_an_earlier_connection_that_stays_open_is_cut_and_its_event_goes_to_the_next(kit):
    kit.declare()
    event = kit.publish_event()
    proxy = AmqpProxy(BrokerUrl(kit.url).address, lambda *_: None, lambda _: None)
    address = pika.URLParameters(BrokerUrl(kit.url).with_address("127.0.0.1", proxy.port))
    try:
        earlier, later = SyncChannel(address), SyncChannel(address)
        assert earlier.basic_get(QUEUE)[0]
        proxy.wait_then_cut_connections(1, timeout_s=0.1)
        wait_until(lambda: not earlier.is_open, "the end of the earlier connection")
        kit.wait_for_depth(QUEUE, 1)
        method, properties, _ = later.basic_get(QUEUE)
        assert (method.redelivered, properties.message_id) == (True, event.id)
    finally:
        proxy.close()
