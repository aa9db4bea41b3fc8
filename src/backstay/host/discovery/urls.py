"""Helpers for the URLs in etcd's settings. They tolerate invalid URLs so that `doctor` can report them, and they do no I/O."""

from collections.abc import Iterator, Mapping
from ipaddress import ip_address
from urllib.parse import urlsplit

from backstay.https.loopback import is_loopback

LISTEN_FLAGS = ("listen-client-urls", "listen-peer-urls", "listen-metrics-urls")
ADVERTISED = "initial-advertise-peer-urls"
DEFAULT_PEER_URL = "http://localhost:2380"
EVERYWHERE = ("0.0.0.0", "::", "")

_DEFAULTS = {"listen-client-urls": "http://localhost:2379", "listen-peer-urls": DEFAULT_PEER_URL}


def urls_of(flags: Mapping[str, str], name: str) -> list[str]:
    """Return the comma-separated URLs in the flag `name`."""
    return [url for part in flags.get(name, "").split(",") if (url := part.strip())]


def initial_cluster(flags: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return the (member name, peer URL) pairs in `--initial-cluster`."""
    return [part.partition("=")[::2] for part in urls_of(flags, "initial-cluster") if "=" in part]


def listening(flags: Mapping[str, str]) -> Iterator[tuple[str, str, int]]:
    """Yield (flag, host, port) for each address on which etcd listens."""
    for name in LISTEN_FLAGS:
        for url in urls_of(flags, name) or urls_of(_DEFAULTS, name):
            if port := port_of(url):
                yield name, "127.0.0.1" if host_of(url) == "localhost" else host_of(url), port


def needs_socket(flags: Mapping[str, str], address: str, port: int) -> bool:
    """Check whether a socket listening on `address` and `port` would conflict with one of etcd's listen addresses."""
    hosts = [host for _, host, own in listening(flags) if own == port]
    return any(host in (*EVERYWHERE, address) or address in EVERYWHERE for host in hosts)


def host_of(url: str) -> str:
    """Return the host part of a URL, or an empty string if it has none."""
    try:
        return urlsplit(url).hostname or ""
    except ValueError:
        return ""


def port_of(url: str) -> int:
    """Return the port of a URL, or 0 if it has none."""
    try:
        return urlsplit(url).port or 0
    except ValueError:
        return 0


def is_address(host: str) -> bool:
    """Check whether `host` is an IP address rather than a hostname."""
    try:
        ip_address(host.partition("%")[0])
    except ValueError:
        return False
    return True


def with_host(urls: str, old: str, new: str) -> str:
    """Replace host `old` with `new` in a comma-separated list of URLs. If the list then contains URLs with the wildcard
    address 0.0.0.0, drop all other URLs, because the wildcard covers every address.
    """
    old, new = (f"[{host}]" if ":" in host else host for host in (old, new))
    moved = [url.strip().replace(f"//{old}:", f"//{new}:") for url in urls.split(",")]
    return ",".join(dict.fromkeys([url for url in moved if "//0.0.0.0:" in url] or moved))


def own_address(flags: Mapping[str, str], addresses: frozenset[str]) -> str:
    """Return this host's IPv4 address, ignoring loopback addresses. If the host has several, use the one that appears
    in etcd's settings. Return an empty string if there is no unambiguous choice.
    """
    candidates = [address for address in addresses if ":" not in address and not is_loopback(address)]
    named = [address for address in candidates if any(f"//{address}:" in value for value in flags.values())]
    return next((found[0] for found in (named, candidates) if len(found) == 1), "")


def absent_addresses(flags: Mapping[str, str], addresses: frozenset[str]) -> list[tuple[str, str]]:
    """Return (flag, address) for each IP address that etcd is configured to listen on but that is not in the host's
    `addresses`. Loopback and wildcard addresses are ignored. The result is empty if the host's addresses are unknown.
    """
    hosts = ((name, host) for name, host, _ in listening(flags) if is_address(host) and addresses)
    present = {*addresses, *EVERYWHERE}
    return [
        (name, host)
        for name, host in hosts
        if not is_loopback(host) and str(ip_address(host.partition("%")[0])) not in present
    ]
