"""`kit.py bench` measures what it reports. Few events are enough; no speed is asserted."""

import asyncio
import copy
import json
import runpy
import sys
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from benchmarks import bench, letters, race, report
from benchmarks.others import HERE, Peer
from benchmarks.rig import Bench, BenchError
from tests.support.paths import ROOT

pytestmark = pytest.mark.any_broker

EVENTS = 60
PIKA = Peer("pika (blocking)", "", [sys.executable, str(HERE / "peers" / "with_pika.py")], False)
PAGE = (ROOT / "docs" / "dev" / "performance.md").read_text(encoding="utf-8")
RESULTS = json.loads((ROOT / "docs" / "dev" / "performance.json").read_text(encoding="utf-8"))


@pytest.fixture
def measured(shared_node, tmp_path):
    """In the default vhost, which only the tests of this file use."""
    with Bench(shared_node, tmp_path, [PIKA], 1, EVENTS) as own:
        own.purge()  # as the benchmark does before each part: an earlier test may have left events
        yield own


def test_consuming_is_measured_beside_a_peer(measured):
    found = race.consume(measured)
    assert set(found) == {report.KIT, PIKA.name, f"{PIKA.name}, multiple acks"}
    assert all(one["events_per_s"] > 0 and one["kit_is"] > 0 for one in found.values())
    measured.expect(0, "all of them")


def test_a_narrow_link_is_no_faster_than_its_bandwidth(measured):
    found = bench.narrow(measured)
    assert found["connections"] == 1 and found["consumer_s"] >= found["transfer_s"]


