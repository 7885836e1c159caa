"""The steps of the smoke test in their order. Together they never exceed its time limit."""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, wait
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from admin.queues import inspection, policies
from admin.queues.findings import FAILED, NOT_CHECKED, OK, WARNING, Finding
from admin.queues.inspection import Inspection
from common.connection import open_connection
from common.errors import FatalError, NotConfirmed
from common.plumbing.channels import Connection
from common.plumbing.refusals import LOST
from common.plumbing.waiting import breakable, in_background, never
from terminal.broker.class_vhost import in_class
from terminal.broker.greeting import Greeting, read_greeting
from terminal.config import ScriptSettings
from terminal.management import API_ERRORS, ManagementClient, segment
from terminal.urls import BrokerUrl, url_host
from tools.brokers.control.probes import RENEW_CERTIFICATE, certificate_expiry_warning
from tools.smoke import cluster, diagnosis
from tools.smoke.round_trip import QUEUE_EXPIRES_S, RETRY_DELAY_S, RoundTrip

# The part of the time limit after which each phase is given up
CONNECT_BY_FRACTION = 0.3
ROUND_TRIP_BY_FRACTION = 0.65
CLEAN_UP_BY_FRACTION = 0.8
INSPECT_BY_FRACTION = 1.0
API_TIMEOUT_FRACTION = 0.15  # the part that one request to the management API may take
CLOSE_TIMEOUT_S = 0.3
SHOW_POLICIES = "Las políticas se ven con rabbitmqctl list_policies y list_operator_policies."
ROUND_TRIP_STEP_TITLES = {  # the methods of RoundTrip
    "declare": "declarar el exchange y las colas",
    "publish": "publicar, con confirmación del broker",
    "fanout": "recibir una copia en cada una de dos colas",
    "ack": "confirmar con ack",
    "retry": f"reintentar tras {RETRY_DELAY_S} s",
    "dead_letter": "llegar a la cola de mensajes fallidos",
    "replay": "reenviar el mensaje fallido",
}
STEP_ERRORS = (
    *LOST,
    FatalError,
    NotConfirmed,
    diagnosis.UnexpectedBrokerBehaviour,
    diagnosis.PermissionRefused,
)


@dataclass(frozen=True)
class StepResult:
    """The result of one step of the smoke test, which is one line of the report.

    `name` identifies the step for programs. `ms` is None if nothing was timed. `greeting`
    is set if the step has connected to a broker.
    """

    name: str
    title: str
    finding: Finding
    ms: int | None = None
    greeting: Greeting | None = None


