"""A total on the page is exact, or says «al menos», also after the log has forgotten its steps."""

import re

import pytest

from tests.support.board_process import Board
from tests.support.browser import EMAIL, SCREENS, box, expect, has_totals, on_board
from tests.support.names import queues_of
from tests.support.waiting import wait_until
from tests.support.written_board import WrittenBoard, WrittenLog, write_acks
from tools.board import log as board_log
from tools.trace.log.entries import LOST, as_json

EVENTS = 40
LOYALTY = "Consumidores de loyalty_queue"
SMALL_LOG = "from tools.board import log; log.MAX_BYTES = 60_000"
FEW_COPIES = "from tools.trace.state import copies; copies.{} = 15"


def open_board(kit, page, more: str, *consumers: str) -> Board:
    board = Board(kit.with_api(), folder=kit.state / "no node", more=more)
    board.page.do(do="leave")  # «Tablero libre»
    page.goto(board.url)
    for count, consumer in enumerate(consumers, 1):
        assert board.page.do(do="start", consumer=consumer)[0] == 200
        expect(page.locator(".program")).to_have_count(count)
    return board


def publish(kit, board: Board) -> None:
    port = re.search(r"RABBITMQ_URL=\S+:(\d+)/", board.process.text())[1]
    url = re.sub(r":\d+/", f":{port}/", kit.url)
    words = "--level", "3", "--count", str(EVENTS), "--rate", "20"
    user = "--nombre", "Ana", "--email", "ana@eco.com"
    kit.run_ok("events_publisher_levels.py", *words, *user, RABBITMQ_URL=url)


def wait_for_report(kit) -> None:
    points = 100 * EVENTS
    wait_until(lambda: kit.report("loyalty_consumer_simple.py")["points"] == points, "the report")


def test_the_totals_are_those_of_the_report_after_a_reload_and_in_a_saved_file(kit, page, tmp_path):
    board = open_board(kit, page, SMALL_LOG, "loyalty")
    publish(kit, board)
    wait_for_report(kit)
    has_totals(box(page, LOYALTY), f"{EVENTS} procesados")
    page.reload()
    has_totals(box(page, LOYALTY), f"{EVENTS} procesados")
    has_totals(page.locator("#publishers"), f"{EVENTS} confirmados")
    assert on_board(page, "log.entries.filter(({step}) => step?.state === 'done').length") < EVENTS
    saved = tmp_path / "tablero.html"
    saved.write_bytes(board.page.ask(name="saved.html")[1])
    page.goto(saved.as_uri())
    has_totals(box(page, LOYALTY), f"{EVENTS} procesados")
    has_totals(page.locator("#publishers"), f"{EVENTS} confirmados")


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_compact_boxes_say_al_menos_of_deliveries_that_were_not_followed(kit, page):
    """The copies that wait for the other two consumers use up the tracker's capacity."""
    board = open_board(kit, page, FEW_COPIES.format("MAX_COPIES"), "loyalty", "loyalty")
    publish(kit, board)
    wait_for_report(kit)
    lists = box(page, LOYALTY).locator(".outcomes")
    expect(lists).to_have_text([re.compile(r"^\s*al menos \d+")] * 2)
    counted = sum(int(re.search(r"\d+", text)[0]) for text in lists.all_inner_texts())
    assert counted < EVENTS
    lists.evaluate_all("all => all.forEach((each) => { each.style.width = '4rem'; })")
    page.set_viewport_size(SCREENS[1])
    expect(lists).to_have_text([re.compile(r"^\s*≥\d+$")] * 2)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_queue_with_more_messages_than_are_followed_says_al_menos(kit, page):
    board = open_board(kit, page, FEW_COPIES.format("MAX_COPIES_PER_QUEUE"))
    publish(kit, board)
    kit.wait_for_depth("email_queue", EVENTS)
    with kit.channel() as channel:
        channel.queue_purge("email_queue")
    expect(box(page, "email_queue").locator(".note")).to_contain_text("al menos 15 ")


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_an_exchange_says_al_menos_of_unroutable_messages_that_were_not_followed(kit, page):
    board = open_board(kit, page, FEW_COPIES.format("MAX_COPIES"))
    unroutable = page.locator(".unroutable").filter(has_text="sin cola")
    board.page.agree(do="fail", mode="unroutable", count=1)
    expect(unroutable).to_have_text("1 sin cola")
    board.page.agree(do="publish", level=3, count=5, nombre="Ana")  # for each of three queues
    board.page.agree(do="fail", mode="unroutable", count=1)
    expect(unroutable).to_have_text("al menos 1 sin cola")


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_an_unroutable_message_is_still_counted_when_the_log_has_forgotten_it(kit, page):
    board = open_board(kit, page, SMALL_LOG)
    board.page.agree(do="fail", mode="unroutable", count=1)
    unroutable = page.locator(".unroutable").filter(has_text="sin cola")
    expect(unroutable).to_have_text("1 sin cola")
    publish(kit, board)
    page.reload()
    expect(unroutable).to_have_text("al menos 1 sin cola")
    assert not on_board(page, "log.entries.some(({step}) => step?.state === 'lost')")


