"""A connection filter that allows processes in a lab to connect only to the lab's own servers.

`__main__` enables the filter for most commands in a lab, and `tools/launcher.py` performs the same check before it
starts etcdctl. If the lab has its own network namespace, other servers are unreachable anyway (see `linux_namespaces`).
This module does not need third-party packages.

    lab.json in the lab's directory:  {"ports": {"client": 21233, ...}, ...}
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
    """Restrict this process to connecting to servers that were started in the lab at `directory`. The restriction
    cannot be removed.
    """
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
    """Return the ports allocated to the lab's servers."""
    try:
        return frozenset(json.loads((Path(directory) / FILE).read_bytes())["ports"].values())
    except OSError, ValueError, KeyError:
        return frozenset()


def is_own(host: str, port: int, ports: frozenset[int], directory: str) -> bool:
    """Check whether an address belongs to the lab. A TCP address must be on the loopback interface, and its port must
    either be in `ports` or have a lab process listening on it. A Unix socket must be inside the lab's directory.
    """
    if port == 0:
        return Path(host).resolve().is_relative_to(Path(directory).parent)
    return is_loopback(host) and (port in ports or belongs_to_lab(port, directory))


def foreign_address(named: Iterable[Address], ports: frozenset[int], directory: str) -> Address | None:
    """Return the first address that does not belong to the lab, or None if all of them do."""
    return next((address for address in named if not is_own(address.host, address.port, ports, directory)), None)


def refusal(host: str, port: int) -> str:
    """Return the error message for a blocked connection to an address outside the lab."""
    address = f"{host}:{port}" if port else host
    return f"{address} is not part of this lab and may be a real etcd, so no request was sent"


def server_refusal(found: Address) -> str:
    """Return the error message for a server that was not started because it uses an address outside the lab."""
    address = f"{found.host}:{found.port}" if found.port else found.host
    return f"{address} is not part of this lab; lab servers may only use 127.0.0.1"


def _is_name(host: object) -> bool:
    """Check whether `host` is a hostname that requires a DNS lookup."""
    text = host.decode(errors="replace") if isinstance(host, bytes) else host
    if not isinstance(text, str) or text in ("", "localhost"):
        return False
    try:
        ipaddress.ip_address(text.partition("%")[0])
    except ValueError:
        return True
    return False
