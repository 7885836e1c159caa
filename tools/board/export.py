"""Export the page and a log as one self-contained HTML file that opens without the board."""

import base64
import hashlib
import json
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from ecomarket import CONSUMERS
from tools.trace.log.entries import LogEntry, as_json

PAGE_DIR = Path(__file__).parent / "page"
STYLESHEET_LINK = re.compile(r'<link rel="stylesheet" href="([^"]+)">')
ICON_LINK = '<link rel="icon" href="icon.svg">\n'
SCRIPT_TAG = '<script type="module" src="board.js"></script>'
CONSUMERS_ELEMENT = 'id="kit-consumers">{}<'
CSP_ATTRIBUTE = re.compile(r'(http-equiv="Content-Security-Policy" content=")[^"]*')
# Characters that could close the <script> element, open a comment in it, or be read as a line end
# by an older browser
JSON_ESCAPES = {
    "<": "\\u003c",
    ">": "\\u003e",
    "&": "\\u0026",
    "\u2028": "\\u2028",
    "\u2029": "\\u2029",
}


def render_index_page(event_format: str = "") -> str:
    """Return index.html, with the list of the kit's consumers and the chosen format filled in."""
    filled = CONSUMERS_ELEMENT.format(_to_html_safe_json(CONSUMERS))
    option = f'<option value="{"flat" if event_format == "course" else event_format}"'
    page = _read_asset("index.html").replace(option, f"{option} selected")
    return page.replace(CONSUMERS_ELEMENT, filled)


def render_standalone_page(
    entries: Iterable[LogEntry | dict[str, Any]],
    *,
    title: str = "",
    message: str = "",
    status: Mapping[str, Any] | None = None,
) -> str:
    """Return the text of the HTML file.

    `entries` are trace entries or their JSON objects, and must begin with a snapshot. `title` is a
    sentence shown above the diagram. `message` is the id of the message whose history is open at
    first. `status` is the reply to GET /lesson, from which the live page knows how to count."""
    status = status or {}
    data = _to_html_safe_json(
        {
            "title": title,
            "message": message,
            "offers_example": bool(status),  # The live page does, and the judge's does not.
            "since": status.get("since", 0),
            # The lines that the consumers have printed hold addresses, and the file is passed on.
            "printed": {**status.get("work", {}), "lines": {}},
            "entries": [entry if isinstance(entry, dict) else as_json(entry) for entry in entries],
        }
    )
    import_map = _build_import_map()
    start = 'import "board.js";'
    scripts = (
        f'<script type="application/json" id="log">{data}</script>\n'
        f'<script type="importmap">{import_map}</script>\n'
        f'<script type="module">{start}</script>'
    )
    html = render_index_page().replace(ICON_LINK, "")
    html = STYLESHEET_LINK.sub(lambda link: f"<style>{_read_asset(link[1])}</style>", html)
    html = CSP_ATTRIBUTE.sub(
        rf"\g<1>default-src 'none'; script-src {_csp_hash(import_map)} {_csp_hash(start)} data:;"
        " style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'",
        html,
    )
    return html.replace(SCRIPT_TAG, scripts)


def _build_import_map() -> str:
    """Return an import map that holds each module of the page as a data: URL.

    Such a module has no folder, so it imports the others by their bare names."""
    urls = {}
    for file in sorted(PAGE_DIR.glob("*.js")):
        source = _read_asset(file.name).replace(' from "./', ' from "')
        urls[file.name] = f"data:text/javascript;base64,{_encode_base64(source.encode())}"
    return json.dumps({"imports": urls})


def _read_asset(name: str) -> str:
    return (PAGE_DIR / name).read_text(encoding="utf-8")


def _to_html_safe_json(value: Any) -> str:
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    return "".join(JSON_ESCAPES.get(character, character) for character in text)


def _csp_hash(script: str) -> str:
    """Return the source expression with which a Content Security Policy allows an inline script."""
    return f"'sha256-{_encode_base64(hashlib.sha256(script.encode()).digest())}'"


def _encode_base64(data: bytes) -> str:
    return base64.b64encode(data).decode()