def test_threads_are_measured_nearby_and_at_a_distance(measured):
    assert race.threads(measured)[report.KIT]["events_per_s"] > 0
    assert race.distant(measured)[report.KIT]["events_per_s"] > 0
    measured.expect(EVENTS // 4, report.KIT)


def peer_that(name: str, program: str) -> Peer:
    return replace(PIKA, name=name, command=[sys.executable, "-c", program, "peer.py"])


def test_a_peer_that_fails_or_publishes_less_than_it_reports_loses_only_its_row(measured):
    liar, broken = peer_that("liar", "print(0.1)"), peer_that("broken", "exit('no route')")
    measured.peers = [liar, broken, PIKA]
    found = race.publish(measured)
    assert "Con liar quedan 0 eventos en loyalty_queue, y no 1" in found["liar"][report.FAILED]
    assert found["broken"][report.FAILED].startswith("broken salió con código 1: ")
    assert found["broken"][report.FAILED].endswith("no route")
    assert found[report.KIT]["events_per_s"] > 0 and found[PIKA.name]["kit_is"] > 0
    assert "| broken | failed |  |  |  |  |" in report.table({"publish": found}, "publish")


def test_a_failure_of_the_kit_ends_the_run(measured):
    measured.environment["QUEUE_TYPE"] = "neither"
    with pytest.raises(BenchError, match="kit salió con código 78"):
        race.flow(measured)


def test_a_target_is_not_met_if_a_peer_that_may_be_the_best_has_failed():
    results = copy.deepcopy(RESULTS)
    results["work"]["kombu, one by one"] = {report.FAILED: "why"}
    results["signup"][report.CONNECTION_EACH] = {report.FAILED: "why"}
    results["letters"]["export"][report.BARE_LOOP] = {report.FAILED: "why"}
    verdicts = {target.what: target.verdict(results) for target in report.TARGETS}
    assert {what for what in verdicts if verdicts[what].startswith("**unknown**")} == {
        "consuming; the kit and the peer commit in batches",
        "registering users",
        "exporting dead letters",
    }
    assert report.fill(PAGE, results).count("| failed |") == 3


def test_a_summary_names_the_best_peer_and_each_peer_that_failed():
    found = {report.KIT: {"events_per_s": 9}, "broken": {report.FAILED: "why"}}
    cell = report.fill("| <!-- threads --> old | method |", {"threads": found})
    assert cell == "| <!-- threads --> The kit reaches 9 events/s. broken failed. | method |"
    found |= {"slow": {"events_per_s": 1}, "fast": {"events_per_s": 5}}
    assert "reaches 5: fast. broken failed." in report.fill(cell, {"threads": found})


def test_the_rounds_are_on_the_screen_and_not_on_the_page():
    assert report.table(RESULTS, "flow")[0].endswith("| rounds |")
    assert "| rounds |" not in report.fill(PAGE, RESULTS)


def test_the_aio_pika_peer_commits_the_event_that_arrives_while_it_waits_for_an_ack(monkeypatch):
    """The library is a stand-in, which delivers the second event during the first ack."""
    library, message = AsyncMock(), AsyncMock()
    connection = library.connect.return_value.__aenter__.return_value
    queue = connection.channel.return_value.get_queue.return_value
    monkeypatch.setitem(sys.modules, "aio_pika", library)
    monkeypatch.setattr(sys, "path", sys.path[:])  # work.py adds to it
    work = SimpleNamespace(**runpy.run_path(str(HERE / "peers" / "work.py")))
    monkeypatch.setitem(sys.modules, "work", work)
    inbox = work.Acks(count=2, batch=100)

    async def deliver(*_, **__):
        if inbox.left:
            await queue.consume.call_args.args[0](message)

    queue.consume.side_effect = message.ack.side_effect = deliver
    asyncio.run(runpy.run_path(str(HERE / "peers" / "with_aio_pika.py"))["consume"]("", inbox))
    assert (inbox.left, inbox.pending) == (0, 0)


@pytest.mark.heavy(reason="it runs a part of the benchmark")
def test_a_peer_does_the_work_of_the_kit_and_a_kill_loses_and_doubles_nothing(
    measured, monkeypatch
):
    monkeypatch.setitem(race.KILL_EVENTS, race.MULTIPLE, 3000)
    names = {report.KIT, *(f"{PIKA.name}, {how}" for how in (report.ONE_BY_ONE, report.BATCHES))}
    measured.events = 4 * EVENTS  # more than a batch
    found = race.outbox(measured)
    assert {name for name in found if found[name].get("events_per_s")} == names
    found = race.work(measured)
    assert {name: (one["lost"], one["doubled"]) for name, one in found.items()} == dict.fromkeys(
        names, (0, 0)
    )


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.parametrize(
    "ack, work, wrong, again_s",
    [
        ("True", "inbox.do(body), inbox.commit()", "lost", 2),  # acked before it is done
        ("False", "inbox.handler(work.decode(body), inbox.db)", "doubled", 60),
    ],
)  # no ledger, no ack
def test_what_a_peer_loses_or_doubles_when_it_is_killed_is_counted(
    measured, tmp_path, monkeypatch, ack, work, wrong, again_s
):
    program = tmp_path / "careless.py"
    program.write_text(
        f"""
import sys
sys.path.insert(0, {str(HERE / "peers")!r})
import pika, queue, work
def consume(url, inbox):
    bodies = queue.Queue()
    channel = pika.Connection(pika.URLParameters(url)).channel()
    channel.basic_consume(inbox.queue, lambda *event: bodies.put(event[-1]), auto_ack={ack})
    while True:
        body = bodies.get()
        {work}
work.main(None, consume)
""",
        encoding="utf-8",
    )
    careless = replace(PIKA, name="careless", command=[sys.executable, str(program)])
    monkeypatch.setattr(race, "AGAIN_S", again_s)
    found = race.killed(measured, race.Racer("careless", careless, race.EACH))
    assert found.pop(wrong) > 0 and set(found.values()) == {0}


@pytest.mark.heavy(reason="it runs a part of the benchmark")
@pytest.mark.slow
def test_of_three_ways_to_register_users_only_the_outbox_leaves_none_without_the_event(
    measured, monkeypatch
):
    monkeypatch.setattr("benchmarks.signup.LATENCY_REQUESTS", 2)
    found = bench.signup(measured)
    outbox = found.pop(report.OUTBOX)
    assert (outbox["status_without_broker"], outbox["without_event"]) == (201, 0)
    assert [way["status_without_broker"] for way in found.values()] == [503, 503]
    assert all(way["without_event"] and way["events_per_s"] for way in found.values())


@pytest.mark.heavy(reason="it runs a part of the benchmark")
@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
def test_an_outbox_whose_rows_cannot_leave_is_measured_at_two_sizes(measured):
    found = bench.backlog(measured)
    assert [found[case]["rows"] for case in ("held", "denied", "stored")] == [
        [4, 40],
        [1, 10],
        [100, 1000],
    ]
    assert min(found["away"]["mb"]) > 10 and min(found["held"]["never_held_cpu_s"]) > 0
    assert min(found["denied"]["connections"]) > 0 and found["denied"]["still_waits"] == [0, 0]
    assert "| **held rows become routable**, rows | 4 | 40 |" in report.table(
        {"backlog": found}, "backlog"
    )


def test_a_good_row_that_never_left_misses_its_target_however_few_the_connections():
    results = copy.deepcopy(RESULTS)
    results["backlog"]["denied"] |= {"connections": [2, 2], "still_waits": [0, 1]}
    assert "**missed**: inf ×" in "".join(report.goals(results))
    assert "| 2 | over 2 |" in report.fill(PAGE, results)


@pytest.mark.heavy(reason="it runs a benchmark")
def test_dead_letters_are_counted_exported_and_replayed_by_the_kit_and_by_bare_pika(measured):
    found = letters.letters(measured)
    assert found["dead letters"] == EVENTS
    for action in report.LETTER_ACTIONS:
        assert found[f"{action}, messages/s"] > 0 and found[f"{action}, MB at most"] > 0
        assert found[action][report.BARE_LOOP]["kit_is"] > 0
    assert found[f"{letters.FROM_FILE}, messages/s"] > 0
    measured.expect(0, "both", "dead_letter_queue")


def test_the_bare_loop_exports_the_same_lines_as_the_kit(measured, tmp_path):
    letters.fill_dead_letters(measured, 3)
    files = tmp_path / "kit.jsonl", tmp_path / "bare.jsonl"
    measured.seconds(letters.SCRIPT, "--export", files[0])
    measured.seconds(*letters.BARE_LOOPS, measured.node.url, 3, "export", files[1])
    of_kit, of_loop = (sorted(file.read_bytes().splitlines()) for file in files)
    assert of_kit == of_loop and len(of_kit) == 3


@pytest.mark.heavy(reason="it runs a part of the benchmark")
def test_flow_processes_memory_and_ledger_are_measured(measured, monkeypatch):
    measured.peers = [peer_that("kombu", "exit(3)")]  # it ends before it consumes
    found = race.flow(measured)
    assert found.pop(report.KIT)["events_per_s"] > 0
    assert ["código 3" in one[report.FAILED] for one in found.values()] == [True, True]
    assert 0 < bench.latency(measured)["p50_ms"] < 60_000
    assert set(bench.scale(measured)) == {"1", "2", "4"}
    memory = bench.memory(measured)
    assert memory["events"] == bench.MANY * EVENTS and 5 < memory["consumer_mb"] < 500
    assert bench.ledger(measured)["sign_ups"] == bench.MANY * EVENTS
    monkeypatch.setattr(bench, "STARTS", 1)
    assert bench.start_up(measured)[report.IMPORT_PIKA] > 0


@pytest.mark.heavy(reason="it runs a part of the benchmark")
def test_what_the_board_costs_is_measured(mortal_node, tmp_path):
    """On a node of its own: the board takes its port."""
    mortal_node.start()
    with Bench(mortal_node, tmp_path, [], 1, EVENTS) as own:
        found = bench.board(own)
    assert found["kept with it, median"] > 0


@pytest.mark.heavy(reason="it runs a part of the benchmark")
def test_a_class_is_graded_from_its_download_and_timed(measured):
    if not (found := bench.checklist(measured)):
        pytest.skip("this kit has no solutions")
    assert found["students"] == 2 and found["class_s"] > 0


@pytest.mark.heavy(reason="it takes many seconds")
def test_no_retry_arrives_before_its_delay_is_over(measured):
    measured.settings = replace(measured.settings, retry_delays=(0.3, 0.6))
    measured.environment["RETRY_DELAYS"] = "0.3,0.6"
    found = bench.retries(measured)
    least_ms = [found[delay]["least_ms"] for delay in ("0.3", "0.6")]
    assert found["waiting"] == 20 and min(least_ms) >= -2, least_ms  # two rounded times


def test_a_run_of_one_part_keeps_the_figures_of_the_others(measured, tmp_path):
    figures = tmp_path / "performance.json"
    figures.write_text(json.dumps(RESULTS), encoding="utf-8")
    results = bench.measure(measured, ["ledger"], figures)
    assert [part for part in bench.PARTS if results[part] != RESULTS[part]] == ["ledger"]
    assert [part for part in bench.PARTS if results["runs"][part] != RESULTS["runs"][part]] == [
        "ledger"
    ]


def test_a_page_of_a_run_of_one_part_says_that_the_others_were_not_measured():
    others = set(bench.PARTS) - {"ledger"}
    alone = report.fill(PAGE, {name: RESULTS[name] for name in set(RESULTS) - others})
    assert alone.count(report.NOTHING) == len(others)
    assert report.fill(alone, RESULTS) == PAGE


def test_the_page_shows_the_recorded_figures():
    assert [part for part in ("run", *bench.PARTS) if f"<!-- {part} -->" not in PAGE] == []
    assert set(bench.PARTS) == set(RESULTS["runs"]) and report.fill(PAGE, RESULTS) == PAGE
