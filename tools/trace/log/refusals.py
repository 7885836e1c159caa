"""Explain in Spanish why the broker refused a program, and what to do about it."""

import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from terminal.config import ROOT
from terminal.windows import as_typed_here
from tools.trace.log.messages import clean_for_display
from tools.trace.log.sentences import format_list
from tools.trace.vhost.topology import BrokerQueue, Topology
from tools.wire.events import Opened, QueueDeclaration, RequestRefused

MAX_TEXT = 200  # Characters of the broker's own text.
REFUSED_LOGIN_PATTERN = r"^ACCESS_REFUSED - Login was refused"
INEQUIVALENT_ARG_PATTERN = r"inequivalent arg '(.*?)' for queue "
# The broker compares these when a queue is declared again, and ignores arguments that it does not
# know (docs/facts.md, broker 18).
COMPARED_QUEUE_PROPERTIES = (
    "durable",
    "auto_delete",
    "x-queue-type",
    "x-dead-letter-exchange",
    "x-dead-letter-routing-key",
    "x-dead-letter-strategy",
    "x-delivery-limit",
    "x-expires",
    "x-max-age",
    "x-max-length",
    "x-max-length-bytes",
    "x-max-priority",
    "x-message-ttl",
    "x-overflow",
    "x-queue-leader-locator",
    "x-queue-mode",
    "x-quorum-initial-group-size",
    "x-single-active-consumer",
)

# Each pattern matches a part of RabbitMQ's reply text, and its groups fill the explanation.
EXPLANATIONS = {
    REFUSED_LOGIN_PATTERN: "el usuario o la contraseña no valen. Usa los de"
    " RABBITMQ_URL, en el archivo .env.example o en tu .env",
    r"vhost (.*) not found": "el vhost {0} no existe. En la URL, el vhost predeterminado se escribe"
    " %2F",
    r"access to (?:vhost|queue|exchange|topic) '(.*?)'.* refused for user": "su usuario no tiene"
    " permiso para «{0}». Usa otro, o pide ese permiso",
    r"no exchange '(.*?)' in vhost": "el exchange «{0}» no existe. Decláralo antes con"
    " exchange_declare, o revisa su nombre",
    r"no queue '(.*?)' in vhost": "la cola «{0}» no existe. Declárala antes con queue_declare, o"
    " revisa su nombre",
    r"inequivalent arg '(.*?)' for (?:queue|exchange) '(.*?)' in vhost.* current is none": (
        "«{1}» ya existe sin {0}. Quita ese argumento, o usa otro nombre"
    ),
    r"inequivalent arg '(.*?)' for (?:queue|exchange) '(.*?)' in vhost.* current is [^']*'(.*?)'": (
        "«{1}» ya existe con {0} = «{2}». Usa otro nombre, o declara ese mismo valor"
    ),
    r"exclusive access to locked queue '(.*?)'": "la cola «{0}» es exclusiva de otra conexión."
    " Cierra el otro programa, o usa otro nombre",
    r"unknown delivery tag": "dio el ack de una entrega que no lo esperaba. Da un solo ack por"
    " entrega, en su mismo canal, y ninguno con auto_ack=True",
    r"transient_nonexcl_queues": "este broker no admite colas que no sean durables ni exclusivas."
    " Declárala con durable=True",
    r"name '(.*?)' contains reserved prefix": "el nombre «{0}» empieza por amq., que está"
    " reservado. Usa otro",
}


class RefusalExplanation(NamedTuple):
    text: str = ""  # Snapshot.refusal
    name_taken: bool = False  # Snapshot.name_taken
    details: str = ""  # Snapshot.refusal_details