@pytest.mark.parametrize(
    "is_busy, since, expected",
    [
        (False, 2, f"{EVENTS} acks, 1 fallo"),
        (True, 2, f"al menos {EVENTS} acks, al menos 1 fallo"),
        (False, 20, r"al menos \d+ acks"),
    ],
    ids=["all was counted", "heavy traffic", "a step began among them"],
)
def test_forgotten_entries_count_only_as_far_as_they_are_known(
    page, monkeypatch, is_busy, since, expected
):
    monkeypatch.setattr(board_log, "MAX_BYTES", 30_000)
    log = WrittenLog()
    email = log.start("email")
    log.snapshot(busy=is_busy)
    log.deliver(copy := log.publish()["email"], email)
    log.fail(copy)
    write_acks(log, email, EVENTS)
    board = WrittenBoard(log)
    board.status = {"since": since, "position": len(log.entries)}
    page.goto(board.url)
    totals = box(page, EMAIL).locator(".outcomes")
    expect(totals).to_have_attribute("title", re.compile(f"^{expected}$"))
    board.shutdown()


def test_a_loss_is_still_shown_when_the_log_has_forgotten_it(page, monkeypatch):
    monkeypatch.setattr(board_log, "MAX_BYTES", 30_000)
    log = WrittenLog()
    email = log.start("email")
    for _ in range(7):
        log.step(log.publish()["loyalty"], LOST, "queue:loyalty_queue", "Se perdió.")
    write_acks(log, email, EVENTS)
    board = WrittenBoard(log)
    page.goto(board.url)
    expect(box(page, "loyalty_queue").locator(".note")).to_have_text("al menos 7 perdidos")
    assert not on_board(page, "log.entries.some(({step}) => step?.state === 'lost')")
    board.shutdown()


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_paused_page_keeps_the_totals_of_what_its_own_log_forgets(page):
    def with_small_log(route) -> None:
        source = route.fetch().text().replace("30_000", "100").replace("3_000", "50")
        route.fulfill(body=source, content_type="text/javascript")

    page.route("**/log.js", with_small_log)
    log = WrittenLog()
    email = log.start("email")
    board = WrittenBoard(log)
    page.goto(board.url)
    expect(page.locator(".program")).to_have_count(1)
    page.get_by_role("button", name="Pausa").click()
    known = len(log.entries)
    log.step(log.publish()["loyalty"], LOST, "queue:loyalty_queue", "Se perdió.")
    write_acks(log, email, EVENTS)
    entries = [as_json(entry) for entry in log.entries[known:]]
    on_board(page, "argument.forEach((entry) => receive([entry]))", entries)
    assert on_board(page, "log.entries.length") <= 100
    page.get_by_role("button", name="Seguir").click()
    has_totals(box(page, EMAIL), f"{EVENTS} acks")
    expect(box(page, "loyalty_queue").locator(".note")).to_have_text("al menos 1 perdido")
    board.shutdown()


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.also_on_rabbitmq("3.10", reason="the page is compared with the broker")
def test_a_killed_twin_keeps_its_total_and_takes_it_up_when_it_starts_again(kit, page):
    board = open_board(kit, page, "", "loyalty", "loyalty")
    publish(kit, board)
    wait_for_report(kit)
    row, half = box(page, LOYALTY), f"{EVENTS // 2} procesados"
    has_totals(row, half, half)
    twin = row.locator(".program").last.get_attribute("data-program")
    board.page.agree(do="kill", program=twin)
    expect(row.locator(".nobody > p")).to_have_text("loyalty 2 ya no está")
    has_totals(row, half, half)
    page.reload()
    has_totals(row, half, half)
    board.page.agree(do="start", consumer="loyalty")
    expect(row.locator(".program")).to_have_count(2)
    expect(row.locator(".nobody")).to_have_count(0)
    has_totals(row, half, half)


# The board has taken the messages, and the broker is counted several times before it deletes them.
SLOW_DELETION = (
    "import time; from tools.board import deletion; delete = deletion.delete_agreed_queues;"
    " deletion.delete_agreed_queues = lambda *words: time.sleep(4) or delete(*words)"
)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
@pytest.mark.also_on_rabbitmq("3.10", reason="the page is compared with the broker")
def test_the_board_says_that_it_has_deleted_the_messages_of_the_names_that_it_frees(kit, page):
    board = open_board(kit, page, SLOW_DELETION)
    board.page.agree(do="publish", level=3, count=2, nombre="Ana")
    expect(box(page, "email_queue").locator(".count").first).to_contain_text("2")
    board.page.agree(do="free")

    def departures() -> list[str]:
        gone = "log.entries.filter(({step}) => step?.state === 'gone')"
        return on_board(page, f"{gone}.map(({{step}}) => step.why)")

    wait_until(lambda: len(departures()) == 6, "both events to leave each queue", departures)
    assert all(why.startswith("El tablero borró la cola") for why in departures())
    assert "email_queue" not in queues_of(kit.with_api())
