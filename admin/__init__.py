"""The code behind setup_queues.py (queues/) and dead_letter_consumer.py (dead_letters/)."""
