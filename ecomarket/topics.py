"""Compare a routing key with the key of a binding, as a topic exchange does."""


def topic_matches(pattern: str, routing_key: str) -> bool:
    """Return whether a routing key matches. "*" matches one word, and "#" any number of words."""
    words = routing_key.split(".") if routing_key else []
    parts = pattern.split(".") if pattern else []
    positions = {0}  # Each number of words that the parts so far can match.
    for part in parts:
        if not positions:
            return False
        if part == "#":
            positions = set(range(min(positions), len(words) + 1))
        else:
            positions = {
                position + 1
                for position in positions
                if position < len(words) and part in ("*", words[position])
            }
    return len(words) in positions
