"""Finds the address at which other hosts reach this host, from the kernel's routing tables. `k0s_snap` calls this module.

/proc/net/route       Iface  Destination  Gateway   Flags ... Mask       addresses as hex, in the machine's byte order
/proc/net/fib_trie    |-- 10.0.0.7                                       each address of this host is `/32 host LOCAL`
                         /32 host LOCAL
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Network

from backstay.host.discovery.host_files import HostFiles

_LOCAL = re.compile(r"\|-- (\S+)\n\s*/32 host LOCAL")
_OF_PODS = ("cali", "cni", "docker", "dummy", "flannel", "kube-", "tunl", "veth", "vxlan")
"""Interfaces whose names begin like this belong to container networks, so their addresses are not addresses of the host."""


def addresses_in(table: str) -> list[str]:
    """This host's IPv4 addresses; `table` is the text of /proc/net/fib_trie."""
    return _LOCAL.findall(table)


def own_address(files: HostFiles) -> str:
    """The IPv4 address on the interface of the default route, else on the first interface; "" if it cannot be found."""
    try:
        rows = [line.split() for line in files.read("/proc/net/route").splitlines()[1:]]
        addresses = [IPv4Address(text) for text in addresses_in(files.read("/proc/net/fib_trie"))]
    except (OSError, ValueError):
        return ""
    usual = next((row[0] for row in rows if _number(row[1]) == 0), "")
    for network in _networks(sorted(rows, key=lambda row: row[0] != usual)):
        for address in addresses:
            if address in network and not address.is_loopback:
                return str(address)
    return ""


def _networks(rows: list[list[str]]) -> Iterator[IPv4Network]:
    for row in rows:
        if _number(row[7]) and not row[0].startswith(_OF_PODS):
            yield IPv4Network((_number(row[1]), str(IPv4Address(_number(row[7])))))


def _number(text: str) -> int:
    return int.from_bytes(bytes.fromhex(text), "little" if sys.byteorder == "little" else "big")
