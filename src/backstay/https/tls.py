"""Builds every TLS client context, so that all connections accept the same certificates."""

import ssl
from enum import Enum, auto

PEM_RULE = (
    "a PEM file must be complete and encoded as ASCII or UTF-8 with LF or CRLF line endings; indentation and blank "
    "lines are not allowed"
)
"""The explanation for a file that OpenSSL rejects. OpenSSL's own messages, such as "PEM lib", do not give the cause."""


class Trust(Enum):
    """Which server certificates a client accepts if it is not given a CA."""

    SYSTEM = auto()
    """Those signed by a CA of this machine."""
    NONE = auto()
    """None, until the caller loads CAs into the context."""
    ANY = auto()
    """All of them, without verification. A given CA is ignored."""


def pem_text(content: bytes) -> str:
    """Decode a PEM file. Bytes outside ASCII can only be a byte-order mark or part of a comment, and `ssl` rejects them."""
    return content.decode("ascii", "ignore")


def client_context(authority: str = "", authority_pem: str = "", *, trust: Trust = Trust.SYSTEM) -> ssl.SSLContext:
    """Return a client context that trusts the CAs in the file `authority` and in `authority_pem`, or else those of `trust`.

    Like Go and curl, it accepts a CA without the `keyUsage` extension, which `openssl req -x509` omits and
    `ssl.create_default_context` requires. An intermediate or a server certificate can also serve as the trust anchor.
    Raises `OSError` or `ValueError` if a CA cannot be loaded.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if trust is Trust.ANY:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    elif authority or authority_pem:
        context.load_verify_locations(cafile=authority or None, cadata=authority_pem or None)
    elif trust is Trust.SYSTEM:
        context.load_default_certs()
    return context
