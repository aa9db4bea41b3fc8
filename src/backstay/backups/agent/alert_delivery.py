"""Deliver an alert `Message` to a `Receiver` by email, webhook or command.

Email is sent through the receiver's `server` if one is set, and otherwise through sendmail, falling back to the local
mail server. SMTP credentials are read from BACKSTAY_SMTP_USER and BACKSTAY_SMTP_PASSWORD, and are sent only over TLS or
to localhost.
"""

import re
import shutil
import smtplib
import socket
import subprocess
from collections.abc import Callable, Mapping
from email.message import EmailMessage
from email.utils import format_datetime, make_msgid
from functools import partial
from urllib.parse import unquote, urlsplit

from backstay import __version__, errors
from backstay.backups.agent.alert_formats import Message, hook_request
from backstay.backups.agent.alert_receivers import Receiver
from backstay.https.loopback import is_loopback
from backstay.https.request import NoAnswer, exchange
from backstay.https.tls import Trust, client_context
from backstay.runtime.child_processes import environment_for
from backstay.runtime.clock import SystemClock
from backstay.runtime.workers import ThreadedWorkers
from backstay.telemetry.redaction import MASK

WAIT_SECONDS = 20.0
"""The overall timeout for one attempt to deliver a message to a receiver."""
_SENDMAIL_PATH = "/usr/sbin:/usr/lib:/usr/bin"
_SHORTEST_MASKED = 6
_MAIL_PORT = 25
_TLS_PORT = 465
"""The SMTP port that uses implicit TLS. Other ports use STARTTLS if the server offers it and is not on localhost."""


def send(receiver: Receiver, message: Message, environment: Mapping[str, str]) -> None:
    """Send `message` to `receiver`. Raises `AlertUnsent` if delivery fails."""
    if receiver.hook:
        _deliver_with_timeout(receiver, partial(_post, receiver, message, environment))
    elif receiver.command:
        _run(list(receiver.command), message.text, message, environment, receiver)
    else:
        _send_mail(receiver, message, environment)


def _deliver_with_timeout(receiver: Receiver, deliver: Callable[[], None]) -> None:
    """Call `deliver` with an overall timeout. A socket timeout is not sufficient because it resets with every byte that
    a slow server sends.
    """
    (problem,) = ThreadedWorkers().work({"alert": deliver}, WAIT_SECONDS).values()
    if isinstance(problem, errors.CopyLate):
        raise _unsent_error(receiver, f"the request timed out after {WAIT_SECONDS:g} seconds")
    if problem is not None:
        raise problem


def _post(receiver: Receiver, message: Message, environment: Mapping[str, str]) -> None:
    request = hook_request(receiver.service, receiver.hook, message, SystemClock().now())
    try:
        answer = exchange(
            "POST",
            request.address,
            request.body,
            {**request.headers, "User-Agent": f"backstay/{__version__}"},
            environment=environment,
        )
    except NoAnswer as problem:
        raise _unsent_error(receiver, str(problem)) from problem
    if not 200 <= answer.status < 300:
        raise _unsent_error(receiver, f"{answer.status} {answer.body[:200].decode(errors='replace').strip()}")


def _run(command: list[str], text: str, message: Message, environment: Mapping[str, str], receiver: Receiver) -> None:
    variables = {"BACKSTAY_CLUSTER": message.cluster, "BACKSTAY_ALERT_STATE": message.state}
    try:
        done = subprocess.run(
            command,
            input=text,
            env=environment_for(environment=environment) | variables,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=WAIT_SECONDS,
            check=False,
        )
    except subprocess.TimeoutExpired:
        # Do not chain this exception: its message includes the arguments, which may contain a token.
        raise _unsent_error(receiver, f"the command timed out after {WAIT_SECONDS:g} seconds") from None
    except OSError as problem:
        raise _unsent_error(receiver, problem.strerror or type(problem).__name__) from problem
    if done.returncode:
        stderr = done.stderr.strip().splitlines() or [f"the command exited with status {done.returncode}"]
        raise _unsent_error(receiver, stderr[-1])


