"""The fence around a lab: a program in the lab can connect only to the lab's own servers.

When `backstay` runs in a lab, `__main__` enables the fence. `tools/launcher.py` makes the same check before it starts
etcdctl. If the kernel gives the lab its own network, nothing else can be reached anyway (`linux_namespaces`). Standard library
only.

    lab.json in the lab's directory:  {"ports": {"client": 41233, ...}, ...}
"""

import errno
import ipaddress
import json
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from backstay.https.loopback import is_loopback
from backstay.lab.isolation.addresses import Address
from backstay.lab.isolation.process_marks import belongs_to_lab
lazy from backstay import errors

FILE = "lab.json"


def enable(directory: str) -> None:
    """Restrict this process to servers that were started in the lab of `directory`. The restriction cannot be removed."""
    ports = own_ports(directory)

    def watch(event: str, arguments: tuple[Any, ...]) -> None:
        if event == "socket.connect" and isinstance(arguments[1], tuple):
            host, port = arguments[1][:2]
            if not is_own(host, port, ports, directory):
                raise ConnectionRefusedError(errno.ECONNREFUSED, refusal(host, port))
        elif event == "socket.getaddrinfo" and _is_name(arguments[0]):
            raise ConnectionRefusedError(errno.ECONNREFUSED, refusal(str(arguments[0]), 0))
        elif event == "socket.bind" and isinstance(arguments[1], tuple) and not is_loopback(arguments[1][0]):
            raise PermissionError(errno.EACCES, "lab servers may only listen on 127.0.0.1")
        elif event == "backstay.connect":
            host, port = arguments
            if is_own(host, port, ports, directory):
                return
            raise errors.EndpointUnreachable(
                refusal(host, port),
                next_step="use the address of the lab's etcd. To find it, run: grep listen-client "
                "etc/kubernetes/manifests/etcd.yaml",
            )

    sys.addaudithook(watch)


def own_ports(directory: str) -> frozenset[int]:
    """The ports of the lab's own servers."""
    try:
        return frozenset(json.loads((Path(directory) / FILE).read_bytes())["ports"].values())
    except OSError, ValueError, KeyError:
        return frozenset()


def is_own(host: str, port: int, ports: frozenset[int], directory: str) -> bool:
    """Whether an address belongs to the lab: one of `ports`, a port of a server in the lab, or a socket file in `directory`."""
    if port == 0:
        return Path(host).resolve().is_relative_to(Path(directory).parent)
    return is_loopback(host) and (port in ports or belongs_to_lab(port, directory))


def foreign_address(named: Iterable[Address], ports: frozenset[int], directory: str) -> Address | None:
    """The first of these addresses that does not belong to the lab."""
    return next((address for address in named if not is_own(address.host, address.port, ports, directory)), None)


def refusal(host: str, port: int) -> str:
    """Why a program may not connect to an address."""
    address = f"{host}:{port}" if port else host
    return f"{address} is not part of this lab and may be a real etcd, so no request was sent"


def server_refusal(found: Address) -> str:
    """Why a server was not started."""
    address = f"{found.host}:{found.port}" if found.port else found.host
    return f"{address} is not part of this lab; lab servers may only use 127.0.0.1"


def _is_name(host: object) -> bool:
    """Whether the host is a name that needs a DNS lookup."""
    text = host.decode(errors="replace") if isinstance(host, bytes) else host
    if not isinstance(text, str) or text in ("", "localhost"):
        return False
    try:
        ipaddress.ip_address(text.partition("%")[0])
    except ValueError:
        return True
    return False
