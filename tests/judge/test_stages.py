"""The stages of `kit.py build`: right programs pass, and each fault is reported by its name."""

import os
import shutil
import subprocess
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from textwrap import dedent

import pytest
from pika.exceptions import AMQPError

from tests.judge.variants import BLOCKING, OPEN
from tests.support.grading import checked, judge_of, judged, outcome
from tests.support.pages import blocks, read
from tests.support.paths import ROOT
from tests.support.student_programs import (
    changed,
    page_of_solutions,
    skeleton_with,
    solution,
    stage_solution,
)
from tests.support.waiting import wait_until
from tools.judge.harness.effects import EffectsFileReader
from tools.judge.harness.history import Delivery, ScenarioEvent
from tools.judge.harness.load import MAX_PAUSE_S
from tools.judge.harness.recorder import HistoryRecorder
from tools.judge.stages import catalog
from tools.judge.stages.catalog import first_violation
from tools.judge.stages.grading import StageJudge
from tools.judge.stages.hints import REASONS, format_risk_warning, format_warning
from tools.judge.vhost.declarations import DeclarationTracker
from tools.system.ports import free_port
from tools.trace.log import risks

pytestmark = [
    pytest.mark.slow,
]

SOLUTIONS = dict(blocks(page_of_solutions().partition("## Las etapas")[2]))
ACK = "channel.basic_ack(method.delivery_tag)"
NACK = "channel.basic_nack(method.delivery_tag)"
WORK = "work(json.loads(body), properties)"
MOVE_TO_RETRY = 'move_to("mi_espera", method, properties, body)'
COPY = 'channel.basic_publish("", "mi_espera", body)'
BIND = 'channel.queue_bind("mi_cola", "user_events")'
CONSUME = 'channel.basic_consume("mi_cola", on_event)'
DONE = "EFFECTS.read_text().split()"
IN_THREADS = "lambda *each: __import__('threading').Thread(target=on_event, args=each).start())"
TO_RETRY_QUEUE = '"x-dead-letter-exchange": ""'
RECREATE_QUEUE = 'channel.queue_delete("mi_cola"); channel.queue_declare("mi_cola", durable=True)'
RECREATE_EXCHANGE = (
    'channel.exchange_delete("user_events");'
    ' channel.exchange_declare("user_events", "fanout", durable=True)'
)
# reason -> (the stage that fails, the stage whose solution is used, old text, new text)
FAULTS = {
    "cannot run": (1, 1, "tries =", "input(); tries ="),
    "ended": (1, 1, "import pika", "import pica"),
    "no connection": (1, 1, "tries =", "time.sleep(999); tries ="),
    "no queue": (2, 1),
    "unbound": (2, 2, BIND, f"{BIND}; {RECREATE_QUEUE}"),
    "refused": (2, 2, BIND, BIND.replace("events", "event")),
    "not durable": (2, 2, "durable=True)  # 2", "exclusive=True)"),
    "not its own": (2, 2, "mi_cola", "loyalty_queue"),
    "no consumer": (3, 2),
    "no effect": (3, 3, WORK, "pass"),
    "too large": (3, 3, WORK, 'EFFECTS.write_text("x" * 11_000_000)'),
    "no ack": (4, 3),
    "auto ack": (4, 3, ", on_event)", ", on_event, auto_ack=True)"),
    "early ack": (4, 3, WORK, f"{ACK}; {WORK}"),
    "overwritten": (4, 4, '"a"', '"w"'),
    "lost": (5, 4, '"mi_cola"', 'f"cola_{os.getpid()}"'),
    "skipped": (5, 4, WORK, f"method.redelivered or {WORK}"),
    "twice": (6, 4),
    "at once": (6, 6, "on_event)", IN_THREADS),
    "short memory": (6, 6, DONE, f"{DONE}[-10:]"),
    "forgets": (6, 6, DONE, "tries"),
    "loop": (6, 4, WORK, '[channel.basic_publish("", "nada", "") for _ in range(6000)]'),
    "kept": (7, 6),
    "never failed": (7, 7, '"falla"', '"otra"'),
    "no retry": (7, 7, MOVE_TO_RETRY, ACK),
    "retry skipped": (7, 7, DONE, "tries"),
    "no delay": (7, 7, MOVE_TO_RETRY, NACK),
    "long delay": (7, 7, 'ttl": 1000', 'ttl": 30000'),
    "holds up": (7, 7, MOVE_TO_RETRY, f"time.sleep(1), {NACK}"),
    "to everybody": (7, 7, TO_RETRY_QUEUE, '"x-dead-letter-exchange": "user_events"'),
    "blocks publisher": (7, 7, BIND, f"{RECREATE_EXCHANGE}; {BIND}"),
    "ack before copy": (7, 7, MOVE_TO_RETRY, f"{ACK}, {COPY}"),
    "retry vanishes": (7, 7, "copied = []", 'copied = []; channel.queue_purge("mi_espera")'),
    "for ever": (8, 7),
    "gave up": (8, 8, "attempt < 3", "sum(tries.values()) < 5"),
    "not aside": (8, 8, 'else "mis_fallidos"', 'else "ninguna"'),
    "vanishes": (8, 8, "durable=True)  # 8", "exclusive=True)"),
}

