"""Find the modules that the judge gives to a hand-in's Python. Standard library only.

isolation.py copies this file into that Python, which calls install() when it starts. On sys.path,
the kit's packages would win over a student's that has no __init__.py.
"""

import os
import sys
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import spec_from_file_location

# Python looks for these by itself, and goes on without them.
NEVER_FOUND = {*sys.stdlib_module_names, "sitecustomize", "usercustomize"}


class FallbackFinder:
    """Looks in the hand-in's folders, and then in the kit.

    The kit also has what a student's package of the same name lacks, so a lone
    ecomarket/__init__.py replaces only that file. `folders` begins with the program's own, and
    each module that comes from one above it is appended to the file `log`.
    """

    def __init__(self, folders: list[str], kit: str, log: str) -> None:
        self._folders = folders
        self._kit = kit
        self._log = log

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name in NEVER_FOUND:
            return None
        packages = name.split(".")[:-1]
        folders = [*([] if packages else self._folders), os.path.join(self._kit, *packages)]
        for folder in folders:
            if spec := PathFinder.find_spec(name, [folder]):
                if folder in self._folders[1:]:
                    with open(self._log, "a", encoding="utf-8") as stream:
                        stream.write(f"{name}\n")
                return spec
        return None


class PlainLoopFinder:
    """Comes first, so that it also replaces a uvloop in the hand-in's own folder."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name.partition(".")[0] not in ("uvloop", "winloop"):
            return None
        file = os.path.join(os.path.dirname(__file__), "_judge_loop.py")
        return spec_from_file_location(name, file, submodule_search_locations=[])


def install(folders: list[str], kit: str, log: str) -> None:
    sys.meta_path.insert(0, PlainLoopFinder())
    sys.meta_path.append(FallbackFinder(folders, kit, log))
