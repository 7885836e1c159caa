"""A Chromium for the tests of the board's page, and what they look for on it.

Nothing is downloaded: the browser is the one on PATH. Without it, or without playwright, the tests
are skipped; with KIT_REQUIRE_BROWSER, as in CI, they fail.
"""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.support.waiting import WAIT_S, wait_until
from tools.system.dev_tools import DRIVER, find_browser, has_driver

PROJECTOR = {"width": 1280, "height": 720}
SCREENS = [PROJECTOR, {"width": 1024, "height": 768}, {"width": 683, "height": 700}]
TIMEOUT_MS = WAIT_S * 1000
EMAIL = "Consumidores de email_queue"
# Collects every dot label and sentence that appears on the page, however briefly.
NOTE_WHAT_IS_SHOWN = """
window.byId = (id) => document.getElementById(id);
window.shown = new Set();
window.noting = new MutationObserver(() => {
    for (const dot of document.querySelectorAll(".dot")) {
        const seconds = dot.querySelector(".seconds").textContent;
        shown.add(dot.getAttribute("aria-label") + (seconds && `, ${seconds} s`));
    }
    for (const each of document.querySelectorAll("#line, #news, #prediction, .program h3")) {
        shown.add(each.textContent);
    }
});
noting.observe(document, {subtree: true, childList: true, characterData: true, attributes: true});
"""
SMALLEST_PX = 14
# Every visible text that is too small, or too close in colour to what is behind it.
UNREADABLE = """smallest => {
    const parts = (colour) => colour.match(/[\\d.]+/g).map(Number);
    const light = (colour) => parts(colour).slice(0, 3).map((part) => part / 255)
        .map((part) => part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4)
        .reduce((sum, part, index) => sum + part * [0.2126, 0.7152, 0.0722][index], 0);
    const behind = (element) => {
        const colour = getComputedStyle(element).backgroundColor;
        return (parts(colour)[3] ?? 1) > 0 ? colour : behind(element.parentElement);
    };
    const found = [];
    const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
    while (texts.nextNode()) {
        const element = texts.currentNode.parentElement;
        const style = getComputedStyle(element);
        if (!texts.currentNode.data.trim() || !element.checkVisibility() || !element.offsetWidth
            || element.closest("script, style, option")) {
            continue;
        }
        const [dark, bright] = [light(style.color), light(behind(element))].sort((a, b) => a - b);
        const contrast = (bright + 0.05) / (dark + 0.05);
        if (parseFloat(style.fontSize) < smallest || contrast < 4.5) {
            found.push([texts.currentNode.data, style.fontSize, contrast]);
        }
    }
    return found;
}"""
# Every visible text that is cut off by the window or by a box around it, or that covers another.
# A dot that is on its way to a queue or a consumer may pass over anything, and the list of
# risks scrolls.
MISPLACED = """() => {
    const found = [];
    const pieces = [];
    const root = document.querySelector("dialog[open]") ?? document.body;
    const texts = document.createTreeWalker(root, NodeFilter.SHOW_TEXT);
    while (texts.nextNode()) {
        const node = texts.currentNode;
        const dot = node.parentElement.closest(".dot, .counter");
        const isOnItsWay = dot?.matches(".published") || dot?.getAnimations().length;
        if (!node.data.trim() || isOnItsWay || node.parentElement.closest("option, #risk-list")
            || !node.parentElement.checkVisibility({visibilityProperty: true})) {
            continue;
        }
        const range = document.createRange();
        range.selectNode(node);
        for (const box of range.getClientRects()) {
            pieces.push({node, box});
            const frames = [new DOMRect(0, 0, innerWidth, innerHeight)];
            for (let each = node.parentElement; each; each = each.parentElement) {
                if (getComputedStyle(each).overflow !== "visible" || each.matches(".dot")) {
                    frames.push(each.getBoundingClientRect());
                }
            }
            if (frames.some((frame) => box.left < frame.left - 1 || box.right > frame.right + 1
                || box.top < frame.top - 2 || box.bottom > frame.bottom + 2)) {
                found.push(`cut off: ${node.data}`);
            }
        }
    }
    pieces.forEach((one, index) => pieces.slice(0, index).forEach((other) => {
        const shared = (start, end) => Math.min(one.box[end], other.box[end])
            - Math.max(one.box[start], other.box[start]);
        if (one.node !== other.node && shared("left", "right") > 1 && shared("top", "bottom") > 3) {
            found.push(`overlap: ${one.node.data} / ${other.node.data}`);
        }
    }));
    return found;
}"""
# Collects what MISPLACED finds twice in a row, so that a frame between two layouts does not count.
NOTE_WHAT_IS_MISPLACED = f"""() => {{
    let before = [];
    window.misplaced = new Set();
    window.looking = setInterval(() => requestAnimationFrame(() => {{
        const found = ({MISPLACED})();
        found.filter((each) => before.includes(each)).forEach((each) => misplaced.add(each));
        before = found;
    }}), 200);
}}"""
NEXT_FRAMES = (
    "() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))"
)
# Chromium logs these as errors: the board refuses a button's request, or is asked with the token
# of an earlier board.
REFUSED_REQUEST = re.compile(r"409 \(Conflict\)|404 \(Not Found\).*/(log|lesson|class)(\?.*)?$")
HOSTILE = [
    "<b>Ana</b>",
    "<img src=x onerror=alert(1)>",
    "\"'&amp;</script><!--\u2028",
    "\u202eanA\u202d",
    "שלום",
    "👩‍🚀🐇",
    "x" * 200,
    "Z̶̡a̸̢l̷g̵o̴" * 20,
    "\x07\x00",
]


