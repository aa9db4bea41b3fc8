"""Extracts network addresses from a command line: the endpoints that etcdctl would connect to, and the addresses that a
server would listen on or connect to.

Flags can have the form `--name=value` or `--name value`, or be set through the environment variables that these tools
read. The lab's shell (`tools/launcher.py`) and kubelet use this module before they start a process. It depends only on
the standard library.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

DEFAULT_PORT = 2379

_URL = re.compile(r"(\w+)://(\[[^\]]*\]|[^:/,]*)(?::(\d+))?([^,]*)")
_PLAIN = re.compile(r"(?:^|(?<=[=,]))(\[[^\]]*\]|[\w.-]+):(\d+)(?=$|[,/])")
_ASKED = ("endpoints", "endpoint")
_MIRROR = "make-mirror"
"""The only etcdctl command that takes an address without a flag."""


class Address(NamedTuple):
    """A network address and the flag that specified it. For a Unix socket, `host` is the socket path and `port` is 0."""

    flag: str
    host: str
    port: int


def of_client(words: Iterable[str], environment: Mapping[str, str]) -> Iterator[Address]:
    """Yield the addresses that a client's arguments and environment variables specify."""
    arguments = list(words)
    for flag, value in _flags([*arguments, *_from(environment, "ETCDCTL_", "BACKSTAY_")]):
        if flag in _ASKED:
            yield from (_one(flag, element.strip()) for element in value.split(",") if element.strip())
        elif flag.startswith("discovery"):
            yield Address(flag, value, DEFAULT_PORT)
    if _MIRROR in arguments:
        for word in arguments[arguments.index(_MIRROR) + 1 :]:
            yield from _all(_MIRROR, word)


def of_server(words: Iterable[str], environment: Mapping[str, str]) -> Iterator[Address]:
    """Yield the addresses that a server is configured to listen on or connect to, including those in its configuration file."""
    for flag, value in _flags([*words, *_from(environment, "ETCD_")]):
        if flag == "config-file":
            yield from of_server(_configured(Path(value)), {})
        elif flag.startswith("discovery") and value and "://" not in value:
            yield Address(flag, value, DEFAULT_PORT)
        else:  # Unix sockets that the server creates itself are always allowed.
            yield from (address for address in _all(flag, value) if address.port or flag in _ASKED)


def opened(named: Iterable[Address]) -> frozenset[int]:
    """Return the ports that a server would listen on. The server is also allowed to connect to these ports."""
    return frozenset(address.port for address in named if address.flag.startswith("listen-") and address.port)


def _flags(words: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield `(name, value)` pairs for command-line flags that have a value, with the leading dashes removed. A word
    that does not belong to a flag has an empty name.
    """
    waiting = ""
    for word in words:
        if not word.startswith("-"):
            yield waiting, word
            waiting = ""
            continue
        name, equals, value = word.lstrip("-").partition("=")
        waiting = "" if equals else name
        if equals:
            yield name, value


def _from(environment: Mapping[str, str], *programs: str) -> Iterator[str]:
    for name, text in environment.items():
        for program in programs:
            if name.startswith(program):
                yield f"--{name.removeprefix(program).lower().replace('_', '-')}={text}"


def _configured(path: Path) -> Iterator[str]:
    """Yield the settings in an etcd configuration file as command-line flags."""
    try:
        lines = path.read_text(errors="replace").splitlines()
    except OSError:
        return
    for line in lines:
        name, _, value = line.partition(":")
        yield f"--{name.strip()}={value.strip().strip(chr(34) + chr(39))}"


def _one(flag: str, text: str) -> Address:
    """Parse an endpoint as etcd clients do, using port 2379 if no port is given."""
    scheme, separator, rest = text.partition(":")
    if separator and scheme in ("unix", "unixs"):
        return Address(flag, rest.removeprefix("//"), 0)
    found = next(_all(flag, text), None)
    return found or Address(flag, text, DEFAULT_PORT)


def _all(flag: str, text: str) -> Iterator[Address]:
    for scheme, host, port, rest in _URL.findall(text):
        if scheme in ("unix", "unixs"):
            yield Address(flag, f"{host}{f':{port}' if port else ''}{rest}", 0)
        else:
            yield Address(flag, host.strip("[]"), int(port or DEFAULT_PORT))
    for host, port in _PLAIN.findall(_URL.sub("", text)):
        yield Address(flag, host.strip("[]"), int(port))