CONFIRM = "channel.confirm_delivery()"
SUBSCRIBE = 'channel.basic_consume("mine", on_event)'
PUBLISH = 'channel.basic_publish("", queue, body, copy)'
POLL = """while True:
            got = channel.basic_get("mine")
            on_event(channel, *got) if got[0] else connection.sleep(0.1)"""
# name -> (the stages that are checked, the failure, the warnings, changes of BLOCKING)
VARIANTS = {
    "ack and copy in one transaction": (
        (6, 8),
        None,
        [],
        (CONFIRM, "channel.tx_select()"),
        (PUBLISH, f"return {ACK}, {PUBLISH}"),
        ('"mine", on_event', '"mine", lambda *each: (on_event(*each), channel.tx_commit())'),
    ),
    "basic_get": (
        (5, 7),
        None,
        [],
        (SUBSCRIBE, POLL),
    ),
    "delays of 1 and 14 s": ((8,), None, [], ("= 1, 1", "= 1, 14")),
    "delays of 5, 30 and 120 s": ((8,), "8 long delay", [], ("= 1, 1", "= 5, 30, 120")),
    "reads its dead letters": (
        (8,),
        None,
        [],
        (SUBSCRIBE, f'{SUBSCRIBE}; channel.basic_consume("dead", print, auto_ack=True)'),
    ),
    "writes 200 kB before an id": (
        (4,),
        None,
        [],
        ('print(event["id"]', 'print("x" * 200_000, event["id"]'),
    ),
    "survives only what is not JSON": (
        (8,),
        "8 ended",
        [],
        ("except Exception:", "except (json.JSONDecodeError, RuntimeError):"),
    ),
    "acks a dead letter before its copy": (
        (8,),
        "8 ack before copy",
        [],
        (PUBLISH, f'if queue == "dead": return {ACK}, {PUBLISH}\n        {PUBLISH}'),
    ),
    "loses events only if the broker dies": (
        (8,),
        None,
        [
            format_risk_warning(risks.TRANSIENT),
            format_risk_warning(risks.UNCONFIRMED),
            format_warning("expires", queue="dead"),
            format_warning("no reconnect"),
        ],
        ("delivery_mode=2, ", ""),
        (CONFIRM, ""),
        ('"dead", durable=True', '"dead", durable=True, arguments={"x-message-ttl": 100}'),
        ("time.sleep(0.2)", "break"),
    ),
}

