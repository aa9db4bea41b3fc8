"""Detects loopback addresses, the only addresses to which backups, keys and tokens may be sent over plain HTTP."""

import ipaddress


def is_loopback(host: str) -> bool:
    """Check whether `host` is `localhost` or a loopback IP address."""
    if host == "localhost":
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
