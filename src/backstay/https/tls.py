"""Builds TLS client contexts in one place, so that connections accept the same certificates."""

import ssl
from enum import Enum, auto

PEM_RULE = (
    "a PEM file must be complete and encoded as ASCII or UTF-8 with LF or CRLF line endings; indentation and blank "
    "lines are not allowed"
)
"""The hint shown when OpenSSL rejects a PEM file, because OpenSSL's own messages, such as "PEM lib", do not give the cause."""


class Trust(Enum):
    """The server certificates that a client accepts when no CA is specified."""

    SYSTEM = auto()
    """Accept certificates signed by a CA in the system trust store."""
    NONE = auto()
    """Reject all certificates until the caller loads CAs into the context."""
    ANY = auto()
    """Accept any certificate without verification, even if a CA is specified."""


def pem_text(content: bytes) -> str:
    """Decode a PEM file, dropping non-ASCII bytes. `ssl` rejects these bytes, which can only belong to a byte-order
    mark or a comment.
    """
    return content.decode("ascii", "ignore")


def client_context(authority: str = "", authority_pem: str = "", *, trust: Trust = Trust.SYSTEM) -> ssl.SSLContext:
    """Return a TLS client context that trusts the CAs in the file `authority` and the PEM text `authority_pem`. If
    neither is given, `trust` determines which CAs are trusted. `Trust.ANY` disables verification, even if CAs are
    given.

    Unlike `ssl.create_default_context`, and like Go and curl, the context accepts a CA without the `keyUsage`
    extension, because `openssl req -x509` omits it. An intermediate or server certificate can also be the trust anchor.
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
