"""Prepare a hand-in to run alone: in a copy of its folder, with a short environment and a guard."""

import os
import shutil
import site
import subprocess
import sys
import sysconfig
import venv
from collections.abc import Mapping
from contextlib import suppress
from functools import cache
from pathlib import Path

from terminal import config
from ecomarket.scripts import SCRIPTS
from terminal.namesakes import PACKAGES
from tools.judge.hand_in import (
    _connection_guard,
    _import_fallback,
    run_command,
    working_copy,
)
from tools.judge.hand_in.guard import Guard
from tools.judge.hand_in.launches import Launch
from tools.judge.hand_in.no_proxy import LOCAL_HOSTS, VARIABLES
from tools.system.files import read_or_empty

# What Python, Node and Java need in order to start. The last two lines are for Windows.
INHERITED = (
    *("PATH", "LANG", "LC_ALL", "LC_CTYPE", "TZ", "LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH"),
    *("JAVA_HOME", "NODE_PATH"),
    *("SYSTEMROOT", "SYSTEMDRIVE", "WINDIR", "COMSPEC", "PATHEXT", "OS", "USERNAME"),
    *("PROGRAMFILES", "PROGRAMDATA", "PROCESSOR_ARCHITECTURE", "NUMBER_OF_PROCESSORS"),
)
PRIVATE_FOLDERS = "HOME", "USERPROFILE", "APPDATA", "LOCALAPPDATA", "TMPDIR", "TEMP", "TMP"
NODE_TIMEOUT_S = 30
# These lines end the copy of a topology, because the judge's events have no routing key.
USE_FANOUT = """
if globals().get("EXCHANGE_TYPE") in ("direct", "topic", "headers"):
    EXCHANGE_TYPE = "fanout"
    open({mark!a}, "w").close()
"""
FANOUT_WARNING = (
    f"{config.TOPOLOGY_FILE} elige otro tipo de exchange, y el juez usó un fanout: las claves de"
    " enrutamiento quedan sin comprobar"
)


