"""Forward AMQP 0-9-1 traffic between clients and a broker, and decode it into events.

events.py          the events: a client connected, published, acknowledged, and so on
decoder.py         decodes the frames of a connection
channels.py        decodes the frames of one channel
relay.py           the board's proxy, which starts and controls relay_process.py
relay_process.py   forwards bytes in a process of its own, and never waits for the board
proxy.py           the judge's proxy, which can stop the traffic at a chosen frame
sockets.py         socket handling for proxy.py and for the tests' fault proxy

The two proxies share the decoder, but each forwards in its own way. The judge's has a thread for
each direction, so that it can wait at a frame. The board's serves a whole class from one thread,
because hundreds of threads would cost several times as much CPU.
"""
