"""Extracts and matches the host names and IP addresses for which a certificate is valid."""

import contextlib
from ipaddress import ip_address

from cryptography import x509


def is_valid_for(names: frozenset[str], host: str) -> bool:
    """Check whether a certificate with these `names` is valid for `host`. For example, `*.example.com` matches
    `cp1.example.com`.
    """
    with contextlib.suppress(ValueError):
        return str(ip_address(host)) in names
    host = host.lower().removesuffix(".")
    return not {host, f"*.{host.partition('.')[2]}"}.isdisjoint(map(str.lower, names))


def alternative_names(certificate: x509.Certificate) -> list[x509.GeneralName]:
    """Return the subject alternative names of `certificate`, of all types."""
    try:
        return list(certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
    except x509.ExtensionNotFound:
        return []


def hosts_of(certificate: x509.Certificate) -> tuple[str, ...]:
    """Return the DNS names and IP addresses for which `certificate` is valid, in their original order."""
    names = alternative_names(certificate)
    return tuple(str(name.value) for name in names if isinstance(name, x509.DNSName | x509.IPAddress))


def names_of(certificate: x509.Certificate) -> frozenset[str]:
    """Return the certificate's DNS names and IP addresses as a set."""
    return frozenset(hosts_of(certificate))


def general_name(host: str) -> x509.GeneralName:
    """Return the subject alternative name for a DNS name or an IP address."""
    try:
        return x509.IPAddress(ip_address(host))
    except ValueError:
        return x509.DNSName(host)
