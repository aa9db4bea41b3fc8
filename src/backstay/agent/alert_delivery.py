"""Sends a message to a `Receiver`: by mail, to a web hook, or to a command.

A mail goes to the `server` of the receiver. If the receiver has none, the mail goes through sendmail, or else to the mail server
on this host. The user and password for the server are in BACKSTAY_SMTP_USER and BACKSTAY_SMTP_PASSWORD. They are sent only over
TLS, or to this host.
"""

from __future__ import annotations

import json
import re
import shutil
import smtplib
import socket
import ssl
import subprocess
from collections.abc import Mapping
from email.message import EmailMessage
from urllib.parse import urlsplit

from backstay import errors
from backstay.agent.alert_receivers import Receiver
from backstay.https.loopback import is_loopback
from backstay.https.request import NoAnswer, exchange
from backstay.runtime.child_processes import environment_for
from backstay.runtime.quick_dataclass import dataclass

_SECONDS = 20.0
_SENDMAIL_PATH = "/usr/sbin:/usr/lib:/usr/bin"
_MAIL_PORT, _TLS_PORT = 25, 465
"""On port 465, TLS begins with the connection. On other ports, the server offers it."""
_TEAMS = re.compile(r"\.logic\.azure\.[a-z]+|\.api\.powerplatform\.com")
_LONGEST_CHAT = 1900
"""Discord refuses a longer text."""


@dataclass(frozen=True, slots=True)
class Message:
    """A message about a cluster. Programs can read its `state`, which is `failing`, `ok` or `test`."""

    cluster: str
    state: str
    subject: str
    text: str


def send(receiver: Receiver, message: Message, environment: Mapping[str, str]) -> None:
    """Send `message`. Raises `ALERT_UNSENT`."""
    if receiver.hook:
        _post(receiver, message)
    elif receiver.command:
        _run(list(receiver.command), message.text, message, environment, receiver)
    else:
        _mail(receiver, message, environment)


def _post(receiver: Receiver, message: Message) -> None:
    body = chat_body(urlsplit(receiver.hook).hostname or "", message)
    try:
        answer = exchange("POST", receiver.hook, json.dumps(body).encode(), {"Content-Type": "application/json"})
    except NoAnswer as problem:
        raise _unsent(receiver, str(problem)) from problem
    if not 200 <= answer.status < 300:
        raise _unsent(receiver, f"{answer.status} {answer.body[:200].decode(errors='replace').strip()}")


def chat_body(host: str, message: Message) -> dict[str, object]:
    """The JSON for a web hook at `host`.

    Google Chat refuses unknown fields. A workflow of Teams accepts everything, and shows only cards.
    """
    said = f"{message.subject}\n{message.text}"
    if host == "chat.googleapis.com":
        return {"text": said}
    if _TEAMS.search(host):
        lines = [{"type": "TextBlock", "text": line, "wrap": True} for line in said.splitlines() if line]
        card = {"type": "AdaptiveCard", "version": "1.4", "body": lines}
        kind = "application/vnd.microsoft.card.adaptive"
        return {"type": "message", "attachments": [{"contentType": kind, "content": card}]}
    return {"text": said, "content": said[:_LONGEST_CHAT], "cluster": message.cluster, "state": message.state}


def _run(command: list[str], text: str, message: Message, environment: Mapping[str, str], receiver: Receiver) -> None:
    told = {"BACKSTAY_CLUSTER": message.cluster, "BACKSTAY_ALERT_STATE": message.state}
    try:
        done = subprocess.run(
            command, input=text, env=environment_for(environment=environment) | told, capture_output=True, text=True,
            errors="replace", timeout=_SECONDS, check=False,
        )  # fmt: skip
    except (OSError, subprocess.TimeoutExpired) as problem:
        raise _unsent(receiver, getattr(problem, "strerror", None) or str(problem)) from problem
    if done.returncode:
        said = done.stderr.strip().splitlines() or [f"it ended with status {done.returncode}"]
        raise _unsent(receiver, said[-1])


def _mail(receiver: Receiver, message: Message, environment: Mapping[str, str]) -> None:
    user = environment.get("BACKSTAY_SMTP_USER", "")
    mail = EmailMessage()
    mail["Subject"], mail["To"] = message.subject, receiver.mail
    mail["From"] = user if "@" in user else f"backstay@{socket.gethostname()}"
    mail["Auto-Submitted"] = "auto-generated"
    mail.set_content(message.text)
    if receiver.server:
        _smtp(receiver, mail, receiver.server, environment)
        return
    program = shutil.which("sendmail", path=f"{environment.get('PATH', '')}:{_SENDMAIL_PATH}")
    if program is not None:
        try:
            _run([program, "-i", "-t"], mail.as_string(), message, environment, receiver)
            return
        except errors.BackstayError:
            pass  # a service in a sandbox cannot write into sendmail's queue, but can reach the mail server of the host
    _smtp(receiver, mail, f"localhost:{_MAIL_PORT}", environment)


def _smtp(receiver: Receiver, mail: EmailMessage, server: str, environment: Mapping[str, str]) -> None:
    host, _, port = server.partition(":")
    user, password = environment.get("BACKSTAY_SMTP_USER", ""), environment.get("BACKSTAY_SMTP_PASSWORD", "")
    try:
        with _connected(host, int(port or _MAIL_PORT)) as connection:
            connection.ehlo()
            is_private = is_loopback(host) or isinstance(connection, smtplib.SMTP_SSL)
            if connection.has_extn("starttls") and not is_private:
                connection.starttls(context=ssl.create_default_context())
                connection.ehlo()
                is_private = True
            if user and password:
                if not is_private:
                    raise _unsent(receiver, f"{host} does not offer TLS, so the password was not sent")
                connection.login(user, password)
            connection.send_message(mail)
    except (OSError, smtplib.SMTPException, ValueError) as problem:
        raise _unsent(receiver, f"the mail server {server} did not accept the message: {problem}") from problem


def _connected(host: str, port: int) -> smtplib.SMTP:
    if port == _TLS_PORT:
        return smtplib.SMTP_SSL(host, port, timeout=_SECONDS, context=ssl.create_default_context())
    return smtplib.SMTP(host, port, timeout=_SECONDS)


def _unsent(receiver: Receiver, why: str) -> errors.BackstayError:
    return errors.ALERT_UNSENT.error("the alert was not sent", where=str(receiver), why=why)
