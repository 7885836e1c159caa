"""Explain in Spanish why the broker refused a program, and what to do about it."""

import re

from tools.trace.messages import displayable

MAX_TEXT = 200  # Characters of the broker's own text.

# Each pattern matches a part of RabbitMQ's reply text, and its groups fill the explanation.
EXPLANATIONS = {
    r"^ACCESS_REFUSED - Login was refused": "el usuario o la contraseña no valen. Usa los de"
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


def describe(program: str, code: int, reply_text: str) -> str:
    """Return the sentence for a channel or connection that the broker closed with an error."""
    for pattern, explanation in EXPLANATIONS.items():
        if match := re.search(pattern, reply_text):
            reason = explanation.format(*(displayable(part, MAX_TEXT) for part in match.groups()))
            break
    else:
        reason = f"«{displayable(reply_text, MAX_TEXT)}». Corrige esa orden, y arráncalo otra vez"
    return f"El broker rechazó a {program} con el código {code}: {reason}."
