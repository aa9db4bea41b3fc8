"""Value types that describe how to connect to etcd: endpoints, credentials and options.

This module does not open files or resolve hostnames. Secrets are omitted from `repr`.
"""

import contextlib
import re
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Literal
from urllib.parse import urlsplit

from backstay import errors
from backstay.telemetry.redaction import register_secret
lazy from backstay.etcd import timeouts

DEFAULT_PORT = 2379
CONTAINER_DOMAIN = ".docker.internal"
"""A hostname suffix for containers on this host. `NAME.docker.internal` resolves to the current address of the container NAME."""

Scheme = Literal["http", "https", "unix", "unixs"]

_MISTYPED = re.compile(
    r"(?:(?P<scheme>[A-Za-z][A-Za-z0-9+.-]*)(?::/+|//+)|https?:)?(?:[^@/\s]*@)?"
    r"(?P<host>\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+)(?::(?P<port>\d{1,5}))?(?:[/?#].*)?"
)
_BRACKETED_NAME = re.compile(r"^\[([A-Za-z0-9._-]+)\]")
"""Matches a hostname or IPv4 address in brackets, such as `[10.0.0.11]:2379`. Go accepts this form, but Python allows
brackets only around IPv6 addresses.
"""
_IPV6 = re.compile(r"\[(?:[0-9A-Fa-f.]*:){2,}[0-9A-Fa-f.]*(?:%[A-Za-z0-9_.\-]+)?\]")
_HOST_PATTERN = re.compile(r"[A-Za-z0-9._\-]+|[0-9A-Fa-f:.]+(%[A-Za-z0-9_.\-]+)?")


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The address of an etcd member. For the `unix` and `unixs` schemes, `host` is the socket path and `port` is 0."""

    scheme: Scheme
    host: str
    port: int = DEFAULT_PORT

    @classmethod
    def parse(cls, text: str, *, default_scheme: Scheme = "http") -> Endpoint:
        """Parse an endpoint in any format that etcdctl accepts: `HOST`, `HOST:PORT`, `http[s]://HOST[:PORT]` or
        `unix[s]:PATH`.

        Raises `Usage` if `text` is invalid.
        """
        stripped = text.strip()
        written, separator, rest = stripped.partition("://")
        if not separator:
            written, separator, rest = stripped.partition(":")
            if written.lower() not in ("unix", "unixs"):
                written, rest = default_scheme, stripped
        scheme = written.lower()  # Schemes are case-insensitive (RFC 3986).
        if scheme in ("unix", "unixs"):
            if not rest:
                raise _bad_endpoint(text, "the socket path is missing")
            return cls("unix" if scheme == "unix" else "unixs", rest, 0)
        rest = _BRACKETED_NAME.sub(r"\1", rest)
        if _has_needless_brackets(written + rest):
            raise _bad_endpoint(text, "brackets are only allowed around an IPv6 address")
        if scheme not in ("http", "https"):
            raise _bad_endpoint(text, f"the scheme `{scheme}` is not one of http, https, unix, unixs")
        try:
            parts = urlsplit(f"//{rest}")
            host, port = parts.hostname, parts.port
        except ValueError as problem:
            raise _bad_endpoint(text, str(problem)) from problem
        if parts.path not in ("", "/") or parts.query or parts.fragment or parts.username is not None:
            raise _bad_endpoint(text, "only a host and a port may follow the scheme")
        if not host or not _HOST_PATTERN.fullmatch(host):
            raise _bad_endpoint(text, "the host is missing or contains invalid characters")
        if port == 0:
            raise _bad_endpoint(text, "the port must be between 1 and 65535")
        return cls("https" if scheme == "https" else "http", host, DEFAULT_PORT if port is None else port)

    @property
    def is_tls(self) -> bool:
        """Whether the connection is encrypted."""
        return self.scheme in ("https", "unixs")

    @property
    def is_unix(self) -> bool:
        """Whether the address is a Unix socket."""
        return self.scheme in ("unix", "unixs")

    @property
    def address(self) -> str:
        """The address as `HOST:PORT`, with an IPv6 host in brackets, or the socket path."""
        if self.is_unix:
            return self.host
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def target(self) -> str:
        """The address as a gRPC target string."""
        return f"unix:{self.host}" if self.is_unix else f"dns:///{self.address}"

    def __str__(self) -> str:
        return f"{self.scheme}:{self.host}" if self.is_unix else f"{self.scheme}://{self.address}"


def share_an_endpoint(urls: Iterable[str], others: Iterable[str]) -> bool:
    """Check whether two lists of URLs have an endpoint in common after normalisation. An address without a scheme
    matches both http and https.
    """
    return not _meanings(urls).isdisjoint(_meanings(others))


def _meanings(urls: Iterable[str]) -> set[Endpoint]:
    found: set[Endpoint] = set()
    for url in urls:
        with contextlib.suppress(errors.BackstayError):  # Ignore invalid URLs, which a misconfigured etcd may have.
            found |= {Endpoint.parse(url), Endpoint.parse(url, default_scheme="https")}
    return {replace(each, host="127.0.0.1") if each.host == "localhost" else each for each in found}


def _has_needless_brackets(text: str) -> bool:
    """Check whether `text` contains brackets other than around an IPv6 address. Go prints lists in brackets, and users
    often copy them.
    """
    without = _IPV6.sub("", text)
    return "[" in without or "]" in without


def _bad_endpoint(text: str, why: str) -> errors.BackstayError:
    better = meant_endpoint(text)
    step = f"use `{better}`" if better else "specify an endpoint such as `https://127.0.0.1:2379`"
    return errors.Usage(f"`{text}` is not a valid endpoint", why=why, next_step=step)


def meant_endpoint(text: str) -> str:
    """Guess the intended endpoint for a mistyped one such as `https//10.0.0.11:2379`, or return an empty string if
    there is no good guess.

    A non-empty result is always accepted by `Endpoint.parse`.
    """
    plain = text.strip(" \t\r\n\"'<>`\u201c\u201d\u2018\u2019")
    if _has_needless_brackets(plain):
        plain = plain.replace("[", "").replace("]", "")
    if plain != text.strip():
        try:
            Endpoint.parse(plain)
            return plain
        except errors.BackstayError:
            return meant_endpoint(plain)
    found = _MISTYPED.fullmatch(text.strip())
    if found is None:
        return ""
    scheme = "http" if (found["scheme"] or "").lower() == "http" else "https"
    better = f"{scheme}://{found['host']}:{found['port'] or DEFAULT_PORT}"
    try:
        return "" if better == text.strip() else str(Endpoint.parse(better))
    except errors.BackstayError:
        return ""


@dataclass(frozen=True, slots=True)
class Credentials:
    """The client's credentials and trusted CA. The paths refer to PEM files, which are read when connecting.

    `token` is an etcd auth token and cannot be combined with `user`. `insecure_skip_tls_verify` disables server
    certificate verification. With `insecure_transport`, endpoints without a scheme use http even if certificates are
    given.
    """

    cacert: str = ""
    cert: str = ""
    key: str = field(default="", repr=False)
    user: str = ""
    password: str = field(default="", repr=False)
    token: str = field(default="", repr=False)
    server_name: str = ""
    insecure_skip_tls_verify: bool = False
    insecure_transport: bool = False

    def __post_init__(self) -> None:
        register_secret(self.password, self.token)
        if bool(self.cert) != bool(self.key):
            given, missing = ("--cert", "--key") if self.cert else ("--key", "--cert")
            raise errors.Usage(
                f"{given} was specified without {missing}",
                why="a client certificate and its private key must be specified together",
                next_step=f"add {missing} or omit {given}",
            )
        if self.user and self.token:
            raise errors.Usage("a user name and a token cannot be used together", next_step="omit one of them")
        if self.password and not self.user:
            raise errors.Usage(
                "a password was specified without a user name", next_step="specify the user name with --user"
            )

    def with_defaults(self, defaults: Credentials) -> Credentials:
        """Return these credentials, taking the CA, client certificate, key and server name from `defaults` where they
        are not set.
        """
        identity = self if self.cert else defaults
        return replace(
            self,
            cacert=self.cacert or defaults.cacert,
            cert=identity.cert,
            key=identity.key,
            server_name=self.server_name or defaults.server_name,
        )

    def without_login(self) -> Credentials:
        """Return these credentials without the user, password and token. Authentication requires quorum, whereas some
        requests do not.
        """
        return replace(self, user="", password="", token="")

    @property
    def wants_tls(self) -> bool:
        """Whether endpoints without a scheme default to https."""
        return not self.insecure_transport and bool(self.cacert or self.cert or self.insecure_skip_tls_verify)


NO_CREDENTIALS = Credentials()


@dataclass(frozen=True, slots=True)
class ConnectionOptions:
    """The configuration of an etcd client. At least one endpoint is required. Timeouts are in seconds, and their
    defaults are defined in `timeouts.py`.
    """

    endpoints: tuple[Endpoint, ...]
    credentials: Credentials = Credentials()
    dial_timeout_seconds: float = timeouts.DIAL
    command_timeout_seconds: float = timeouts.COMMAND
    long_timeout_seconds: float = timeouts.LONG
    idle_timeout_seconds: float = timeouts.STREAM_IDLE
    watch_resume_seconds: float = timeouts.WATCH_RESUME
    keepalive_interval_seconds: float = timeouts.KEEPALIVE_INTERVAL
    keepalive_timeout_seconds: float = timeouts.KEEPALIVE_TIMEOUT
    requires_leader: bool = False
    """Whether a member without a leader should reject calls and cancel watches instead of waiting for a leader."""
    waits_for_ready: bool = False
    """Whether a call keeps trying an unreachable member until the call's deadline, even if there is only one endpoint.
    The client waits only if at least one member has responded before.
    """

    def __post_init__(self) -> None:
        if not self.endpoints:
            raise errors.Usage(
                "no endpoint was specified", next_step="add --endpoints with the address of an etcd member"
            )
        for name in ("dial_timeout", "command_timeout", "long_timeout", "idle_timeout", "watch_resume"):
            if getattr(self, f"{name}_seconds") <= 0:
                special = {"watch_resume": "watch resume timeout", "long_timeout": "timeout for long requests"}
                words = special.get(name, name.replace("_", " "))
                raise errors.Usage(f"the {words} must be greater than 0 seconds")

    @classmethod
    def of(cls, endpoints: Iterable[str], credentials: Credentials | None = None) -> ConnectionOptions:
        """Create options with the default timeouts. Endpoints without a scheme use https if the credentials require TLS."""
        credentials = credentials or Credentials()
        scheme: Scheme = "https" if credentials.wants_tls else "http"
        return cls(tuple(Endpoint.parse(text, default_scheme=scheme) for text in endpoints), credentials)

    def only(self, endpoint: Endpoint) -> ConnectionOptions:
        """Return these options restricted to a single endpoint."""
        return replace(self, endpoints=(endpoint,))

    def seconds(self, deadline: timeouts.Deadline) -> float:
        """Return the configured timeout for `deadline`, in seconds."""
        return {
            timeouts.Deadline.COMMAND: self.command_timeout_seconds,
            timeouts.Deadline.LONG: max(self.long_timeout_seconds, self.command_timeout_seconds),
            timeouts.Deadline.IDLE: self.idle_timeout_seconds,
        }[deadline]
