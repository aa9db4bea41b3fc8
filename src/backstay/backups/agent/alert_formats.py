"""Format an alert `Message` as the HTTP request that each webhook service expects."""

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
"""The maximum length of a chat message's `content` field, chosen to stay within Discord's limit."""
_LONGEST_NTFY_BYTES = 4000
"""The maximum size of an ntfy message. ntfy converts larger messages into attachments."""
_LONGEST_CARD = 8000
"""The maximum text length of a Teams card. Teams rejects messages larger than 28 kB."""
_FIRING_FOR = {
    "failing": timedelta(days=2),
    "test": timedelta(minutes=5),
    "notice": timedelta(minutes=15),
    "ok": timedelta(minutes=-5),
}
"""How far from now to set an alert's `endsAt` in Alertmanager, for each message state. Without `endsAt`, Alertmanager
resolves an alert that is not sent again within a few minutes.

For `ok`, the time is set in the past to allow for clock skew, because Alertmanager resolves an alert only once `endsAt`
has passed on its own clock.
"""
_JSON = {"Content-Type": "application/json"}
_TEXT = {"Content-Type": "text/plain; charset=utf-8"}


@dataclass(frozen=True, slots=True)
class Message:
    """An alert message about a cluster. `state` is `failing`, `ok`, `notice` or `test`.

    `name` identifies the alert, so it is the same when the alert fires and when it is resolved. `is_last` is true if no
    other alerts are open.
    """

    cluster: str
    state: str
    subject: str
    text: str
    name: str = "BackstayTest"
    is_last: bool = True


class HookRequest(NamedTuple):
    """An HTTP POST request to a webhook."""

    address: str
    body: bytes
    headers: Mapping[str, str]


def hook_request(service: Service, address: str, message: Message, now: datetime) -> HookRequest:
    """Build the request that delivers `message` to the `service` at `address`."""
    parts = urlsplit(address)
    if service is Service.NTFY:
        priority = "high" if message.state == "failing" else "default"
        text = message.text.encode()[:_LONGEST_NTFY_BYTES].decode(errors="ignore")
        return HookRequest(address, text.encode(), {**_TEXT, "Title": message.subject, "Priority": priority})
    if service is Service.HEALTHCHECKS:
        # In Healthchecks, a request to the base URL signals success, while a request to /log does not change the
        # check's status.
        signal = "/fail" if message.state == "failing" else "" if message.state == "ok" and message.is_last else "/log"
        path = re.sub(r"/(fail|start|log)$", "", parts.path.rstrip("/")) + signal
        return HookRequest(parts._replace(path=path).geturl(), f"{message.subject}\n{message.text}".encode(), _TEXT)
    body = [_alert(message, now)] if service is Service.ALERTMANAGER else chat_body(parts.hostname or "", message)
    return HookRequest(address, json.dumps(body).encode(), _JSON)


def chat_body(host: str, message: Message) -> dict[str, object]:
    """Build the JSON payload for a chat webhook at `host`.

    Google Chat rejects unknown fields, Teams workflows accept any payload but display only cards, and Slack treats `<`
    and `&` as markup.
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
