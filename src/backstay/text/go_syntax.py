"""Parses the text of a flag as Go does: booleans, numbers, durations, and URLs.

Every function returns the value, or raises `ValueError` with a reason for an error message.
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
    """An address to listen on or to connect to: a host and a port, or the path of a unix socket."""

    scheme: str
    host: str = ""
    port: int = 0
    path: str = ""

    @property
    def secure(self) -> bool:
        """Whether it uses TLS."""
        return self.scheme in ("https", "unixs")

    @property
    def text(self) -> str:
        """The URL as it is written."""
        if self.path:
            return f"{self.scheme}://{self.path}"
        return f"{self.scheme}://{f'[{self.host}]' if ':' in self.host else self.host}:{self.port}"


def switch(text: str) -> bool:
    """A boolean."""
    if text in TRUE_WORDS:
        return True
    if text in FALSE_WORDS:
        return False
    raise ValueError(f"{text!r} is not a valid boolean")


def signed(text: str) -> int:
    """A whole number of 64 bits."""
    body = text.lower().lstrip("+-")
    try:
        value = int(text, _BASES.get(body[:2], 10))
    except ValueError:
        raise ValueError(f"{text!r} is not an integer") from None
    if not -(1 << _SIGNED_BITS) <= value < 1 << _NUMBER_BITS:
        raise ValueError(f"{text!r} is out of range for a 64-bit integer")
    return value


def number(text: str) -> int:
    """A whole number of 64 bits that is not negative."""
    value = signed(text)
    if value < 0:
        raise ValueError(f"{text!r} must not be negative")
    return value


def duration(text: str) -> float:
    """The seconds in a duration such as `1h30m`."""
    return duration_seconds(text)


def words(text: str) -> tuple[str, ...]:
    """The words in a list with commas, in their order and without duplicates."""
    return tuple(dict.fromkeys(part for element in text.split(",") if (part := element.strip())))


def urls(text: str) -> tuple[Url, ...]:
    """The URLs in a list with commas, without duplicates, and sorted as in etcd."""
    found = {url(element.strip()) for element in text.split(",")}
    return tuple(sorted(found, key=lambda parsed: parsed.text))


def url(text: str) -> Url:
    """One address."""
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
    """Check that a URL can be listened on. As in etcd, it must have an IP address or localhost, and no other host name."""
    if address.path or address.host in ("localhost", ""):
        return address
    try:
        ipaddress.ip_address(address.host.partition("%")[0])
    except ValueError:
        raise ValueError(f"{address.text!r} must contain one of this host's IP addresses, not a host name") from None
    return address
