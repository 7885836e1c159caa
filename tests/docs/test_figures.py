"""Each measured figure of the READMEs is the one of the page, or of the files, that it sums up."""

import re

import pytest

from tests.support.pages import read
from tests.support.paths import ROOT, is_withheld

CORES = {"two cores": 2, "dos núcleos": 2, "four cores": 4, "cuatro núcleos": 4}
VERSION = re.compile(r"\b\d+(?:\.\d+)+")
LINES_TOLERANCE = 0.1  # what "about" allows

both = pytest.mark.parametrize("readme", ["README.md", "README.en.md"])


def passage(page: str, start: str) -> str:
    """Return the one paragraph, list item or table row that matches `start`, on one line."""
    passages = re.split(r"\n\n|\n(?=\||- )", read(ROOT / page))
    [found] = [text for text in passages if re.match(start, text)]
    return " ".join(found.split())


def number_before(unit: str, text: str) -> int:
    """Return the one number before a unit. A comma or a space may separate its thousands."""
    [digits] = re.findall(rf"(\d+(?:[,\s]\d{{3}})*) (?:{unit})", text)
    return int(re.sub(r"\D", "", digits))


def cores(text: str) -> int:
    [count] = [count for words, count in CORES.items() if words in text]
    return count


@both
def test_the_soak_test_is_the_one_of_the_reliability_page(readme):
    claim = passage(readme, r"- \*\*(Fiabilidad|Reliability)")
    command = passage("docs/dev/reliability.md", r"```bash\npython benchmarks/soak\.py")
    result = passage("docs/dev/reliability.md", "The soak test")
    events = "confirmed|eventos confirmados"
    assert f"--minutes {number_before('minutos|minutes', claim)} " in command
    assert number_before(events, claim) == number_before(events, result)
    assert VERSION.findall(claim) == VERSION.findall(result)
    assert cores(claim) == cores(result)
    assert "lost none" in result


@both
def test_the_speed_is_that_of_the_performance_page_to_two_digits(readme):
    claim = passage(readme, r"- \*\*(Velocidad|Speed)")
    table = read(ROOT / "docs/dev/performance.md").partition("<!-- flow -->")[2]
    rate = float(re.search(r"^\| kit \| ([\d.]+) \|", table, re.MULTILINE)[1])
    assert number_before("eventos por segundo|events a second", claim) == float(f"{rate:.2g}")
    machine = passage("docs/dev/performance.md", r"\| [^|]*`flow`[^|]*\|.* CPU")
    assert cores(claim) == number_before("CPU", machine)


@both
def test_the_tested_versions_are_those_of_the_testing_page(readme):
    claim = passage(readme, r"- \*\*(Se ha|It has been) \[(probado|tested)\]")
    tested = passage("docs/dev/testing.md", r"\| RabbitMQ \|").split("|")[2]
    in_stages, _, others = tested.partition(". ")
    listed, _, rest = claim.partition(". ")
    assert VERSION.findall(listed) == VERSION.findall(in_stages)
    unofficial = re.search(r"(?:no oficial de la|unofficial build of) (\d+(?:\.\d+)+)", rest)[1]
    assert unofficial in VERSION.findall(others)


def test_the_project_in_plain_pika_has_about_as_many_lines_as_stated():
    project = ROOT / "soluciones" / "proyecto"
    if is_withheld(project):
        pytest.skip("this kit has no solutions")
    lines = sum(len(read(script).splitlines()) for script in project.glob("*.py"))
    stated = number_before("líneas", read(project.parent / "README.md"))
    assert stated == pytest.approx(lines, rel=LINES_TOLERANCE)
