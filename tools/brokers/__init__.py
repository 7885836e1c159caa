"""Find, start, stop and query a RabbitMQ broker.

discovery.py     decides which broker a command uses
lifecycle.py     starts, describes and stops the broker that stays up between commands
for_tests.py     starts the broker that the tests share
readiness.py     checks whether the scripts can work on a broker
vhosts.py        isolates the demo on a shared broker, with demo_queues.py
kinds/           the kinds of broker: local, Compose, a container, or somebody else's
private/         the private node
control/         asks a running broker, and changes its accounts
reaping.py       removes a temporary broker after its program, with _reaper.py
"""
