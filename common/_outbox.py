"""The transactional outbox."""


class OutboxSender:
    pass
