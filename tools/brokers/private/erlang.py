"""Write Erlang expressions for a node.

They pass through the shell scripts that start RabbitMQ, so they have no spaces and no quotes.
"""

from pathlib import Path


def spawn_flag(file: Path, arguments: str) -> str:
    """Return the flag that runs the function in an .erl file in a process of its own."""
    return f"-eval spawn(erlang,apply,[{function(file)},[{arguments}]])"


def function(file: Path) -> str:
    """Return an expression that evaluates to the function in an .erl file."""
    return f"element(2,file:script({string(str(file))}))"


def string(text: str) -> str:
    return f"[{','.join(str(ord(letter)) for letter in text)}]"


def binary(text: str) -> str:
    """Return a literal for a configuration file. A shell would take its << for a redirection."""
    return f"<<{','.join(map(str, text.encode()))}>>"
