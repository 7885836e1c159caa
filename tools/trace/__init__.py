"""Work out where each message is, and why, from the events of tools/wire/.

A message has one copy in each queue that it was routed to. The tracker follows these copies, and
emits a log of steps and snapshots for the board's page. It does not guess: when the broker has not
shown what happened to a copy, the step says that this is unknown.

live.py       runs a MessageTracker against a live broker
tracker.py    the entry point: passes each event to its handler
retained.py   the events that a tracker needs if it starts after its clients
handlers/     follow publishes and deliveries, and infer from counts what the broker did by itself
state/        the clients and copies that the handlers change, and the rows and links of the page
polls/        ask the broker for its topology and its message counts
log/          the entries, Step and Snapshot, and their Spanish text
vhost/        the exchanges, queues and bindings, and where they take a message
"""
