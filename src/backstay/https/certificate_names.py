"""The host names and IP addresses for which a certificate is valid."""

import contextlib
from ipaddress import ip_address

from cryptography import x509


def is_valid_for(names: frozenset[str], host: str) -> bool:
    """Whether a certificate with these `names` is valid for `host`. `*.example.com` is valid for `cp1.example.com`."""
    with contextlib.suppress(ValueError):
        return str(ip_address(host)) in names
    host = host.lower().removesuffix(".")
    return not {host, f"*.{host.partition('.')[2]}"}.isdisjoint(map(str.lower, names))


def names_of(certificate: x509.Certificate) -> frozenset[str]:
    """The DNS names and IP addresses for which the certificate is valid."""
    try:
        alternatives = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return frozenset()
    addresses = (str(address) for address in alternatives.get_values_for_type(x509.IPAddress))
    return frozenset([*alternatives.get_values_for_type(x509.DNSName), *addresses])
