"""Parse the `alert` setting in backstay.toml, which specifies where alerts are sent.

    ops@example.org                            email; each comma-separated address is a separate receiver
    ops@example.org?smtp=mail.example.org:587  email via this server; `from=etcd@example.org` sets the sender
    https://hooks.example.org/services/T0/B1   a JSON webhook for Slack, Mattermost, Teams or Discord
    https://ntfy.sh/TOPIC                      a `Service` that is recognised by its URL
    ntfy+https://push.example.org/TOPIC        an explicitly named `Service`
    /usr/local/bin/page-somebody --urgent      a command that receives the text on standard input
    file:/etc/backstay/alert-1.secret          a file that contains any of the above; see `alert_references`

Messages show only the host name of a URL because the rest may contain a secret.
"""

import hashlib
import re
import shlex
from collections.abc import Iterable
from dataclasses import dataclass, replace
from enum import Enum
from urllib.parse import unquote, urlsplit

VARIABLE = "BACKSTAY_ALERT"
"""The environment variable that overrides the `alert` setting."""
NO_ALERT = "alerting is not configured; set `alert` in backstay.toml"
_ADDRESS = r"[^@\s/?:,<>]+@[^@\s/?:,<>]+"
_MAIL = re.compile(rf"(?:mailto:)?(?P<address>{_ADDRESS}(?:\s*,\s*{_ADDRESS})*)(?:\?(?P<options>.*))?")
_SERVER = re.compile(r"[^\s:/]+(?::[0-9]{1,5})?")
_HEARTBEATS = re.compile(r"/api/push/|//cronitor\.link/|/api/v1/heartbeat/|//heartbeat\.uptimerobot\.com/")
"""Matches the heartbeat URLs of Uptime Kuma, Cronitor, Better Stack and UptimeRobot, which expect a request after each
successful backup.
"""
_HOOK = re.compile(r"(?:(?P<service>[a-z]+)\+)?(?P<address>https?://.*)", re.DOTALL)


class Service(Enum):
    """The supported webhook services. `CHAT` is a generic chat service that accepts JSON with a text field."""

    CHAT = "chat"
    ALERTMANAGER = "alertmanager"
    HEALTHCHECKS = "healthchecks"
    NTFY = "ntfy"


_ADDRESSES = {
    Service.ALERTMANAGER: re.compile(r"/api/v2/alerts/?$"),
    Service.HEALTHCHECKS: re.compile(r"//hc-ping\.com/|/ping/(?:[0-9a-f]{8}-[0-9a-f-]{27}|[\w-]{22}/[\w-]+)"),
    Service.NTFY: re.compile(r"//ntfy\."),
}


@dataclass(frozen=True, slots=True)
class Receiver:
    """An alert receiver parsed from the `alert` setting. Exactly one of `mail`, `hook` and `command` is set.

    For email, `server` is the SMTP server's `HOST[:PORT]` and `sender` is the From address. For a webhook, `service`
    selects the request format.
    """

    mail: str = ""
    hook: str = ""
    command: tuple[str, ...] = ()
    server: str = ""
    sender: str = ""
    service: Service = Service.CHAT

    @property
    def digest(self) -> str:
        """A hash that identifies the receiver's files in the state directory without revealing its address."""
        return hashlib.sha256(repr((self.mail, self.hook, self.command)).encode()).hexdigest()[:16]

    def __str__(self) -> str:
        return self.mail or urlsplit(self.hook).hostname or " ".join(self.command[:1])


def read_receiver(text: str) -> Receiver:
    """Parse one value of the `alert` setting. Raises `ValueError` if the value is invalid."""
    text = text.strip()
    if hook := _HOOK.fullmatch(text):
        if not _is_webhook_url(hook["address"]):
            raise ValueError(
                "a webhook URL must have the form https://hooks.example.org/PATH and must not contain a user name"
            )
        if _HEARTBEATS.search(text):
            raise ValueError(
                "this is a heartbeat URL, which expects a request after each successful backup, but alerts are sent "
                "only when there is a problem"
            )
        return Receiver(hook=hook["address"], service=_service(hook["service"], hook["address"]))
    if text.startswith("/"):
        return Receiver(command=tuple(shlex.split(text)))
    found = _MAIL.fullmatch(text)
    if found is None:
        raise ValueError("the value must be an email address, an https:// URL or the absolute path of an executable")
    # Parse the query manually, because form decoding would turn a `+` in an email address into a space.
    pairs = (option.partition("=") for option in (found["options"] or "").split("&") if option)
    options = {name: unquote(value) for name, _, value in pairs}
    patterns = {"smtp": _SERVER.pattern, "from": _ADDRESS}
    if not all(name in patterns and re.fullmatch(patterns[name], value) for name, value in options.items()):
        raise ValueError(
            "an email address supports only the parameters `?smtp=HOST:PORT&from=ADDRESS`, both of which are optional"
        )
    return Receiver(mail=found["address"], server=options.get("smtp", ""), sender=options.get("from", ""))


def read_receivers(settings: Iterable[str]) -> tuple[Receiver, ...]:
    """Parse the `alert` values into receivers. Each email address becomes its own receiver because a mail server can
    reject addresses individually.

    Raises `ValueError` if a value is invalid.
    """
    parsed = map(read_receiver, settings)
    separate = (replace(one, mail=address.strip()) for one in parsed for address in one.mail.split(","))
    return tuple(dict.fromkeys(separate))


def _is_webhook_url(address: str) -> bool:
    try:
        parts = urlsplit(address)
    except ValueError:  # Its message quotes the URL, which may contain a secret.
        return False
    return bool(parts.hostname) and parts.username is None


def _service(named: str | None, address: str) -> Service:
    if named is None:
        return next((service for service, pattern in _ADDRESSES.items() if pattern.search(address)), Service.CHAT)
    known = [service.value for service in Service]
    if named not in known:
        raise ValueError(f"the prefix before `+` must be one of {', '.join(known)}")
    return Service(named)


_WHOLE_PATH = "specify the absolute path of the executable, such as /usr/local/bin/page-oncall"


def meant_receiver(text: str) -> str:
    """Suggest a correction for an `alert` value that `read_receiver` rejected."""
    text = text.strip()
    if _HEARTBEATS.search(text):
        return (
            "specify an email address instead. To keep using the heartbeat URL, set up a separate timer that "
            "requests the URL whenever `backstay status` exits with status 0"
        )
    if "$" in text:
        return f"set the address in the environment variable {VARIABLE} and remove `alert`"
    if text.startswith(("smtp:", "smtps:")) or "?" in text:
        return 'use "ops@example.org?smtp=mail.example.org:587" and set BACKSTAY_SMTP_USER and BACKSTAY_SMTP_PASSWORD'
    if re.match(r"[\w./~-]+\s", text) and "<" not in text:
        return _WHOLE_PATH
    if "://" in text:
        return "use the https:// webhook URL provided by your chat service"
    if re.match(r"[\w-]+(?:\.[\w-]+)+/", text):
        return "prefix the address with https://"
    if "@" not in text and re.search(r"[\s/.]", text):
        return _WHOLE_PATH
    return 'specify an email address such as "ops@example.org"'
