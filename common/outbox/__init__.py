"""The transactional outbox. sender.py publishes the rows that a service has stored."""
