"""Work out where each message is, and why, from the events of tools/wire/.

A message has one copy in each queue that it was routed to. The tracker follows these copies, and
emits a log of steps and snapshots for the board's page. It does not guess: when the broker has not
shown what happened to a copy, the step says that this is unknown.

tracker.py      the entry point: passes each event to one of the next four modules
  clients.py      connections, and the processes that own them
  publishing.py   publishes, returns and publisher confirms
    republishing.py recognises a retry, a dead letter or a replay, and finds its original
  deliveries.py   deliveries and acknowledgements
  inference.py    what the broker does by itself, inferred from its message counts
    arrivals.py     which copies a count has included
    restarts.py     what a restart has lost
_control_traffic.py  what the tracker leaves out: a framework's own monitoring
publishes.py    what each publisher has sent, and what the broker has answered
pending_confirms.py  the messages that wait for a confirm, for publishing.py and publishes.py
state.py        the current state, which those modules change; emits the log entries
process.py      one client process: its name, its queues and its exchanges
copies.py       the copies, indexed by message, queue and delivery
departures.py   where a copy goes when it leaves its queue without an ack
removals.py     when queues and bindings were removed
topology.py     the exchanges, queues and bindings at one moment
  broker_queue.py one queue and its arguments
  routing.py      follows a message through the exchanges to its queues
  dead_lettering.py  what the broker does to a rejected or expired message
  matching.py     compares one binding with one message
  roles.py        which queues are the kit's, retry queues or dead letter queues
rows.py         the queues that the page draws, and their order
links.py        the exchanges and bindings that the page draws
queue_names.py  readable names for the queues that the broker has named
risks.py        the ways of losing events that a program's traffic shows
risk_list.py    groups and orders them for the page
messages.py     reads the event and the failure headers of a message
  redaction.py    hides the secrets in a text that the page shows or saves
entries.py      the log entries: Step and Snapshot
sentences.py    the Spanish text of the entries
refusals.py     the Spanish text for a request that the broker has refused
retained.py     the events that a tracker needs if it starts after its clients
live.py         runs a MessageTracker against a live broker
  polling.py      polls the broker for its topology and its message counts
  listing.py      reads the topology from the management API
"""
