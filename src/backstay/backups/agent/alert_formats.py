"""The request that each kind of web hook expects for a `Message`."""

import html
import json
import re
import socket
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import NamedTuple
from urllib.parse import urlsplit

from backstay.backups.agent.alert_receivers import Service

_TEAMS = re.compile(r"\.logic\.azure\.[a-z]+|\.api\.powerplatform\.com")
_LONGEST_CHAT = 1900
"""Discord refuses a longer text."""
_LONGEST_NTFY_BYTES = 4000
"""ntfy turns a longer message into an attachment."""
_LONGEST_CARD = 8000
"""Teams refuses a message of more than 28 kB."""
_FIRING_FOR = {
    "failing": timedelta(days=2),
    "test": timedelta(minutes=5),
    "notice": timedelta(minutes=15),
    "ok": timedelta(minutes=-5),
}
"""Alertmanager ends an alert that is not repeated within minutes, unless it has its own end.

It resolves an alert only for an end in its own past, so that end leaves room for clocks that differ.
"""
_JSON = {"Content-Type": "application/json"}
_TEXT = {"Content-Type": "text/plain; charset=utf-8"}


@dataclass(frozen=True, slots=True)
class Message:
    """A message about a cluster. Programs can read its `state`, which is `failing`, `ok`, `notice` or `test`.

    `name` is the same in the messages about the beginning and the end of a trouble. `is_last`: no other trouble is left.
    """

    cluster: str
    state: str
    subject: str
    text: str
    name: str = "BackstayTest"
    is_last: bool = True


class HookRequest(NamedTuple):
    """A POST."""

    address: str
    body: bytes
    headers: Mapping[str, str]


def hook_request(service: Service, address: str, message: Message, now: datetime) -> HookRequest:
    """The request that tells `message` to the `service` at `address`."""
    parts = urlsplit(address)
    if service is Service.NTFY:
        priority = "high" if message.state == "failing" else "default"
        text = message.text.encode()[:_LONGEST_NTFY_BYTES].decode(errors="ignore")
        return HookRequest(address, text.encode(), {**_TEXT, "Title": message.subject, "Priority": priority})
    if service is Service.HEALTHCHECKS:
        # A request to the address itself means that all is well. One to /log changes nothing.
        signal = "/fail" if message.state == "failing" else "" if message.state == "ok" and message.is_last else "/log"
        path = re.sub(r"/(fail|start|log)$", "", parts.path.rstrip("/")) + signal
        return HookRequest(parts._replace(path=path).geturl(), f"{message.subject}\n{message.text}".encode(), _TEXT)
    body = [_alert(message, now)] if service is Service.ALERTMANAGER else chat_body(parts.hostname or "", message)
    return HookRequest(address, json.dumps(body).encode(), _JSON)


def chat_body(host: str, message: Message) -> dict[str, object]:
    """The JSON for a web hook at `host`.

    Google Chat refuses unknown fields. A workflow of Teams accepts everything, and shows only cards. Slack reads `<` and `&` as
    the beginning of markup.
    """
    reported = f"{message.subject}\n{message.text}"
    if host == "chat.googleapis.com":
        return {"text": reported}
    if _TEAMS.search(host):
        lines = [
            {"type": "TextBlock", "text": line, "wrap": True} for line in reported[:_LONGEST_CARD].splitlines() if line
        ]
        card = {"type": "AdaptiveCard", "version": "1.4", "body": lines}
        kind = "application/vnd.microsoft.card.adaptive"
        return {"type": "message", "attachments": [{"contentType": kind, "contentUrl": None, "content": card}]}
    text = html.escape(reported, quote=False) if host == "hooks.slack.com" else reported
    return {"text": text, "content": reported[:_LONGEST_CHAT], "cluster": message.cluster, "state": message.state}


def _alert(message: Message, now: datetime) -> dict[str, object]:
    end = now + _FIRING_FOR[message.state]
    severity = "info" if message.state in ("test", "notice") else "critical"
    return {
        "labels": {
            "alertname": message.name,
            "cluster": message.cluster,
            "instance": socket.gethostname(),
            "severity": severity,
        },
        "annotations": {"summary": message.subject, "description": message.text},
        "startsAt": min(now, end).isoformat(timespec="milliseconds"),
        "endsAt": end.isoformat(timespec="milliseconds"),
    }
