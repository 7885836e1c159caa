"""Which consumer is writing an e-mail. Two consumers may each write one for the same event."""

from contextvars import ContextVar

# It is empty for the kit's own `email`, and outside a consumer's loop.
CONSUMER = ContextVar("consumer", default="")
