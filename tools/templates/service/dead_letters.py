"""See this service's dead letters, or send them back: python dead_letters.py [--replay]"""

import argparse
import sys

from config import SETTINGS, log_to_terminal

from common import DeadLetters, FatalError, MessageRefused, connect


def list_or_replay(replay: bool) -> int:
    """Print a line for each dead letter, and return how many could not be replayed."""
    count = 0
    stayed = 0
    with connect(SETTINGS) as connection, DeadLetters(connection, SETTINGS) as dead_letters:
        for found in dead_letters:
            if found.source_queue not in SETTINGS.queues:
                continue  # It is another service's, and returns to the queue as it is.
            count += 1
            error = f"{found.error_type} {found.error_message}".strip()
            # With !r, no character of a message can control the terminal.
            line = f"{found.message_id!r} de {found.source_queue}: {error!r}"
            if replay and dead_letters.replay(found):
                line += ", reenviado"
            elif replay:
                stayed += 1
                line += ", NO reenviado: revisa que su cola existe y no está llena"
            print(line)
    print(f"mensajes fallidos: {count}" + (f", reenviados: {count - stayed}" if replay else ""))
    return stayed


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Muestra los mensajes fallidos del servicio.")
    parser.add_argument("--replay", action="store_true", help="los reenvía a su cola")
    given = parser.parse_args()
    log_to_terminal()
    try:
        sys.exit(1 if list_or_replay(given.replay) else 0)
    except (MessageRefused, FatalError) as error:
        sys.exit(f"No se pudo terminar ({error}): revisa el broker y RABBITMQ_URL.")
