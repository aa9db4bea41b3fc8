"""Tells whether an address belongs to this host. Backups, keys and tokens may be sent over plain http only to such an address."""

import ipaddress


def is_loopback(host: str) -> bool:
    """Whether `host`, a name or an IP address, is this host itself."""
    if host == "localhost":
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
