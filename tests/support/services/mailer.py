"""The page's send_mail(): each mail is a line in a file."""

import trouble


def send_mail(event: dict) -> None:
    trouble.cause(event["value"])
    with open("sent.txt", "a", encoding="utf-8") as file:
        file.write(f"{event['value']}\n")
