"""Detects loopback addresses. By default, backups, keys and tokens may be sent over plain HTTP only to such an address."""

import ipaddress


def is_loopback(host: str) -> bool:
    """Check whether `host` is `localhost` or a loopback IP address."""
    if host == "localhost":
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
