"""The kinds of broker that a command can use."""