DECLARE = 'channel.queue_declare("mine", durable=True)'
BIND_MINE = 'channel.queue_bind("mine", "user_events")'
ASK = 'channel.queue_declare("mine", passive=True)'
ASK_OTHER = ASK.replace("mine", "other")
NEW_CHANNEL = "channel = connection.channel(); channel.confirm_delivery()"
NEW_CONNECTION = (
    "connection.close(); time.sleep(4); connection = pika.BlockingConnection("
    f'pika.URLParameters(os.environ["RABBITMQ_URL"])); {NEW_CHANNEL}'
)
RECONNECTS_AFTER_ANY_ERROR = ("AMQPConnectionError", "AMQPError")


def catching(request, then=NEW_CHANNEL):
    """A BlockingConnection raises the error a second time, when it next processes events."""
    return f"""try: {request}
        except pika.exceptions.ChannelClosedByBroker:
            try: connection.process_data_events()
            except pika.exceptions.ChannelClosedByBroker: pass
            {then}"""


def before(line, added):
    return line, f"{added}\n        {line}"


# name -> (the stages that are checked, the failure, changes of BLOCKING)
AFTER_A_404 = {
    "opens a new channel": ((1, 2, 5), None, before(DECLARE, catching(ASK))),
    "connects again after a pause": ((2, 3), None, before(DECLARE, catching(ASK, NEW_CONNECTION))),
    "asks for an exchange": (
        (3,),
        None,
        before(DECLARE, catching('channel.exchange_declare("other", passive=True)')),
    ),
    "tries to consume first": ((3,), None, before(DECLARE, catching(SUBSCRIBE))),
    "asks last on a spare channel": (
        (2, 5),
        None,
        before(
            "channel.start_consuming()",
            catching(ASK_OTHER.replace("channel", "connection.channel()"), "pass"),
        ),
    ),
    "recovers and has another fault": (
        (4,),
        "4 no ack",
        before(DECLARE, catching(ASK)),
        (ACK, "pass"),
    ),
    "does not repeat the refused binding": (
        (2,),
        "2 unbound",
        (BIND_MINE, "pass"),
        before(DECLARE, catching(BIND_MINE)),
    ),
    "crashes": ((2,), "2 refused", (DECLARE, ASK)),
    "crashes with its queue bound": ((2,), "2 refused", (SUBSCRIBE, ASK_OTHER)),
    "hangs": ((2,), "2 refused", (SUBSCRIBE, catching(ASK_OTHER, "time.sleep(999)"))),
    "loops": ((2,), "2 refused", (SUBSCRIBE, ASK_OTHER), RECONNECTS_AFTER_ANY_ERROR),
    "loops on each event": (
        (4,),
        "4 refused",
        (ACK, f"{ASK_OTHER}; {ACK}"),
        RECONNECTS_AFTER_ANY_ERROR,
    ),
    "publishes to a missing exchange": (
        (2,),
        "2 refused",
        before(DECLARE, catching('channel.basic_publish("other", "", b"")')),
    ),
}


def test_the_teachers_page_shows_the_solutions_that_the_hints_give():
    assert SOLUTIONS["python"] == dedent(catalog.code_for_stage(8)) + "\n"
    assert SOLUTIONS["javascript"] == dedent(catalog.code_for_stage(8, for_node=True)) + "\n"


def test_every_reason_has_a_test_and_hints_in_both_languages():
    assert {*FAULTS, "slow retries", "not accepted", "reads dead letters"} == REASONS.keys()
    for why, (stage, *_) in FAULTS.items():
        for for_node in False, True:
            assert all(catalog.format_hints(why, stage, for_node)), why


def test_an_effect_that_is_read_at_an_earlier_ack_stays_after_its_own_delivery(tmp_path):
    recorder = HistoryRecorder(DeclarationTracker(), EffectsFileReader(tmp_path), None)
    recorder.on_publish(event := ScenarioEvent(str(uuid.uuid4()), "ana", b"{}"))
    failed = Delivery(recorder.now, "mi_cola", "", 1, 1, True, "ack", settled_at=recorder.now)
    another_ack_at = recorder.now
    recorder.history.deliveries[event.id] = [
        failed,
        Delivery(recorder.now, "mi_cola", "", 1, 1, True),
    ]
    (tmp_path / "efectos.txt").write_text(f"{event.id}\n")
    recorder.record_new_effects(another_ack_at)
    assert recorder.history.entry_times(event.id, "effect") and not first_violation(
        recorder.history, 4
    )


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.parametrize("stage", range(1, 9))
def test_the_solution_of_a_stage_passes_it_without_a_warning(kit, tmp_path, stage):
    judge = judge_of(kit.url, tmp_path / "mío.py", stage_solution(stage))
    assert outcome(judge, [stage]) == (None, [])


