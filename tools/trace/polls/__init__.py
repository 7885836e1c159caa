"""Ask the broker for its topology and its message counts."""
