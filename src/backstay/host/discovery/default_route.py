"""Determines the address at which other hosts can reach this host, using the kernel's routing tables.

/proc/net/route       Iface  Destination  Gateway   Flags ... Mask       addresses as hex, in the machine's byte order
/proc/net/fib_trie    |-- 10.0.0.7                                       each address of this host is `/32 host LOCAL`
                         /32 host LOCAL
"""

import fcntl
import re
import socket
import sys
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

from backstay.host.discovery.host_files import HostFiles

_LOCAL = re.compile(r"\|-- (\S+)\n\s*/32 host LOCAL")
_OF_PODS = ("cali", "cni", "docker", "dummy", "flannel", "kube-", "tunl", "veth", "vxlan")
"""Name prefixes of container network interfaces, whose addresses are not host addresses."""
_SIOCGIFADDR, _IFREQ_BYTES, _ADDRESS_IN_IFREQ = 0x8915, 40, slice(20, 24)
"""The ioctl request and `ifreq` layout for reading an interface's address; see netdevice(7)."""


def addresses_in(table: str) -> list[str]:
    """Extract this host's IPv4 addresses from `table`, the contents of `/proc/net/fib_trie`."""
    return _LOCAL.findall(table)


def own_address(files: HostFiles) -> str:
    """Return the IPv4 address of the default route's interface, falling back to the first interface. Return an empty
    string if none is found.
    """
    rows = [row for row in _routes(files) if not row[0].startswith(_OF_PODS)]
    usual = next((row[0] for row in rows if _number(row[1]) == 0), "")
    return _address_in(sorted(rows, key=lambda row: row[0] != usual), files)


def first_address(files: HostFiles, skipped: tuple[str, ...]) -> str:
    """Return the first primary IPv4 address that is not a loopback address, or an empty string if there is none.
    Interfaces whose names start with a prefix in `skipped` are ignored.

    The kernel is queried directly, because only it can distinguish primary addresses from secondary ones such as
    virtual IPs. If the host's files are mounted somewhere other than `/`, its routing tables are used instead.
    """
    if files.root != Path("/"):
        rows = [row for row in _routes(files) if not row[0].startswith(skipped)]
        return _address_in(sorted(rows, key=lambda row: _index_of(row[0], files)), files)
    names = (name for _, name in sorted(socket.if_nameindex()) if not name.startswith(skipped))
    return next((str(found) for found in map(_primary_address, names) if found and not found.is_loopback), "")


def local_addresses(files: HostFiles) -> list[str]:
    """Return this host's IPv4 addresses, or an empty list if they cannot be read."""
    try:
        return addresses_in(files.read("/proc/net/fib_trie"))
    except OSError, ValueError:
        return []


def _routes(files: HostFiles) -> list[list[str]]:
    try:
        return [line.split() for line in files.read("/proc/net/route").splitlines()[1:]]
    except OSError, ValueError:
        return []


def _address_in(rows: list[list[str]], files: HostFiles) -> str:
    """Return the first non-loopback address of this host that is in the network of one of these routes. The routes are
    tried in order.
    """
    addresses = [address for address in map(IPv4Address, local_addresses(files)) if not address.is_loopback]
    return next((str(address) for network in _networks(rows) for address in addresses if address in network), "")


def _index_of(interface: str, files: HostFiles) -> int:
    try:
        return int(files.read(f"/sys/class/net/{interface}/ifindex"))
    except OSError, ValueError:
        return 0


def _primary_address(interface: str) -> IPv4Address | None:
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            request = fcntl.ioctl(probe, _SIOCGIFADDR, interface.encode().ljust(_IFREQ_BYTES, b"\0"))
    except OSError:
        return None
    return IPv4Address(request[_ADDRESS_IN_IFREQ])


def _networks(rows: list[list[str]]) -> Iterator[IPv4Network]:
    for row in rows:
        if _number(row[7]):
            yield IPv4Network((_number(row[1]), str(IPv4Address(_number(row[7])))))


def _number(text: str) -> int:
    return int.from_bytes(bytes.fromhex(text), "little" if sys.byteorder == "little" else "big")
