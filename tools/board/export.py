"""The page with a log in it: one HTML file that opens anywhere, also without the board."""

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
# Text that would end the element, begin a comment in it, or be a line end for an older browser.
ESCAPED = {"<": "\\u003c", ">": "\\u003e", "&": "\\u0026", "\u2028": "\\u2028", "\u2029": "\\u2029"}


def saved_page(
    entries: Iterable[Entry | dict[str, Any]], *, title: str = "", message: str = ""
) -> str:
    """Return the HTML file. entries: of the log, from a scene on, as entries or as their JSON.
    title: one sentence above the picture. message: the id of the one whose life is shown first."""
    data = _embedded(
        {
            "title": title,
            "message": message,
            "entries": [entry if isinstance(entry, dict) else as_json(entry) for entry in entries],
        }
    )
    html = _text_of("index.html").replace(ICON, "")
    scripts: list[str] = []

    def style(link: re.Match[str]) -> str:
        return f"<style>{_text_of(link[1])}</style>"

    def script(link: re.Match[str]) -> str:
        scripts.append(_text_of(link[1]))
        return f"<script>{scripts[-1]}</script>"

    html = SCRIPT.sub(script, STYLE.sub(style, html))
    log_element = f'<script type="application/json" id="log">{data}</script>\n'
    html = html.replace("<script>", f"{log_element}<script>", 1)
    allowed = " ".join(f"'sha256-{_digest(script)}'" for script in scripts)
    return POLICY.sub(
        rf"\g<1>default-src 'none'; script-src {allowed}; style-src 'unsafe-inline';"
        " base-uri 'none'; form-action 'none'",
        html,
    )


def _text_of(name: str) -> str:
    return (PAGE / name).read_text(encoding="utf-8")


def _embedded(value: Any) -> str:
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    return "".join(ESCAPED.get(character, character) for character in text)


def _digest(script: str) -> str:
    return base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()
