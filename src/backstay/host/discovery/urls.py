"""The addresses in etcd's settings. Pure. Accepts wrong addresses too, because doctor must describe them."""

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
    """The addresses in the flag `name`."""
    return [url for part in flags.get(name, "").split(",") if (url := part.strip())]


def initial_cluster(flags: Mapping[str, str]) -> list[tuple[str, str]]:
    """The names and peer addresses in --initial-cluster."""
    return [part.partition("=")[::2] for part in urls_of(flags, "initial-cluster") if "=" in part]


def listening(flags: Mapping[str, str]) -> Iterator[tuple[str, str, int]]:
    """The flag, the host and the port of each address on which etcd listens."""
    for name in LISTEN_FLAGS:
        for url in urls_of(flags, name) or urls_of(_DEFAULTS, name):
            if port := port_of(url):
                yield name, "127.0.0.1" if host_of(url) == "localhost" else host_of(url), port


def needs_socket(flags: Mapping[str, str], address: str, port: int) -> bool:
    """Whether etcd cannot start while another program listens at this address and port."""
    hosts = [host for _, host, own in listening(flags) if own == port]
    return any(host in (*EVERYWHERE, address) or address in EVERYWHERE for host in hosts)


def host_of(url: str) -> str:
    """The host of an address; "" if it has none."""
    try:
        return urlsplit(url).hostname or ""
    except ValueError:
        return ""


def port_of(url: str) -> int:
    """The port of an address; 0 if it has none."""
    try:
        return urlsplit(url).port or 0
    except ValueError:
        return 0


def is_address(host: str) -> bool:
    """Whether `host` is an IP address, and not a name."""
    try:
        ip_address(host.partition("%")[0])
    except ValueError:
        return False
    return True


def with_host(urls: str, old: str, new: str) -> str:
    """The addresses of a flag with the host `new` in place of `old`. 0.0.0.0 includes all other addresses."""
    old, new = (f"[{host}]" if ":" in host else host for host in (old, new))
    moved = [url.strip().replace(f"//{old}:", f"//{new}:") for url in urls.split(",")]
    return ",".join(dict.fromkeys([url for url in moved if "//0.0.0.0:" in url] or moved))


def own_address(flags: Mapping[str, str], addresses: frozenset[str]) -> str:
    """The IPv4 address of this host that etcd's settings contain, or else its only one; "" if several are possible."""
    candidates = [address for address in addresses if ":" not in address and not is_loopback(address)]
    named = [address for address in candidates if any(f"//{address}:" in value for value in flags.values())]
    return next((found[0] for found in (named, candidates) if len(found) == 1), "")


def absent_addresses(flags: Mapping[str, str], addresses: frozenset[str]) -> list[tuple[str, str]]:
    """The listen flags with an address that is not among the host's `addresses`. Empty if those are unknown."""
    hosts = ((name, host) for name, host, _ in listening(flags) if is_address(host) and addresses)
    present = {*addresses, *EVERYWHERE}
    return [
        (name, host)
        for name, host in hosts
        if not is_loopback(host) and str(ip_address(host.partition("%")[0])) not in present
    ]