class BrokerRefusal(NamedTuple):
    """A channel or a connection that the broker has closed with an error."""

    program: str
    event: RequestRefused

    def is_resolved_by_login(self, opened: Opened) -> bool:
        """Return whether a login was refused, and a program of the same name has now logged in."""
        is_login = bool(re.search(REFUSED_LOGIN_PATTERN, self.event.text))
        return is_login and (opened.name, opened.library) == (self.event.name, self.event.library)

    def explain(self, topology: Topology, login: tuple[str, str] | None) -> RefusalExplanation:
        """Return the sentences for the page. They are empty once the queue in the way is gone.

        `login` is a user and a password that the broker accepts and that anybody may see."""
        declaration = self.event.declaration
        reply_text = self.event.text
        opening = f"El broker contestó a «{self.program}» con el error {self.event.code}:"
        if login and re.search(REFUSED_LOGIN_PATTERN, reply_text):
            user, password = login
            return RefusalExplanation(
                f"{opening} el usuario o la contraseña no valen. Escribe el usuario «{user}» y la"
                f" contraseña «{password}». Para usar los de tu programa, ponlos en el .env del kit"
                " (RABBITMQ_USER y RABBITMQ_PASSWORD) y ejecuta ahí python kit.py broker up."
            )
        reported = re.search(INEQUIVALENT_ARG_PATTERN, reply_text)
        if not (declaration and reported) or topology.problem:
            return RefusalExplanation(f"{opening} {_explain_reply_text(reply_text)}.")
        queue = topology.queues.get(declaration.queue)
        if queue and (differences := _describe_queue_differences(queue, declaration, reported[1])):
            name = clean_for_display(queue.name, MAX_TEXT)
            reason = f"«{name}» ya existe {differences}."
            if topology.is_kit_queue(queue.name):
                return _explain_name_taken(opening, name, reason)
            return RefusalExplanation(
                f"{opening} {reason} Declara la cola igual, o usa otro nombre."
            )
        is_resolved = (
            topology.asked_at > self.event.at and declaration.queue not in topology.omitted
        )
        return RefusalExplanation(
            "" if is_resolved else f"{opening} {_explain_reply_text(reply_text)}."
        )


def _explain_reply_text(reply_text: str) -> str:
    for pattern, explanation in EXPLANATIONS.items():
        if match := re.search(pattern, reply_text):
            return explanation.format(
                *(clean_for_display(part, MAX_TEXT) for part in match.groups())
            )
    return f"«{clean_for_display(reply_text, MAX_TEXT)}». Corrige esa llamada, y arráncalo otra vez"


def _describe_queue_differences(
    queue: BrokerQueue, declaration: QueueDeclaration, reported: str
) -> str:
    """Describe every difference between the queue and the declaration, or return "".

    The broker reports only the first difference that it finds, whose name is `reported`.
    """
    requested = {"x-queue-type": "classic"} | _queue_properties(declaration, declaration.arguments)
    kind = queue.kind or requested["x-queue-type"]  # An unknown kind is no difference.
    existing = _queue_properties(queue, queue.declared_arguments) | {"x-queue-type": kind}
    different = [
        name
        for name in dict.fromkeys((*COMPARED_QUEUE_PROPERTIES, reported))
        if _format_property_value(existing.get(name)) != _format_property_value(requested.get(name))
    ]
    present = [
        f"{name} = «{_format_property_value(existing[name])}»"
        for name in different
        if name in existing
    ]
    absent = [clean_for_display(name, MAX_TEXT) for name in different if name not in existing]
    clauses = []
    if present:
        clauses.append(f"con {format_list(present)}")
    if absent:
        clauses.append(f"sin {' ni '.join(absent)}")
    return ", y ".join(clauses)


def _queue_properties(
    queue: BrokerQueue | QueueDeclaration, arguments: Mapping[str, Any]
) -> dict[str, Any]:
    return {**arguments, "durable": queue.durable, "auto_delete": queue.auto_delete}


def _format_property_value(value: object) -> str:
    if isinstance(value, bool):
        return str(value).lower()  # As the broker writes it.
    return clean_for_display(value, MAX_TEXT)


def _explain_name_taken(opening: str, queue: str, reason: str) -> RefusalExplanation:
    """Explain that one of the kit's queues has the name, and how to free it.

    The student's project may have a setup_queues.py of its own."""
    command = as_typed_here("python setup_queues.py --free")
    return RefusalExplanation(
        f"Pulsa «Liberar los nombres», y arranca tu programa otra vez. {opening} «{queue}» ya es"
        " una cola del kit.",
        name_taken=True,
        details=f"{reason} Sin el botón, ejecuta {command} en la carpeta del kit («{ROOT.name}»),"
        " y no en la de tu proyecto.",
    )
