"""Finds the local addresses on which a server is listening, using the kernel's TCP socket tables."""

import ipaddress
from pathlib import Path

_TABLES = ("tcp", "tcp6")
_LISTENING = "0A"


def addresses_with_server(port: int, net: Path = Path("/proc/net")) -> tuple[str, ...]:
    """Return `HOST:PORT` for every socket listening on `port`, with IPv6 addresses in brackets. The result is empty if
    `/proc` is unavailable.
    """
    found = []
    for table in _TABLES:
        try:
            lines = (net / table).read_text(encoding="ascii").splitlines()[1:]
        except OSError:
            continue
        for line in lines:
            local, _, state = line.split()[1:4]
            address, _, number = local.partition(":")
            if state == _LISTENING and int(number, 16) == port:
                host = _address(address)
                found.append(f"[{host}]:{port}" if host.version == 6 else f"{host}:{port}")
    return tuple(dict.fromkeys(found))


def _address(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    """Parse an IP address in the kernel's hex format, in which each four-byte word is little-endian."""
    words = [bytes.fromhex(text[start : start + 8])[::-1] for start in range(0, len(text), 8)]
    return ipaddress.ip_address(b"".join(words))