@pytest.mark.any_broker
@pytest.mark.parametrize("stage", range(1, 9))
def test_each_fault_of_a_stage_is_reported_by_its_name(kit, tmp_path, stage):
    """The programs run at the same time in one vhost, and their queues have the same names."""

    def reported(why):
        _, solved, *change = FAULTS[why]
        text = stage_solution(solved).replace(*change or ("", ""))
        failure = checked(judge_of(kit.url, tmp_path / f"{why}.py", text), stage).failure
        return failure and failure.why

    faults = [why for why, fault in FAULTS.items() if fault[0] == stage]
    with ThreadPoolExecutor(3) as pool:
        assert list(pool.map(reported, faults)) == faults


@pytest.mark.heavy(reason="it repeats the stages with programs in other styles")
@pytest.mark.any_broker
def test_programs_of_other_styles_get_their_verdicts_and_warnings(kit, tmp_path):
    def judged(name):
        numbers, _, _, *changes = VARIANTS[name]
        judge = judge_of(kit.url, tmp_path / f"{name}.py", changed(BLOCKING, changes))
        failure, warnings = outcome(judge, numbers)
        return name, (failure, sorted(warnings))

    with ThreadPoolExecutor(3) as pool:
        assert dict(pool.map(judged, VARIANTS)) == {
            name: (failure, sorted(warnings))
            for name, (_, failure, warnings, *_) in VARIANTS.items()
        }


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.any_broker
@pytest.mark.parametrize("name", AFTER_A_404)
def test_a_404_fails_only_a_program_that_does_not_recover(kit, tmp_path, name):
    numbers, failure, *changes = AFTER_A_404[name]
    judge = judge_of(kit.url, tmp_path / "mío.py", changed(BLOCKING, changes))
    assert outcome(judge, numbers)[0] == failure


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.any_broker
def test_a_404_that_the_program_recovers_from_breaks_no_rule_of_a_challenge(kit, tmp_path):
    asks = """connection = pika.Connection(pika.URLParameters(URL))
    try:
        connection.channel().queue_declare("other", passive=True)
    except pika.exceptions.ChannelClosedByBroker:
        channel = connection.channel()
"""
    assert judged(kit.url, changed(solution(1), ((OPEN, asks),)), 1, tmp_path).verdict == "valid"


def test_a_retry_queue_that_is_not_durable_is_a_warning_where_the_broker_allows_it(kit, tmp_path):
    text = changed(BLOCKING, (('{number}", durable=True', '{number}"'),))
    found = outcome(judge_of(kit.url, tmp_path / "mío.py", text), [7])
    try:
        with kit.channel() as channel:
            channel.queue_declare("transient")
    except AMQPError:  # docs/facts.md, broker 17
        assert found == ("7 refused", [])
    else:
        assert found[0] is None and format_risk_warning(risks.NOT_DURABLE, "wait0") in found[1]


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.any_broker
def test_retries_that_outlast_the_judge_are_named(kit, tmp_path, monkeypatch):
    for module in "scenario", "checks":
        monkeypatch.setattr(f"tools.judge.stages.{module}.TIME_LIMIT_S", 8)
    text = changed(BLOCKING, (("= 1, 1", "= 1, 19"),))
    assert outcome(judge_of(kit.url, tmp_path / "mío.py", text), [8])[0] == "8 slow retries"


