"""Parses flag values much as Go does: booleans, numbers, durations and URLs.

Each parser returns the value or raises `ValueError` with a reason suitable for an error message.
"""

import ipaddress
from typing import NamedTuple
from urllib.parse import urlsplit

from backstay.text.values import duration_seconds

TRUE_WORDS = ("1", "t", "T", "true", "TRUE", "True")
FALSE_WORDS = ("0", "f", "F", "false", "FALSE", "False")
_NUMBER_BITS = 64
_SIGNED_BITS = 63
_BASES = {"0x": 16, "0b": 2, "0o": 8}


class Url(NamedTuple):
    """An address to listen on or connect to: either a host and port, or the path of a Unix socket."""

    scheme: str
    host: str = ""
    port: int = 0
    path: str = ""

    @property
    def secure(self) -> bool:
        """Whether the URL's scheme uses TLS."""
        return self.scheme in ("https", "unixs")

    @property
    def text(self) -> str:
        """The URL as a string."""
        if self.path:
            return f"{self.scheme}://{self.path}"
        return f"{self.scheme}://{f'[{self.host}]' if ':' in self.host else self.host}:{self.port}"


def switch(text: str) -> bool:
    """Parse a boolean."""
    if text in TRUE_WORDS:
        return True
    if text in FALSE_WORDS:
        return False
    raise ValueError(f"{text!r} is not a valid boolean")


def signed(text: str) -> int:
    """Parse a 64-bit integer."""
    body = text.lower().lstrip("+-")
    try:
        value = int(text, _BASES.get(body[:2], 10))
    except ValueError:
        raise ValueError(f"{text!r} is not an integer") from None
    if not -(1 << _SIGNED_BITS) <= value < 1 << _NUMBER_BITS:
        raise ValueError(f"{text!r} is out of range for a 64-bit integer")
    return value


def number(text: str) -> int:
    """Parse a non-negative 64-bit integer."""
    value = signed(text)
    if value < 0:
        raise ValueError(f"{text!r} must not be negative")
    return value


def duration(text: str) -> float:
    """Parse a duration such as `1h30m` and return it in seconds."""
    return duration_seconds(text)


def words(text: str) -> tuple[str, ...]:
    """Parse a comma-separated list, preserving the order and removing duplicates."""
    return tuple(dict.fromkeys(part for element in text.split(",") if (part := element.strip())))


def urls(text: str) -> tuple[Url, ...]:
    """Parse a comma-separated list of URLs. Duplicates are removed and the result is sorted, as in etcd."""
    found = {url(element.strip()) for element in text.split(",")}
    return tuple(sorted(found, key=lambda parsed: parsed.text))


def url(text: str) -> Url:
    """Parse a single HTTP, HTTPS or Unix socket URL."""
    scheme, mark, rest = text.partition("://")
    if not mark or scheme not in ("http", "https", "unix", "unixs"):
        raise ValueError(f"{text!r} does not begin with http://, https://, unix:// or unixs://")
    if scheme.startswith("unix"):
        if not rest:
            raise ValueError(f"{text!r} does not contain a socket path")
        return Url(scheme, path=rest)
    parts = urlsplit(text)
    try:
        host, port = parts.hostname, parts.port
    except ValueError as problem:
        raise ValueError(f"{text!r} does not contain a valid port: {problem}") from None
    if port is None or "@" in parts.netloc:
        raise ValueError(f"{text!r} is not in the format {scheme}://HOST:PORT")
    if parts.path or parts.query or parts.fragment:
        raise ValueError(f"{text!r} must not contain anything after the port")
    return Url(scheme, host or "", port)


def binding(address: Url) -> Url:
    """Check that a URL is a valid listen address. As in etcd, the host must be an IP address or `localhost`, not
    another host name.
    """
    if address.path or address.host in ("localhost", ""):
        return address
    try:
        ipaddress.ip_address(address.host.partition("%")[0])
    except ValueError:
        raise ValueError(f"{address.text!r} must contain one of this host's IP addresses, not a host name") from None
    return address
