"""Export the page and a log as one self-contained HTML file that opens without the board."""

import base64
import hashlib
import json
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from tools.trace.entries import Entry, as_json

PAGE = Path(__file__).parent / "page"
STYLE = re.compile(r'<link rel="stylesheet" href="([^"]+)">')
ICON = '<link rel="icon" href="icon.svg">\n'
SCRIPT = re.compile(r'<script src="([^"]+)"></script>')
POLICY = re.compile(r'(http-equiv="Content-Security-Policy" content=")[^"]*')
# Characters that could close the <script> element, open a comment in it, or be read as a line end
# by an older browser
ESCAPED = {"<": "\\u003c", ">": "\\u003e", "&": "\\u0026", "\u2028": "\\u2028", "\u2029": "\\u2029"}


def saved_page(
    entries: Iterable[Entry | dict[str, Any]], *, title: str = "", message: str = ""
) -> str:
    """Return the text of the HTML file.

    `entries` are trace entries or their JSON objects, and must begin with a snapshot. `title` is a
    sentence shown above the diagram. `message` is the id of the message whose history is open at
    first."""
    data = _embedded_json(
        {
            "title": title,
            "message": message,
            "entries": [entry if isinstance(entry, dict) else as_json(entry) for entry in entries],
        }
    )
    html = _read_asset("index.html").replace(ICON, "")
    scripts: list[str] = []

    def inline_style(link: re.Match[str]) -> str:
        return f"<style>{_read_asset(link[1])}</style>"

    def inline_script(link: re.Match[str]) -> str:
        scripts.append(_read_asset(link[1]))
        return f"<script>{scripts[-1]}</script>"

    html = SCRIPT.sub(inline_script, STYLE.sub(inline_style, html))
    log_element = f'<script type="application/json" id="log">{data}</script>\n'
    html = html.replace("<script>", f"{log_element}<script>", 1)
    allowed = " ".join(f"'sha256-{_digest(script)}'" for script in scripts)
    return POLICY.sub(
        rf"\g<1>default-src 'none'; script-src {allowed}; style-src 'unsafe-inline';"
        " base-uri 'none'; form-action 'none'",
        html,
    )


def _read_asset(name: str) -> str:
    return (PAGE / name).read_text(encoding="utf-8")


def _embedded_json(value: Any) -> str:
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    return "".join(ESCAPED.get(character, character) for character in text)


def _digest(script: str) -> str:
    return base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()
