"""Consuming: from a delivery to its ack.

subscriber.py has the loop, and receiver.py gives it each Delivery. batch.py commits and acks.
copies.py publishes the copy of an event that failed, and crash_loop.py stops one that kills.
"""