def expect(found):
    """Return playwright's expect(), whose assertions wait."""
    from playwright.sync_api import expect

    return expect(found)


def require(found: object, what: str) -> None:
    """Skip the test if something was not found; with KIT_REQUIRE_BROWSER, fail it."""
    if not found:
        (pytest.fail if os.environ.get("KIT_REQUIRE_BROWSER") else pytest.skip)(
            f"no {what}: python kit.py test --all installs it"
        )


@contextmanager
def chromium() -> Iterator:
    path = find_browser()
    require(path, "Chromium on PATH")
    require(has_driver(), f"{DRIVER} in this Python")
    from playwright.sync_api import expect, sync_playwright

    expect.set_options(timeout=TIMEOUT_MS)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=path)
        yield browser
        browser.close()


@contextmanager
def projector(browser) -> Iterator:
    """Yield a page on a projector; an error in its scripts fails the test."""
    errors: list = []
    context = browser.new_context(viewport=PROJECTOR, locale="es-ES")
    page = context.new_page()
    page.set_default_timeout(TIMEOUT_MS)
    page.add_init_script(NOTE_WHAT_IS_SHOWN)
    page.on("pageerror", errors.append)
    page.on(
        "console",
        lambda message: (
            message.type == "error"
            and not REFUSED_REQUEST.search(f"{message.text} {message.location['url']}")
            and errors.append(message.text)
        ),
    )
    yield page
    context.close()
    assert errors == []


def check_layout(page, name: str, screen: dict) -> None:
    """Check that every text can be read on this screen. KIT_PICTURES=FOLDER saves a screenshot."""
    page.set_viewport_size(screen)
    page.emulate_media(color_scheme="dark" if screen is SCREENS[1] else "light")
    page.evaluate(NEXT_FRAMES)
    try:
        wait_until(
            lambda: not page.evaluate(MISPLACED),
            f"every text to have its own place on {screen}",
            lambda: str(page.evaluate(MISPLACED)),
        )
    finally:
        if folder := os.environ.get("KIT_PICTURES"):
            number = len(os.listdir(folder))
            page.screenshot(path=f"{folder}/{name}-{number:03}-{screen['width']}.png")
    assert page.evaluate(UNREADABLE, SMALLEST_PX) == []


@contextmanager
def watched_layout(page) -> Iterator[None]:
    """Check that no text is cut off or covered at any time while the block runs."""
    page.evaluate(NOTE_WHAT_IS_MISPLACED)
    yield
    assert page.evaluate("clearInterval(looking), [...misplaced]") == []


def on_board(page, expression: str, argument=None):
    """Evaluate an expression that may use `argument` and what the page's board.js exports."""
    names = "const {log, dots, news, receive} = await import('./board.js')"
    return page.evaluate(f"async (argument) => {{ {names}; return {expression}; }}", argument)


def box(page, name: str):
    """Return the region of a queue, or of its consumers."""
    return page.get_by_role("region", name=name, exact=True)


def dot(page, name: str):
    return page.get_by_role("group", name="Mensajes").get_by_role("button", name=re.compile(name))


def has_totals(boxes, *totals: str) -> None:
    """Wait until the lists of outcomes in these boxes have these totals. Empty ones do not count.

    How much of a list is drawn depends on its room, but its title always has the totals."""
    lists = boxes.locator('.outcomes[title]:not([title=""])').filter(visible=True)

    def found() -> list[str]:
        return lists.evaluate_all("all => all.map((each) => each.title)")

    wait_until(lambda: found() == list(totals), f"the totals {totals}", lambda: str(found()))


def inside(inner, outer) -> bool:
    """Whether one is drawn within the other."""
    small, big = inner.bounding_box(), outer.bounding_box()
    return bool(
        small
        and big
        and big["x"] <= small["x"]
        and big["y"] <= small["y"]
        and small["x"] + small["width"] <= big["x"] + big["width"] + 1
        and small["y"] + small["height"] <= big["y"] + big["height"] + 1
    )


def comes_into(page, message: str, region: str) -> None:
    wait_until(
        lambda: any(inside(each, box(page, region)) for each in dot(page, message).all()),
        f"{message} in {region}",
    )


def was_shown(page, *patterns: str) -> None:
    """Wait until each of them has been on the page."""

    def shown() -> str:
        return "\n".join(page.evaluate("[...shown]"))

    for pattern in patterns:
        wait_until(lambda: re.search(pattern, shown()), pattern, shown)