class IsolatedCopy:
    """A hand-in's `command`, `folder` and whole `environment`, prepared in the folder `work`.

    `variables` are the judge's own, which name the addresses that the program may use. Only Java
    has no `guard`.
    """

    def __init__(
        self,
        command: list[str],
        launch: Launch,
        work: Path,
        variables: Mapping[str, str],
        guard: Guard | None,
    ) -> None:
        self._launch = launch
        self._work = work
        self._fanout_mark = work / "fanout"
        self._import_log = work / "imports"
        self.folder = self._copy_of(launch.start)
        variables = {**variables, **dict.fromkeys(VARIABLES, ",".join(LOCAL_HOSTS))}
        self.environment = (
            {name: os.environ[name] for name in INHERITED if name in os.environ}
            | dict.fromkeys(PRIVATE_FOLDERS, str(work))
            | {"PYTHONWARNINGS": "ignore"}  # A warning is not what the program had to say.
            | variables
        )
        program = self._copy_hand_in(variables)
        if not guard:
            self.command = run_command.build_java_command(program, self.folder)
            if "HOME" in os.environ:  # A version manager finds Java there. Java itself ignores it.
                self.environment["HOME"] = os.environ["HOME"]
            return
        self.environment["NODE_OPTIONS"] = guard.write_for_node()
        if command[0] == sys.executable:
            self.command = [self._create_python(guard, self._copy_kit()), str(program)]
            if launch.as_module:
                parts = program.relative_to(self.folder).with_suffix("").parts
                self.command[1:] = "-m", ".".join(parts)
        else:
            self._link_node_modules()
            self.command = [_find_node(), str(program)]

    def warn_of_exchange_type(self) -> str:
        return FANOUT_WARNING if self._fanout_mark.exists() else ""

    def name_paths(self) -> dict[str, str]:
        """Return a short name for each path of this computer that the program may print."""
        places = {
            Path.home(): "~",
            Path(sys.base_prefix): "<python>",
            Path(sys.prefix): "<python>",
            config.ROOT: "<kit>",
            self._work: "<juez>",
            self._copy_of(self._launch.root): ".",
        }
        names = {
            path: f"<{name}>"
            for name in INHERITED
            for path in os.environ.get(name, "").split(os.pathsep)
        }
        names |= {
            str(each): name for path, name in places.items() for each in (path, path.resolve())
        }
        return {path: name for path, name in names.items() if os.sep in path.strip(os.sep)}

    def warn_of_module_from_above(self) -> str:
        """Name the first module that the judge has supplied from a folder above, or return ""."""
        module = read_or_empty(self._import_log).partition("\n")[0]
        return module and (
            f"el programa importa {module} de una carpeta superior: el juez se lo dio, pero Python"
            " no lo busca allí cuando lo ejecutas a mano"
        )

    def _copy_of(self, path: Path) -> Path:
        root = self._launch.root
        return self._work / "entrega" / root.name / path.relative_to(root)

    def _copy_hand_in(self, variables: Mapping[str, str]) -> Path:
        """Copy the files and folders of the launch, and return the copy of the program."""
        file = self._launch.file
        unwanted = set(self._launch.list_unwanted_paths())
        program = self._copy_of(file)
        if file in unwanted:
            program = program.with_name(f"_entrega_{file.name}")
        working_copy.copy_file(file, program)
        for path in self._launch.paths:
            if path != file and not (unwanted and unwanted.intersection((path, *path.parents))):
                copy = self._copy_of(path)
                with suppress(OSError):
                    if path.is_dir():
                        copy.mkdir(parents=True)
                    else:
                        working_copy.copy_file(path, copy)
                if path.name == ".env":
                    working_copy.write_variables_to_dotenv(copy.parent, variables)
        (self._work / ".env").touch()  # load_dotenv() searches upwards, and stops here.
        return program

    def _copy_kit(self) -> Path:
        """Copy the kit's modules, because the originals would read the teacher's .env."""
        (kit := self._work / "kit").mkdir()
        folders = [*map(self._copy_of, self._launch.folders)]
        for name in *PACKAGES, *(SCRIPTS if self._launch.gets_kits_scripts else ()):
            original = config.ROOT / name
            own = [folder / name for folder in folders]
            if original.is_dir():
                shutil.copytree(original, kit / name)
                for package in filter(Path.is_dir, own):  # It may only have screenshots.
                    if not (package / "__init__.py").exists():
                        shutil.copyfile(original / "__init__.py", package / "__init__.py")
            elif original.exists() and not any(map(Path.exists, own)):
                shutil.copy2(original, kit / name)
        for folder in *folders, kit:
            if (topology := folder / config.TOPOLOGY_FILE).is_file():
                with topology.open("a", encoding="ascii") as stream:
                    stream.write(USE_FANOUT.format(mark=str(self._fanout_mark)))
        return kit

    def _create_python(self, guard: Guard, kit: Path) -> str:
        """Create a virtual environment with the guard and this Python's packages.

        Its .pth file runs in each Python that the program starts, whatever variables that gets.
        """
        home = self._work / "python"
        builder = venv.EnvBuilder(symlinks=os.name != "nt")
        builder.create(home)
        python = builder.ensure_directories(home).env_exe
        packages = Path(sysconfig.get_path("purelib", "venv", {"base": str(home)}))
        shutil.copyfile(_connection_guard.__file__, packages / "_judge_guard.py")
        shutil.copyfile(_import_fallback.__file__, packages / "_judge_imports.py")
        shutil.copyfile(Path(__file__).with_name("_plain_loop.py"), packages / "_judge_loop.py")
        installed = [*map(os.path.realpath, (*site.getsitepackages(), site.getusersitepackages()))]
        sites = [path for path in map(os.path.realpath, sys.path) if path in installed]
        folders = [str(self._copy_of(folder)) for folder in self._launch.folders]
        fallback = folders, str(kit), str(self._import_log)
        (packages / "judge.pth").write_text(
            f"import _judge_guard; _judge_guard.install(*{guard.arguments!a})\n"
            f"import site; list(map(site.addsitedir, {sites!a}))\n"
            f"import _judge_imports; _judge_imports.install(*{fallback!a})\n",
            encoding="ascii",
        )
        search_path = os.path.dirname(python), self.environment.get("PATH", os.defpath)
        self.environment["PATH"] = os.pathsep.join(search_path)
        return python

    def _link_node_modules(self) -> None:
        """Link each node_modules above the program, and the nearest one above the hand-in."""
        root = self._launch.root
        places = {folder: self._copy_of(folder) for folder in self._launch.folders}
        if outer := working_copy.find_node_modules(root.parent / self._launch.file.name):
            places.setdefault(outer.parent, self._work)
        for folder, place in places.items():
            if (modules := folder / "node_modules").is_dir():
                try:
                    (place / modules.name).symlink_to(modules, target_is_directory=True)
                except OSError:  # Windows allows links only to some users.
                    shutil.copytree(modules, place / modules.name)


@cache
def _find_node() -> str:
    """Return Node itself, because a version manager's shim needs the teacher's variables."""
    command = [shutil.which("node") or "node", "-p", "process.execPath"]
    return subprocess.check_output(command, encoding="utf-8", timeout=NODE_TIMEOUT_S).strip()