def _send_mail(receiver: Receiver, message: Message, environment: Mapping[str, str]) -> None:
    user = environment.get("BACKSTAY_SMTP_USER", "")
    mail = EmailMessage()
    mail["Subject"] = message.subject
    mail["To"] = receiver.mail
    sender = receiver.sender or (user if "@" in user else f"backstay@{socket.gethostname()}")
    # Large providers reject email without Date and Message-ID headers, and not every server adds them.
    mail["Date"] = format_datetime(SystemClock().now())
    mail["Message-ID"] = make_msgid(domain=sender.rpartition("@")[2])
    mail["From"] = sender
    mail["Auto-Submitted"] = "auto-generated"
    mail.set_content(message.text)
    if receiver.server:
        _deliver_with_timeout(receiver, partial(_send_smtp, receiver, mail, receiver.server, environment))
        return
    program = shutil.which("sendmail", path=f"{environment.get('PATH', '')}:{_SENDMAIL_PATH}")
    if program is not None:
        try:
            envelope = ["-f", receiver.sender] if receiver.sender else []
            _run([program, "-i", "-t", *envelope], mail.as_string(), message, environment, receiver)
            return
        except errors.BackstayError:
            pass  # Fall back to the local mail server, because a sandboxed service cannot write to sendmail's queue.
    _deliver_with_timeout(receiver, partial(_send_smtp, receiver, mail, f"localhost:{_MAIL_PORT}", environment))


def _send_smtp(receiver: Receiver, mail: EmailMessage, server: str, environment: Mapping[str, str]) -> None:
    host, _, port = server.partition(":")
    user = environment.get("BACKSTAY_SMTP_USER", "")
    password = environment.get("BACKSTAY_SMTP_PASSWORD", "")
    try:
        with _connect(host, int(port or _MAIL_PORT)) as connection:
            connection.ehlo()
            is_private = is_loopback(host) or isinstance(connection, smtplib.SMTP_SSL)
            if connection.has_extn("starttls") and not is_private:
                # Without credentials, accept any certificate, because the alternative is to send the email in plain
                # text (opportunistic TLS, RFC 7435).
                connection.starttls(context=client_context(trust=Trust.SYSTEM if user and password else Trust.ANY))
                connection.ehlo()
                is_private = True
            if user and password:
                if not is_private:
                    raise _unsent_error(receiver, f"the password was not sent because {host} does not support TLS")
                connection.login(user, password)
            connection.send_message(mail)
    except smtplib.SMTPRecipientsRefused as problem:
        replies = (f"{code} {reply.decode(errors='replace')}" for code, reply in problem.recipients.values())
        raise _unsent_error(
            receiver, f"the SMTP server {server} rejected the address: {'; '.join(replies)}"
        ) from problem
    except (OSError, smtplib.SMTPException, ValueError) as problem:
        raise _unsent_error(receiver, f"the SMTP server {server} rejected the message: {problem}") from problem


def _connect(host: str, port: int) -> smtplib.SMTP:
    if port == _TLS_PORT:
        return smtplib.SMTP_SSL(host, port, timeout=WAIT_SECONDS, context=client_context())
    return smtplib.SMTP(host, port, timeout=WAIT_SECONDS)


def _unsent_error(receiver: Receiver, why: str) -> errors.BackstayError:
    return errors.AlertUnsent("the alert could not be sent", where=str(receiver), why=_masked(why, receiver))


def _masked(text: str, receiver: Receiver) -> str:
    """Mask the receiver's secrets in `text`, because servers and commands often quote a rejected request in their error
    messages.
    """
    url = urlsplit(receiver.hook)
    words = [url.path, url.query, *receiver.command[1:]]
    parts = [part for word in words for part in re.split("[/&=]", word)]
    for secret in sorted({*words, *parts, *map(unquote, parts)}, key=len, reverse=True):
        if len(secret) >= _SHORTEST_MASKED:
            text = text.replace(secret, MASK)
    return text
