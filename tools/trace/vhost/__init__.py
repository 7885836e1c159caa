"""A virtual host's exchanges, queues and bindings, and where they take a message."""
