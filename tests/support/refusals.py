"""Check that a script refuses bad input in one sentence."""

PUBLISHER, SIMULATOR = "events_publisher_levels.py", "simulate_fail_publisher.py"
SETUP, DEAD, EMAIL = "setup_queues.py", "dead_letter_consumer.py", "email_consumer_simple.py"
USER = ("--nombre", "Juan", "--email", "juan@eco.com")
SECRET = "s3cr3t0"


def assert_refused(result, code: int, *words: str) -> str:
    """Assert that the script exited with the code and one Spanish sentence. Return it."""
    both = (result.stdout or "") + result.stderr
    assert result.returncode == code, both
    [_] = [
        line for line in result.stderr.splitlines() if not line.startswith("Eventos sin confirmar")
    ]
    # The sentence ends with a full stop, with "--help" or with "%2F".
    assert result.stderr[0].isupper() and result.stderr.rstrip("\n")[-1] in ".sp", result.stderr
    assert SECRET not in both and "Traceback" not in both and "\x1b" not in both
    for word in words:
        assert word in result.stderr
    return result.stderr
