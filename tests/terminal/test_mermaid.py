"""The diagram of `setup_queues.py --show mermaid`."""

from terminal import config
from admin.queues.diagrams import mermaid


def test_the_diagram_names_no_program_as_the_publisher():
    drawn = mermaid(config.load({}))
    assert "publisher([publicador]) --> user_events" in drawn
    assert ".py" not in drawn
