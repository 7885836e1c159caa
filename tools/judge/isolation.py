"""Run a hand-in alone: with its own files, a short environment and no way to the teacher's broker.

This stops a student's mistakes. It cannot contain a hostile program, which runs as the teacher.
"""

import json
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
from urllib.parse import urlsplit

from terminal import config
from terminal.management import default_address
from terminal.namesakes import PACKAGES
from terminal.urls import AMQP_PORTS
from tools.classroom import store
from tools.judge import _connection_guard, submission
from tools.judge._hand_in_files import find_own_files, is_kit_package
from tools.judge._modules import is_library
from tools.judge._no_proxy import LOCAL_HOSTS, VARIABLES
from tools.lessons.excerpts import SCRIPTS
from tools.system.files import read_or_empty

# What Python, Node and Java need in order to start. The last two lines are for Windows.
INHERITED = (
    *("PATH", "LANG", "LC_ALL", "LC_CTYPE", "TZ", "LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH"),
    *("JAVA_HOME", "NODE_PATH"),
    *("SYSTEMROOT", "SYSTEMDRIVE", "WINDIR", "COMSPEC", "PATHEXT", "OS", "USERNAME"),
    *("PROGRAMFILES", "PROGRAMDATA", "PROCESSOR_ARCHITECTURE", "NUMBER_OF_PROCESSORS"),
)
PRIVATE_FOLDERS = "HOME", "USERPROFILE", "APPDATA", "LOCALAPPDATA", "TMPDIR", "TEMP", "TMP"
WEB_PORTS = {"http": 80, "https": 443}
MANAGEMENT_PORTS = 15672, 15671
KIT_MODULES = *PACKAGES, *SCRIPTS, "users_service.py"
NODE_TIMEOUT_S = 30
# What _connection_guard.py is to Python. Every client of Node opens its socket with this method.
NODE_GUARD = """\
const {Socket} = require("net");
const [closed, log] = %s;
const connect = Socket.prototype.connect;
Socket.prototype.connect = function (...given) {
  const [first, second] = given.flat();
  const to = typeof first === "object" ? first : {port: first, host: second};
  const host = typeof to.host === "string" ? to.host : "localhost";
  const hosts = closed[Number(to.port)];
  if (!hosts || (hosts.length && !hosts.includes(host))) return connect.apply(this, given);
  require("fs").appendFileSync(log, `${host}:${to.port}\\n`);
  process.nextTick(() => this.destroy(new Error(`el juez no deja usar ${host}:${to.port}`)));
  return this;
};
"""


