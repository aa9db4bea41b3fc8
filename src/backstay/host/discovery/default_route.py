"""Finds the address at which other hosts reach this host, from the kernel's routing tables.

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
"""Interfaces whose names begin like this belong to container networks, so their addresses are not addresses of the host."""
_SIOCGIFADDR, _IFREQ_BYTES, _ADDRESS_IN_IFREQ = 0x8915, 40, slice(20, 24)
"""See netdevice(7)."""


def addresses_in(table: str) -> list[str]:
    """This host's IPv4 addresses; `table` is the text of /proc/net/fib_trie."""
    return _LOCAL.findall(table)


def own_address(files: HostFiles) -> str:
    """The IPv4 address on the interface of the default route, else on the first interface; "" if it cannot be found."""
    rows = [row for row in _routes(files) if not row[0].startswith(_OF_PODS)]
    usual = next((row[0] for row in rows if _number(row[1]) == 0), "")
    return _address_in(sorted(rows, key=lambda row: row[0] != usual), files)


def first_address(files: HostFiles, skipped: tuple[str, ...]) -> str:
    """The primary IPv4 address of the first interface that has one, and whose name does not begin like one of `skipped`.

    Only the kernel can tell a secondary address, such as a virtual one. Below another root, the routing tables have to do.
    """
    if files.root != Path("/"):
        rows = [row for row in _routes(files) if not row[0].startswith(skipped)]
        return _address_in(sorted(rows, key=lambda row: _index_of(row[0], files)), files)
    names = (name for _, name in sorted(socket.if_nameindex()) if not name.startswith(skipped))
    return next((str(found) for found in map(_primary_address, names) if found and not found.is_loopback), "")


def local_addresses(files: HostFiles) -> list[str]:
    """The IPv4 addresses of this host; none if they cannot be read."""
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
    """This host's address in the first of these routes that has one."""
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