class SmokeTest:
    """A smoke test of a broker.

    Iterating over it runs the test, and yields each step's result as soon as it is known.
    """

    def __init__(self, settings: ScriptSettings, prefix: str, timeout_s: float) -> None:
        self._settings = settings
        self._prefix = prefix
        self._timeout_s = timeout_s
        self._started_at = time.monotonic()
        self._connections: dict[str, Connection] = {}
        self._greetings: dict[str, Greeting] = {}

    def __iter__(self) -> Iterator[StepResult]:
        try:
            yield from self._connect_to_all_urls()
            if not self._connections:
                return
            self._url = next(iter(self._connections))
            self._settings = replace(self._settings, urls=(self._url,))
            self._client = replace(
                ManagementClient.for_settings(self._settings),
                timeout_s=API_TIMEOUT_FRACTION * self._timeout_s,
            )
            self._vhost = BrokerUrl(self._url).vhost
            self._connection = self._connections.pop(self._url)
            # The connections to the other nodes would count against a limit.
            self._close_connections()
            self._connections[self._url] = self._connection
            yield from self._run_round_trip()
            yield from self._inspect_broker()
        finally:
            self._close_connections()

    def _call_with_deadline[Result](
        self, part: float, call: Callable[[], Result], give_up: Callable[[], bool] = never
    ) -> Result:
        """Return the result of the call.

        Raises TimeoutError once the fraction `part` of the test's time limit has passed.
        """
        deadline = self._started_at + part * self._timeout_s
        return breakable(call, lambda: give_up() or time.monotonic() > deadline)

    def _close_connections(self) -> None:
        closing = [
            in_background(partial(connection.close, CLOSE_TIMEOUT_S))
            for connection in self._connections.values()
        ]
        self._connections = {}
        wait(closing, CLOSE_TIMEOUT_S)

    def _connect_to_all_urls(self) -> Iterator[StepResult]:
        """Try all URLs at once, so that a frozen node does not delay the others."""
        attempts: dict[str, Future[tuple[Connection, int]]] = {
            url: in_background(partial(self._open_timed_connection, url))
            for url in dict.fromkeys(self._settings.urls)
        }
        greetings = {
            url: in_background(partial(read_greeting, url, self._settings.ca_file))
            for url in attempts
        }
        for url, attempt in attempts.items():
            broker = BrokerUrl(url)
            title = f"conectar con {url_host(broker.host)}:{broker.port}"
            if broker.scheme == "amqps":
                title += ", por TLS"
            try:
                self._connections[url], ms = self._call_with_deadline(
                    CONNECT_BY_FRACTION, attempt.result
                )
            except LOST as error:
                yield StepResult(
                    "connect",
                    title,
                    diagnosis.explain_connection_error(error, url),
                    ms_since(self._started_at),
                )
            else:
                greeting = Greeting()
                with suppress(TimeoutError):
                    greeting = self._call_with_deadline(CONNECT_BY_FRACTION, greetings[url].result)
                self._greetings[url] = greeting
                yield StepResult("connect", title, Finding(OK, detail=greeting.name), ms, greeting)
                yield from check_certificate_expiry(greeting, broker, ms)

    def _open_timed_connection(self, url: str) -> tuple[Connection, int]:
        return open_connection(url, self._settings.ca_file), ms_since(self._started_at)

    def _run_round_trip(self) -> Iterator[StepResult]:
        round_trip = RoundTrip(self._connection, self._settings, self._prefix)
        troubles = diagnosis.ProblemLogHandler()
        has_failed = False
        with troubles.capture_logs():
            try:
                for name, title in ROUND_TRIP_STEP_TITLES.items():
                    if has_failed:
                        yield StepResult(
                            name, title, Finding(NOT_CHECKED, "skipped", "no se ha probado")
                        )
                        continue
                    started_at = time.monotonic()
                    finding = Finding(OK)
                    try:
                        self._call_with_deadline(
                            ROUND_TRIP_BY_FRACTION,
                            getattr(round_trip, name),
                            lambda: troubles.is_blocked_or_disconnected,
                        )
                    except STEP_ERRORS as error:
                        finding = diagnosis.explain_step_error(
                            error, troubles, round_trip.alarm_reason
                        )
                        has_failed = True
                    ms = ms_since(started_at)
                    if name == "declare":
                        if finding.status == FAILED and self._is_broker_too_old:
                            finding = diagnosis.explain_old_broker(self._greetings[self._url])
                        self._nodes = in_background(
                            partial(self._check_nodes, round_trip.declared_queues)
                        )
                    yield StepResult(name, title, self._add_policy_advice(finding, round_trip), ms)
                with suppress(*API_ERRORS):  # _inspect_broker() reports it
                    self._call_with_deadline(ROUND_TRIP_BY_FRACTION, self._nodes.result)
            finally:  # also at Ctrl-C
                cleaned = self._clean_up_round_trip(round_trip)
        if round_trip.declared_queues:
            yield cleaned

    @property
    def _is_broker_too_old(self) -> bool:
        is_quorum = self._settings.queue_type == "quorum"
        return is_quorum and self._greetings[self._url].is_too_old_for_quorum

    def _add_policy_advice(self, finding: Finding, round_trip: RoundTrip) -> Finding:
        """If a message was late, early or lost, name the policies that apply to the queues."""
        if finding.code not in ("timeout", "unexpected"):
            return finding
        read = partial(
            policies.policy_settings, self._client, segment(self._vhost), round_trip.queues
        )
        with suppress(*API_ERRORS):
            settings = self._call_with_deadline(
                (ROUND_TRIP_BY_FRACTION + CLEAN_UP_BY_FRACTION) / 2, read
            )
            if suspects := policies.suspects(settings):
                detail = f"{finding.detail}; estas colas tienen {', '.join(suspects)}"
                return Finding(FAILED, "policy", detail, policies.advice_on_suspects(settings))
            return finding
        return replace(finding, advice=f"Puede ser una política. {SHOW_POLICIES} {finding.advice}")

    def _clean_up_round_trip(self, round_trip: RoundTrip) -> StepResult:
        started_at = time.monotonic()
        finding = Finding(OK)
        try:
            self._call_with_deadline(CLEAN_UP_BY_FRACTION, round_trip.clean_up)
        except LOST:
            detail = (
                f"no se pudo borrar {round_trip.name}.*; si el broker funciona, lo borrará tras"
                f" {QUEUE_EXPIRES_S} s sin uso"
            )
            finding = Finding(WARNING, "left_over", detail)
        return StepResult("clean_up", "borrar lo creado", finding, ms_since(started_at))

    def _inspect_broker(self) -> Iterator[StepResult]:
        """Check the broker's nodes, the user's permissions and the kit's real queues."""
        checks = {
            "nodes": ("revisar los nodos", self._nodes.result),
            "permissions": ("revisar los permisos para el kit", self._check_permissions),
            "queues": ("revisar las colas del kit", self._check_kit_queues),
        }
        for name, (title, check) in checks.items():
            started_at = time.monotonic()
            try:
                findings = self._call_with_deadline(INSPECT_BY_FRACTION, check)
            except (*LOST, *API_ERRORS) as error:
                if name == "queues":  # it handles the errors of the management API itself
                    findings = [
                        diagnosis.explain_step_error(error, diagnosis.ProblemLogHandler(), "")
                    ]
                else:
                    findings = [
                        Finding(
                            NOT_CHECKED, "no_api", inspection.why_no_api(self._client, error)[0]
                        )
                    ]
            for finding in findings or [Finding(OK)]:
                yield StepResult(name, title, finding, ms_since(started_at))

    def _check_nodes(self, own_queues: list[str]) -> list[Finding]:
        """Return what is wrong with the nodes. Raises one of API_ERRORS.

        Call it while the test's queues exist. The API shows them only if it belongs to this
        broker, and their replicas tell which nodes are up."""
        for queue in own_queues[:1]:
            self._client.request("GET", f"queues/{segment(self._vhost)}/{segment(queue)}")
        return cluster.check_nodes(self._client, self._vhost)

    def _check_permissions(self) -> list[Finding]:
        self._nodes.result()  # raises if the API is of no use
        return cluster.check_permissions(self._client, self._vhost, self._settings)

    def _check_kit_queues(self) -> list[Finding]:
        if in_class(self._settings):
            return [Finding(NOT_CHECKED, "class", "en el vhost de la clase no hay colas comunes")]
        if self._is_broker_too_old:
            return [Finding(NOT_CHECKED, "version", "este broker no admite sus colas quorum")]
        kit_inspection = Inspection(self._connection, self._settings)
        api_error = self._nodes.exception() if self._nodes.done() else TimeoutError()
        if api_error:
            from_api = [inspection.without_api(self._client, api_error)]
        else:
            from_api = kit_inspection.bindings_and_policies()
        if kit_inspection.finds_no_queue:
            return from_api or [Finding(OK, "none", "todavía no hay ninguna")]
        findings = [*kit_inspection.declarations(), *from_api, *kit_inspection.consumers()]
        # Each script creates what it needs, so a missing queue is not a fault of the broker.
        missing = [finding.detail for finding in findings if finding.code == "missing"]
        findings = [finding for finding in findings if finding.code != "missing"]
        if missing:
            findings.append(Finding(WARNING, "missing", "; ".join(missing), inspection.CREATE))
        return findings


def check_certificate_expiry(
    greeting: Greeting, broker: BrokerUrl, ms: int
) -> Iterator[StepResult]:
    """Yield a step only if the certificate expires soon, or if its date could not be read."""
    title = "revisar el certificado"
    if warning := certificate_expiry_warning(greeting):
        yield StepResult(
            "certificate", title, Finding(WARNING, "expires", warning, RENEW_CERTIFICATE), ms
        )
    elif broker.scheme == "amqps" and not greeting.certificate_expires_at:
        detail = "no se pudo leer a tiempo cuándo caduca"
        yield StepResult("certificate", title, Finding(NOT_CHECKED, "timeout", detail), ms)


def ms_since(moment: float) -> int:
    return round((time.monotonic() - moment) * 1000)
