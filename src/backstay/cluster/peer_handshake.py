"""Connects to the peer port of another member with the files of this host's etcd, to find out whether etcd itself could."""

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
"""OpenSSL's codes for a certificate that is not valid yet, has expired, or lacks the name or the address."""
_OF_AUTHORITY = (2, 7, 18, 19, 20, 21)
"""Its codes for an unknown CA. The remaining ones are rules that etcd may not have."""


class Fault(Enum):
    """Why a connection has failed."""

    SILENT = auto()
    THEIR_CERTIFICATE = auto()
    AUTHORITY = auto()
    """The CA that this host trusts has not signed the other member's certificate. Either of the two may be wrong."""
    OUR_CERTIFICATE = auto()


class FailedHandshake(NamedTuple):
    """`why` is the reason in the words of the system or of OpenSSL."""

    url: str
    fault: Fault
    why: str


def try_peer(urls: Sequence[str], etcd: Installation, files: HostFiles) -> FailedHandshake | None:
    """The first failure, if the member with these peer URLs cannot be reached at any of them. None if it can, or may be."""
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
        if url.startswith("https:"):  # in TLS 1.3, a server refuses the client's certificate only after the handshake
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
        pass  # a slow member, or a file that this user may not read, proves nothing
    return None


def _context(etcd: Installation, files: HostFiles) -> ssl.SSLContext:
    """The rules of Go, where those of OpenSSL differ. Raises `OSError`."""
    paths = {flag: files.readable_path(files.host_path(path)) for flag, path in etcd.paths.items() if "peer-" in flag}
    authority = paths.get("peer-trusted-ca-file")
    context = client_context(trust=Trust.ANY) if authority is None else client_context(str(authority))
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.hostname_checks_common_name = False
    if "peer-cert-file" in paths:
        context.load_cert_chain(paths["peer-cert-file"], paths.get("peer-key-file"), password="")
    return context