@pytest.mark.any_broker
def test_start_consuming_of_the_tutorials_is_named(kit, tmp_path):
    text = stage_solution(3).replace(CONSUME, "channel.start_consuming()")
    failure = checked(judge_of(kit.url, tmp_path / "mío.py", text), 3).failure
    assert failure.reason.startswith("start_consuming() es de BlockingConnection")


@pytest.mark.any_broker
def test_an_env_file_cannot_lead_the_program_away_from_the_judge(kit, tmp_path):
    (tmp_path / ".env").write_text(own := f"RABBITMQ_URL=amqp://127.0.0.1:{free_port()}")
    text = "import dotenv; dotenv.load_dotenv(override=True)\n" + stage_solution(3)
    assert outcome(judge_of(kit.url, tmp_path / "mío.py", text), [3]) == (None, [])
    assert read(tmp_path / ".env") == own


@pytest.mark.any_broker
def test_the_judge_deletes_no_queue_that_a_program_only_names(kit, tmp_path):
    with kit.channel() as channel:
        theirs = channel.queue_declare("", durable=True).method.queue
        channel.basic_publish("", theirs, b"de antes")
    names = (
        f'channel.queue_declare("{theirs}", durable=True); channel.queue_declare("", durable=True)'
    )
    text = stage_solution(2).replace(BIND, f"{names}; {BIND}")
    assert outcome(judge_of(kit.url, tmp_path / "mío.py", text), [2]) == (None, [])
    listed = kit.node.management.request("GET", f"queues/{kit.url.rpartition('/')[2]}?columns=name")
    assert [each["name"] for each in listed] == [theirs] and kit.depth(theirs) == 1


@contextmanager
def stage_in_progress(kit, tmp_path):
    """Yield the future result of stage 3, once its program has bound its queue."""
    started = tmp_path / "started"
    text = stage_solution(2).replace(BIND, f"{BIND}; open({str(started)!r}, 'w')")
    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(judge_of(kit.url, tmp_path / "mío.py", text).check_stage, 3)
        wait_until(started.exists, "the program's start")
        yield result


@pytest.mark.heavy(reason="it starts a node, kills it and starts it again")
@pytest.mark.any_broker
def test_a_broker_that_dies_is_not_blamed_on_the_program(own_kit, tmp_path):
    with stage_in_progress(own_kit, tmp_path) as result:
        own_kit.node.kill()
        assert isinstance(result.exception(), (AMQPError, OSError))
    own_kit.node.start()


@pytest.mark.any_broker
@pytest.mark.not_on_windows("it freezes the broker with SIGSTOP")
def test_a_broker_that_stalls_gives_no_verdict(own_kit, tmp_path, monkeypatch):
    monkeypatch.setattr("tools.judge.stages.grading.MAX_RUNS", 1)
    with stage_in_progress(own_kit, tmp_path) as result:
        own_kit.node.freeze()
        time.sleep(MAX_PAUSE_S + 1)  # the length of the stall is the input of this test
        own_kit.node.thaw()
        assert result.result().undecided


@pytest.mark.heavy(reason="it repeats all stages with a program in Java")
@pytest.mark.any_broker
def test_the_solution_in_java_passes_all(kit, tmp_path, class_path):
    if not shutil.which("javac"):
        pytest.skip("no javac on this machine")
    (file := tmp_path / "Consumidor.java").write_text(SOLUTIONS["java"], encoding="utf-8")
    subprocess.run(["javac", "-cp", class_path, file], check=True)  # once, not at each start
    command = ["java", "-cp", f"{class_path}{os.pathsep}{tmp_path}", "Consumidor"]
    assert outcome(StageJudge(kit.url, command, None)) == (None, [])


@pytest.mark.heavy(reason="it repeats all stages with a program that uses common")
def test_the_same_service_on_common_passes_all(kit, tmp_path):
    (tmp_path / "mi_consumidor.py").write_text(skeleton_with(""), encoding="utf-8")
    text = dict(blocks(read(ROOT / "docs" / "estudiantes" / "construir.md")))["python"]
    assert outcome(judge_of(kit.url, tmp_path / "mío.py", text)) == (None, [])
