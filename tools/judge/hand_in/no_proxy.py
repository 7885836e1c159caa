"""Keep a program's calls to the judge's service away from the HTTP proxy of this machine."""

import os
from contextlib import suppress
from io import StringIO
from pathlib import Path

from dotenv.parser import parse_stream

from terminal.text_files import read_text

VARIABLES = "no_proxy", "NO_PROXY"  # Some clients read only one of them.
LOCAL_HOSTS = "127.0.0.1", "localhost"


def no_proxy_variables(folder: Path) -> dict[str, str]:
    """Return the variables that add this machine to the hosts that a program reaches directly.

    The hosts of the environment stay, and so do those of the .env file in the program's folder.
    """
    lists = [os.environ.get(name) for name in VARIABLES]
    with suppress(OSError, ValueError):
        lines = parse_stream(StringIO(read_text(folder / ".env")))
        lists += [line.value for line in lines if line.key in VARIABLES]
    hosts = dict.fromkeys(filter(None, (*lists, *LOCAL_HOSTS)))
    # A star means every host only if it stands alone.
    return dict.fromkeys(VARIABLES, "*" if "*" in hosts else ",".join(hosts))
