"""The actions of setup_queues.py that only read: --show, --dry-run, --watch and --check."""

from argparse import Namespace

from terminal import console
from admin.queues import diagrams, findings, status, transit
from admin.queues.flow_view import Flow
from admin.queues.queue_statistics import Management
from admin.refresh_loop import keep_looking
from common.connection import connect
from common.plumbing.channels import Connection
from terminal.config import ScriptSettings


def print_queues(connection: Connection, options: Namespace) -> None:
    """Print the queues as a tree or as JSON. With --dry-run, say which ones would be created."""
    management = Management(options.settings)
    states = status.look(connection, options.settings, management)
    if options.json or options.show == "json":
        others = management.other_queues_as_json()
        return console.print_json(diagrams.as_json(states) | {"other_queues": others})
    if options.dry_run:
        lines = [
            ("crearía  " if state.ready is None else "ya está  ") + state.queue.name
            for state in states
        ]
    else:
        lines = [*diagrams.tree(states)]
        if management.problem and options.settings.queue_type == "quorum":
            lines.append(transit.UNKNOWN)
        lines.append(management.problem)
        if any(state.in_transit for state in states):
            lines.append(transit.MEANING)
    lines += [f"{queue.describe()}." for queue in management.other_queues]
    lines.append(status.of_others(connection, options.settings, states))
    for line in filter(None, lines):
        console.print_line(line)


def print_mermaid(settings: ScriptSettings) -> None:
    diagram = diagrams.mermaid(settings)
    if console.is_json_mode():
        console.print_json({"mermaid": diagram})
    else:
        console.print_line(diagram)


def watch(settings: ScriptSettings) -> None:
    """Draw the queues again every second, until Ctrl-C."""
    keep_looking(Flow(settings))


def check(settings: ScriptSettings) -> int:
    """Print how the broker differs from the topology, and return the exit code."""
    with connect(settings) as connection:
        return findings.report(status.findings(connection, settings))
