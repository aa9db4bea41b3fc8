"""Tests whether this host's etcd could connect to another member's peer port, using etcd's own certificates."""

import socket
import ssl
from collections.abc import Sequence
from enum import Enum, auto
from typing import NamedTuple

from backstay.host.discovery import HostFiles, Installation
from backstay.host.discovery.urls import host_of, port_of
from backstay.https.connection import HTTP_FAILURES, http_connection, send_once
from backstay.https.tls import Trust, client_context

ANSWER_SECONDS = 3.0

_OF_CERTIFICATE = (9, 10, 62, 64)
"""OpenSSL's verification codes for a certificate that is not yet valid, has expired or does not match the host name or
IP address.
"""
_OF_AUTHORITY = (2, 7, 18, 19, 20, 21)
"""OpenSSL's verification error codes for an unknown CA. Codes that are not listed here or in `_OF_CERTIFICATE` are
ignored, because etcd may accept a certificate that OpenSSL rejects.
"""


class Fault(Enum):
    """The reason why a connection to a peer failed."""

    SILENT = auto()
    THEIR_CERTIFICATE = auto()
    AUTHORITY = auto()
    """The other member's certificate was not signed by the CA that this host trusts. Either side could be misconfigured."""
    OUR_CERTIFICATE = auto()


class FailedHandshake(NamedTuple):
    """A failed connection to a peer. `why` is the error message from the operating system or OpenSSL."""

    url: str
    fault: Fault
    why: str


def try_peer(urls: Sequence[str], etcd: Installation, files: HostFiles) -> FailedHandshake | None:
    """Try to connect to a member's peer URLs, and return the first failure if all of them fail. Return None if any
    attempt succeeds or is inconclusive.
    """
    failures = [_try(url, etcd, files) for url in urls] if etcd.uses_host_network else []
    return failures[0] if failures and all(failures) else None


def _try(url: str, etcd: Installation, files: HostFiles) -> FailedHandshake | None:
    host, port = host_of(url), port_of(url)
    if not url.startswith(("http:", "https:")) or not host or not port:
        return None
    try:
        socket.create_connection((host, port), timeout=ANSWER_SECONDS).close()
    except (OSError, UnicodeError) as problem:
        return FailedHandshake(url, Fault.SILENT, getattr(problem, "strerror", None) or str(problem))
    try:
        # Send a request, because in TLS 1.3 a server rejects the client's certificate only after the handshake.
        if url.startswith("https:"):
            connection = http_connection(host, port, timeout=ANSWER_SECONDS, tls=_context(etcd, files))
            send_once(connection, "GET", "/version", limit=0)
    except ssl.SSLCertVerificationError as problem:
        if problem.verify_code in (*_OF_CERTIFICATE, *_OF_AUTHORITY):
            fault = Fault.AUTHORITY if problem.verify_code in _OF_AUTHORITY else Fault.THEIR_CERTIFICATE
            return FailedHandshake(url, fault, problem.verify_message.rstrip("."))
    except ssl.SSLError as problem:
        alert = (problem.reason or "").partition("_ALERT_")[2]
        if ("CERTIFICATE" in alert or alert == "UNKNOWN_CA") and "peer-client-cert-file" not in etcd.flags:
            return FailedHandshake(url, Fault.OUR_CERTIFICATE, alert.lower().replace("_", " "))
    except HTTP_FAILURES:
        pass  # A slow member or an unreadable certificate file does not show whether the TLS handshake would succeed.
    return None


def _context(etcd: Installation, files: HostFiles) -> ssl.SSLContext:
    """Return a TLS context that uses etcd's peer certificates and follows Go's rules where they differ from OpenSSL's.
    Raise `OSError` if a file cannot be loaded.
    """
    paths = {flag: files.readable_path(files.host_path(path)) for flag, path in etcd.paths.items() if "peer-" in flag}
    authority = paths.get("peer-trusted-ca-file")
    context = client_context(trust=Trust.ANY) if authority is None else client_context(str(authority))
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.hostname_checks_common_name = False
    if "peer-cert-file" in paths:
        context.load_cert_chain(paths["peer-cert-file"], paths.get("peer-key-file"), password="")
    return context
