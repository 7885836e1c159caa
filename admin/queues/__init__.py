"""The code behind setup_queues.py. admin/dead_letters/ and the tools use it too.

reports             has the actions that only read: --show, --dry-run, --watch and --check
status              counts the messages and consumers of each queue
queue_statistics    adds what only the management API knows
transit             counts the retries that have expired and have not moved yet
other_queues        finds the bound queues that are not in CONSUMERS
diagrams            draws the topology as a tree, as JSON or for Mermaid (--show)
flow_view           draws the queues again every second (--watch)
inspection          compares the queues with what they should be (--check)
policies            says which policies of the broker harm a queue
findings            holds and prints the result of a check
deletion            asks, and deletes queues (--reset, --remove)
freeing             deletes the kit's queues, so that another program can use their names (--free)
agreement           deletes no more than the question has named
foreign_bindings    protects other programs' bindings to the exchange
"""