class IsolatedCopy:
    """A hand-in's `command`, `folder` and whole `environment`, prepared in the folder `work`.

    `variables` are the judge's own, which name the addresses that the program may use.
    """

    def __init__(
        self,
        command: list[str],
        file: Path,
        has_own_folder: bool,
        work: Path,
        variables: Mapping[str, str],
    ) -> None:
        file = file.resolve()
        self.folder = work / "carpeta"
        self._work = work
        self._log = work / "refused.txt"
        self._closed = _list_teachers_brokers()
        for name in "RABBITMQ_URL", "SERVICE_URL":
            self._closed.pop(urlsplit(variables[name]).port or 0, None)
        variables = {**variables, **dict.fromkeys(VARIABLES, ",".join(LOCAL_HOSTS))}
        self.environment = (
            {name: os.environ[name] for name in INHERITED if name in os.environ}
            | dict.fromkeys(PRIVATE_FOLDERS, str(work))
            | variables
        )
        files = find_own_files(file, has_own_folder)
        program = self._copy_files(files)
        self._copy_kit(file.parent, "\n".join(map(submission.read_source, files)))
        submission.write_variables_to_dotenv(self.folder, variables)
        (work / ".env").touch()  # load_dotenv() searches upwards, and stops here.
        copies = {str(file): program, str(file.parent / "lib" / "*"): self.folder / "lib" / "*"}
        self.command = [str(copies.get(word, word)) for word in command]
        if command[0] == sys.executable:
            self.command[0] = self._create_python()
        elif command[0] == "node":
            self.command[0] = self._prepare_node(file)
        elif "HOME" in os.environ:  # A version manager finds Java there. Java itself ignores it.
            self.environment["HOME"] = os.environ["HOME"]

    def first_refused_address(self) -> str:
        """Return the host and port of a broker that the program tried to reach, or ""."""
        return read_or_empty(self._log).partition("\n")[0]

    def _copy_files(self, files: list[Path]) -> Path:
        """Copy the files, up to the limit. Return the copy of the first, which is the program."""
        source = files[0].parent
        bytes_left = submission.MAX_BYTES
        self.folder.mkdir()
        for file in files:
            with suppress(OSError):
                if (size := file.stat().st_size) <= bytes_left:
                    bytes_left -= size
                    submission.copy_file(file, self.folder / file.relative_to(source))
        program = self.folder / files[0].name
        if program.suffix == ".py" and is_library(program.stem) and program.exists():
            return program.rename(program.with_name(f"_entrega_{program.name}"))
        return program

    def _copy_kit(self, source: Path, text: str) -> None:
        """Copy the kit's modules if `text` names one. The originals would read the teacher's .env.

        The packages that the student has handed in come first.
        """
        if not any(name.removesuffix(".py") in text for name in KIT_MODULES):
            return
        for package in filter(is_kit_package, map(source.joinpath, PACKAGES)):
            shutil.copytree(package, self.folder / package.name)
        (self._work / "kit").mkdir()
        for path in filter(Path.exists, map(config.ROOT.joinpath, KIT_MODULES)):
            copy = shutil.copytree if path.is_dir() else shutil.copy2
            copy(path, self._work / "kit" / path.name)
        topology = self.folder / config.TOPOLOGY_FILE
        # As the only module of its folder, the topology would hide the kit's package.
        if [*topology.parent.rglob("*.py")] == [topology]:
            topology.replace(self._work / "kit" / config.TOPOLOGY_FILE)

    def _create_python(self) -> str:
        """Create a virtual environment with the guard and this Python's packages.

        Its .pth file runs in each Python that the program starts, whatever variables that gets.
        """
        home = self._work / "python"
        builder = venv.EnvBuilder(symlinks=os.name != "nt")
        builder.create(home)
        python = builder.ensure_directories(home).env_exe
        default = "nt" if os.name == "nt" else "posix_prefix"
        scheme = "venv" if "venv" in sysconfig.get_scheme_names() else default
        packages = Path(sysconfig.get_path("purelib", scheme, {"base": str(home)}))
        shutil.copyfile(_connection_guard.__file__, packages / "_judge_guard.py")
        installed = [*site.getsitepackages(), site.getusersitepackages()]
        folders = [str(self._work / "kit"), *(path for path in sys.path if path in installed)]
        (packages / "judge.pth").write_text(
            f"import _judge_guard; _judge_guard.install({self._closed!a}, {str(self._log)!a})\n"
            f"import site; list(map(site.addsitedir, {folders!a}))\n",
            encoding="ascii",
        )
        search_path = os.path.dirname(python), self.environment.get("PATH", os.defpath)
        self.environment["PATH"] = os.pathsep.join(search_path)
        return python

    def _prepare_node(self, file: Path) -> str:
        if not submission.link_node_modules(file, self.folder):
            modules = submission.find_node_modules(file)
            assert modules
            shutil.copytree(modules, self.folder / "node_modules")
        guard = self._work / "guard.cjs"
        guard.write_text(NODE_GUARD % json.dumps([self._closed, str(self._log)]), encoding="ascii")
        self.environment["NODE_OPTIONS"] = f'--require "{guard.as_posix()}"'
        return _find_node()


@cache
def _find_node() -> str:
    """Return Node itself, because a version manager's shim needs the teacher's variables."""
    command = [shutil.which("node") or "node", "-p", "process.execPath"]
    return subprocess.check_output(command, encoding="utf-8", timeout=NODE_TIMEOUT_S).strip()


def _list_teachers_brokers() -> dict[int, list[str]]:
    """Return the ports that a hand-in may not use, each with its hosts.

    A port is closed on every host, because a broker has many names and addresses. Only the ports
    of the web, which other services use too, list their hosts.
    """
    urls: list[str] = []
    # A variable of the terminal may hide the broker of .env, which is the teacher's too.
    for from_file in False, True:
        with suppress(config.KitError, config.ConfigError):
            flags = {name: value or None for name, value in config.dotenv().items() if from_file}
            settings = config.load(flags)
            urls += [*settings.urls, *map(default_address, settings.urls)]
            urls.append(settings.management_url)
    with suppress(config.KitError):
        if classroom := store.load():
            urls += [classroom.address, classroom.pages, f"amqp://{classroom.reached}"]
    closed: dict[int, list[str]] = {port: [] for port in (*AMQP_PORTS.values(), *MANAGEMENT_PORTS)}
    for url in map(urlsplit, filter(None, urls)):
        port = url.port or (AMQP_PORTS | WEB_PORTS)[url.scheme]
        hosts = closed.setdefault(port, [])
        if port in WEB_PORTS.values():
            hosts.append(url.hostname or "localhost")
    return closed
