"""A hand-in is a folder: which of its files are copied, and the ways to start a program there.

No source is read here.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from terminal.config import ROOT
from terminal.namesakes import LIBRARIES, PACKAGES

MAX_FILES = 2000  # A copy of the kit fits.
MAX_BYTES = 50_000_000
MADE_BY_TOOLS = {"node_modules", "site-packages", "__pycache__", "__MACOSX"}
VENV_PARTS = {"pyvenv.cfg", "cachedir.tag", "bin", "etc", "include", "lib", "lib64", "scripts"}
VENV_PARTS |= {"share", "man"}
DOCUMENT_SUFFIXES = ".pdf", ".doc", ".docx", ".odt", ".rtf", ".pptx", ".mp4", ".zip", ".rar", ".7z"
IMAGE_SUFFIXES = ".png", ".jpg", ".jpeg", ".gif"
NEVER_HIDE_THE_KIT = frozenset({"ecomarket.py", "terminal.py"})
KIT_NAMESAKES = frozenset({*PACKAGES, *(f"{name}.py" for name in PACKAGES)})


class Launch(NamedTuple):
    """One way to start a program in a copy of its hand-in. All paths are those of the originals."""

    file: Path
    root: Path  # the hand-in's folder
    paths: list[Path]  # the files and folders that fit into the copy
    too_large: list[Path]  # those that do not
    start: Path  # the program's working directory
    as_module: bool = False  # whether it is started with `python -m`
    unwanted: frozenset[str] = NEVER_HIDE_THE_KIT  # names that stay out of the program's folders
    gets_kits_scripts: bool = True  # whether it can import those of them that its folders lack

    @property
    def folders(self) -> list[Path]:
        return list_folders(self.file, self.root)

    def list_unwanted_paths(self) -> list[Path]:
        """Return what stays out of the copy, also because it would hide a module of Python's."""
        first_on_sys_path = self.start if self.as_module else self.file.parent
        standard = [
            path
            for path in self.paths
            if path.stem in LIBRARIES and path.parent == first_on_sys_path
            if path.suffix == ".py" or os.path.isfile(path / "__init__.py")
        ]
        named = (folder / name for folder in self.folders for name in sorted(self.unwanted))
        return [*standard, *filter(os.path.exists, named)]


def list_launches(
    file: Path, root: Path | None = None, has_classmates: bool = False
) -> list[Launch]:
    """Return the ways in which the program's author may have started it, the usual one first.

    `root` is the student's folder. Without it, the file is loose, and gets the one that it is in.
    """
    file = file.resolve()
    own_folder = root.resolve() if root and file.is_relative_to(root.resolve()) else None
    root = own_folder or file.parent
    usual = Launch(file, root, *_choose_paths(file, root), start=file.parent)
    from_above = [usual._replace(start=folder) for folder in usual.folders[1:]]
    launches = [usual, *from_above]
    is_python = file.suffix == ".py"
    other = usual
    if own_folder and is_python:  # There, an ecomarket.py is the student's own.
        other = usual._replace(unwanted=frozenset())
    elif has_classmates and not has_kit(root):  # These may be a classmate's.
        theirs = KIT_NAMESAKES if is_python else {"package.json"}
        other = usual._replace(unwanted=usual.unwanted | theirs)
    if other.list_unwanted_paths() != usual.list_unwanted_paths():
        launches.append(other)
    return launches + [each._replace(as_module=True) for each in from_above if is_python]


def list_folders(file: Path, root: Path) -> list[Path]:
    """Return the file's folder, and those above it up to `root`."""
    return [*file.parents][: len(file.relative_to(root).parts)]


def has_kit(folder: Path) -> bool:
    """Return whether the folder has a copy of the kit, or of its packages."""
    return os.path.isfile(folder / "kit.py") or os.path.isfile(folder / "terminal" / "cli.py")


def is_virtual_environment(folder: Path) -> bool:
    """Return False also after «venv .», which mixes the environment with a student's files."""
    with suppress(OSError):
        names = {name.lower() for name in os.listdir(folder) if name[0] != "."}
        return "conda-meta" in names or ("pyvenv.cfg" in names and names <= VENV_PARTS)
    return False


def _choose_paths(file: Path, root: Path) -> tuple[list[Path], list[Path]]:
    """Return the files and folders that fit into the limits, and those that do not.

    What is nearer to the program comes first, and then what is smaller. A folder is taken whole or
    not at all, because a part of a package would mix with the kit's. Images and then documents
    come last, one by one, so that they take the place of nothing that a program may need.
    """
    folders = list_folders(file, root)
    parts = []
    for distance, folder in enumerate(folders):
        for entry in _list_entries(folder):
            if entry not in folders:
                sizes, documents = _measure(entry)
                parts.append((0, distance, sum(filter(None, sizes.values())), sizes))
                for path, size in documents.items():
                    rank = 2 if path.suffix.lower() in DOCUMENT_SUFFIXES else 1
                    parts.append((rank, distance, size, {path: size}))
    chosen: list[Path] = []
    too_large = []
    files_left, bytes_left = MAX_FILES, MAX_BYTES
    for _, _, total, sizes in sorted(parts, key=lambda part: part[:3]):
        count = sum(size is not None for size in sizes.values())
        if count <= files_left and total <= bytes_left:
            files_left -= count
            bytes_left -= total
            chosen += sizes
        else:
            too_large.append(next(iter(sizes)))
    return chosen, too_large


def _measure(entry: Path) -> tuple[dict[Path, int | None], dict[Path, int]]:
    """Return the sizes of the entry and all below it, and apart from them those of its documents.

    A folder has the size None. The walk ends once it is clear that the entry does not fit.
    """
    sizes: dict[Path, int | None] = {}
    documents = {}
    files = 0
    for path, size in _walk(entry):
        is_document = path.suffix.lower() in (*DOCUMENT_SUFFIXES, *IMAGE_SUFFIXES)
        if size is not None and (is_document or size > MAX_BYTES):
            documents[path] = size
        else:
            sizes[path] = size
            files += size is not None
        if files > MAX_FILES:
            break
    return sizes, documents


def _walk(path: Path) -> Iterator[tuple[Path, int | None]]:
    """A link to a folder is not followed, because it may lead anywhere."""
    with suppress(OSError):
        if path.is_file():
            if not (os.path.exists(ROOT / ".env") and path.samefile(ROOT / ".env")):
                yield path, path.stat().st_size
        elif path.is_dir() and not (
            path.name[0] == "." or path.is_symlink() or is_virtual_environment(path)
        ):
            yield path, None
            for entry in _list_entries(path):
                yield from _walk(entry)


def _list_entries(folder: Path) -> list[Path]:
    with suppress(OSError):
        return [folder / name for name in sorted(set(os.listdir(folder)) - MADE_BY_TOOLS)]
    return []
