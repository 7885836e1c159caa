"""Count once a student who has several rows."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from tools.classroom.roster.names import Person
from tools.classroom.roster.rows import CsvRow, print_skipped_line

MAX_STUDENTS = 200


@dataclass
class Entry:
    """A row that names a student, who may have other rows."""

    line: CsvRow
    person: Person
    address: str
    halves: tuple[list[str], list[str]]  # the words of the given names, and those of the surnames
    from_device: bool  # The halves have replaced the name that a meeting showed.
    further_surnames: list[str]  # what the full name has after the surnames of the halves


def words_after(surnames: list[str], name: list[str]) -> list[str]:
    """Return the words of a name that follow these surnames, or none if it lacks them."""
    ends = [place for place, word in enumerate(name, 1) if word in surnames]
    return name[ends[-1] :] if ends else []


def each_person_once(entries: Iterable[Entry], attendance: bool) -> Iterator[Person]:
    """Yield the people in the order of the list, and print the lines that repeat one."""
    kept: list[Entry] = []
    for entry in _devices_last(entries):
        same = next((one for one in kept if _is_same_person(one, entry, attendance)), None)
        if same:
            why = f"está repetida (mira la línea {same.line.number})"
            print_skipped_line(entry.line, "" if entry.from_device else entry.person.name, why)
            # Once the person has an address, a namesake with another one is somebody else.
            same.address = same.address or entry.address
        else:
            kept.append(entry)
        if len(kept) > MAX_STUDENTS:
            break
    yield from (entry.person for entry in sorted(kept, key=lambda entry: entry.line.number))


def _devices_last(entries: Iterable[Entry]) -> Iterator[Entry]:
    """Put off the rows of devices, because another row may have their owner's whole name."""
    devices = []
    for entry in entries:
        if entry.from_device:
            devices.append(entry)
        else:
            yield entry
    yield from devices


def _is_same_person(known: Entry, new: Entry, attendance: bool) -> bool:
    """Namesakes are one person if they have one address. In a report, a row may lack it."""
    is_namesake = known.person.name.casefold() == new.person.name.casefold()
    if not (is_namesake or (new.from_device and new.halves == known.halves)):
        return False
    if known.address and new.address:
        return known.address == new.address
    if new.from_device and not _may_be_the_same(known.further_surnames, new.further_surnames):
        return False  # «Pepe Gil Mora» and «Chema Gil Paz» have both typed José and Gil.
    # Two guests may show themselves as «Ana Gil», and have the surnames Gil Mora and Gil Paz.
    ours, theirs = ([*given, *surnames] for given, surnames in (known.halves, new.halves))
    return attendance and (ours == theirs or not all(known.halves + new.halves))


def _may_be_the_same(words: list[str], others: list[str]) -> bool:
    return words == others or not (words and others)
