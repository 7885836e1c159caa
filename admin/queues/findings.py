"""The result of one check of a broker, and how it is shown."""

from dataclasses import dataclass, replace

from terminal import console
from terminal.exit_codes import EXIT_CHECK_FAILED, EXIT_OK, EXIT_PARTLY

OK = "ok"
FAILED = "failed"
WARNING = "warning"
NOT_CHECKED = "not_checked"
MARKS = {OK: "✔", FAILED: "✘", WARNING: "!", NOT_CHECKED: "?"}
COLOURS = {OK: "ok", FAILED: "error", WARNING: "warn", NOT_CHECKED: "warn"}


@dataclass(frozen=True)
class Finding:
    """`code` names the cause for a program. `detail` and `advice` are Spanish, for a person."""

    status: str
    code: str = ""
    detail: str = ""
    advice: str = ""


def print_finding(finding: Finding, title: str = "") -> None:
    """Print a line with the finding's mark, and its advice below it."""
    text = ": ".join(part for part in (title, finding.detail) if part)
    console.print_line(f"{MARKS[finding.status]} {console.clean(text)}", COLOURS[finding.status])
    if finding.advice:
        console.print_line(f"  {console.clean(finding.advice)}")


def report(findings: list[Finding]) -> int:
    """Print the result of `setup_queues.py --check`, and return its exit code."""
    for finding in findings:
        if console.is_json_mode() and finding.status == FAILED:
            console.print_json({"difference": finding.detail, "code": finding.code})
        elif finding.status == OK:  # The only ✔ is that of the whole check.
            console.print_line(console.clean(finding.detail))
        else:
            print_finding(replace(finding, advice=""))
    for advice in dict.fromkeys(finding.advice for finding in findings if finding.advice):
        console.print_error(advice)
    if any(finding.status == FAILED for finding in findings):
        return EXIT_CHECK_FAILED
    if any(finding.status == NOT_CHECKED for finding in findings):
        console.print_line("En lo que se ha podido comprobar no hay diferencias.")
        return EXIT_PARTLY
    console.print_line("✔ El exchange y las colas están como deben.", "ok")
    return EXIT_OK
