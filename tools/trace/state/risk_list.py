"""Build the list «Dónde se pueden perder eventos»: one entry for each kind of weakness.

The programs that have lost a message have an entry apart from those that only might.
"""

from collections.abc import Callable, Iterator
from typing import NamedTuple

from tools.trace.log import risks, sentences
from tools.trace.log.entries import MessageLossRisk
from tools.trace.log.messages import MAX_NAME, clean_for_display
from tools.trace.state.process import ClientProcess
from tools.trace.vhost.topology import Topology

# A publisher may run for only a tenth of a second, and its author needs time to read its entries.
FOLD_AFTER_S = 30.0
FORGET_AFTER_S = 600.0
LOCK_SUFFIX = ".turn"  # common/dead_letters.py uses such a queue as a lock. It holds no messages.


class RuleViolation(NamedTuple):
    """A rule that one process has broken."""

    rule: risks.ReliabilityRule
    process: ClientProcess
    name: str  # That of the process, as the entry gives it.
    queue: str

    @property
    def has_lost_message(self) -> bool:
        return self.rule in self.process.losses


def build_risk_entries(
    processes: list[ClientProcess],
    topology: Topology,
    at: float,
    rename_queue: Callable[[str], str],
) -> tuple[MessageLossRisk, ...]:
    """Return the entries, the most urgent first. `processes` are in the order of their start."""
    by_entry: dict[tuple[risks.ReliabilityRule, bool], list[RuleViolation]] = {}
    for finding in sorted(_current_violations(processes, at), key=_urgency_sort_key, reverse=True):
        if not _is_lock_queue(finding.queue, topology):
            queue = clean_for_display(rename_queue(finding.queue), MAX_NAME)
            entry = finding.rule, finding.has_lost_message
            by_entry.setdefault(entry, []).append(finding._replace(queue=queue))
    return tuple(_build_risk_entry(findings, at) for findings in by_entry.values())


def queues_with_losses(processes: list[ClientProcess], at: float) -> set[str]:
    """Return the queues in which the losses of the list have happened."""
    return {
        queue
        for process in processes
        if not _is_forgotten(process, at)
        for queues in process.losses.values()
        for queue in queues
    }


def _is_forgotten(process: ClientProcess, at: float) -> bool:
    has_recent_loss = bool(process.losses) and at < process.lost_at + FORGET_AFTER_S
    return process.has_been_disconnected_for(FORGET_AFTER_S, at) and not has_recent_loss


def _current_violations(processes: list[ClientProcess], at: float) -> Iterator[RuleViolation]:
    """Yield a finding for each rule that a recent process has broken.

    A program's next run replaces its findings, except those that have lost a message."""
    for position, process in enumerate(processes):
        if not (process.risks or process.losses) or _is_forgotten(process, at):
            continue
        later = [] if process.connections else processes[position + 1 :]
        successors = [other for other in later if other.can_replace(process)]
        is_replaced = any(other.is_next_run_of(process) for other in successors)
        is_name_taken = any(other.name == process.name for other in successors)
        for rule, queues in (process.risks | process.losses).items():
            name = process.name
            if is_name_taken or rule not in process.risks:
                name = sentences.format_earlier_program_name(name)
            if rule in process.losses or not is_replaced:
                yield RuleViolation(rule, process, name, queues[-1])


def _urgency_sort_key(finding: RuleViolation) -> tuple[bool, bool, float]:
    """Return a key that ranks losses, then running programs, then those that ended last."""
    return (
        finding.has_lost_message,
        bool(finding.process.connections),
        finding.process.disconnected_at,
    )


def _is_lock_queue(queue: str, topology: Topology) -> bool:
    return queue.endswith(LOCK_SUFFIX) and topology.is_dead_letter_queue(
        queue.removesuffix(LOCK_SUFFIX)
    )


def _build_risk_entry(findings: list[RuleViolation], at: float) -> MessageLossRisk:
    first = findings[0]
    rule = first.rule
    programs = dict.fromkeys(
        (finding.name, finding.queue if "{queue}" in rule.problem else "") for finding in findings
    )
    text = f"{rule.describe(first.name, first.queue)}."
    if others := list(programs)[1:]:
        text += f" {sentences.describe_other_affected_programs(others)}"
    return MessageLossRisk(
        program=first.process.id,
        text=text,
        lesson=rule.lesson,
        lesson_name=risks.LESSON_NAMES[rule.lesson],
        programs=tuple(finding.process.id for finding in findings),
        lost=first.has_lost_message,
        ended=all(
            finding.process.has_been_disconnected_for(FOLD_AFTER_S, at) for finding in findings
        ),
    )
