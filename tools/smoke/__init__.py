"""`kit.py smoke`: does this broker work? (docs/servicios/prueba-de-humo.md)

checks.py       the steps in their order, each with a deadline
round_trip.py   one message through publish, fanout, ack, retry, dead letter and replay
diagnosis.py    why a step failed, and what to do
cluster.py      the nodes and the user's permissions, from the management API
"""
