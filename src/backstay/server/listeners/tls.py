"""TLS for Python's own sockets: an `SSLContext` for a listener that uses the newest certificates for every handshake.

OpenSSL verifies the chain of a client's certificate. If clients need a certificate, TLS sessions are not resumed, so that the
validity and the authority are checked for every connection, as in etcd.
"""

import ssl
from collections.abc import Callable
from typing import Any

from backstay.server.listeners.listener import TlsFiles
from backstay.server.listeners.mtls_certificates import (
    ListenerCertificates,
    read_certificates,
    read_file,
    unusable,
    wants_client_certificate,
)

PROTOCOLS = ["http/1.1", "h2"]
"""For ALPN, in the order of preference. Browsers and curl offer both, and get HTTP/1.1. gRPC clients offer only `h2`."""
VERSIONS = {"TLS1.2": ssl.TLSVersion.TLSv1_2, "TLS1.3": ssl.TLSVersion.TLSv1_3}
CIPHERS = {
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256": "ECDHE-ECDSA-AES128-GCM-SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384": "ECDHE-ECDSA-AES256-GCM-SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-ECDSA-CHACHA20-POLY1305",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": "ECDHE-ECDSA-CHACHA20-POLY1305",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256": "ECDHE-ECDSA-AES128-SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA": "ECDHE-ECDSA-AES128-SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA": "ECDHE-ECDSA-AES256-SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": "ECDHE-RSA-AES128-GCM-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": "ECDHE-RSA-AES256-GCM-SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256": "ECDHE-RSA-AES128-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA": "ECDHE-RSA-AES128-SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA": "ECDHE-RSA-AES256-SHA",
    "TLS_RSA_WITH_AES_128_GCM_SHA256": "AES128-GCM-SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384": "AES256-GCM-SHA384",
    "TLS_RSA_WITH_AES_128_CBC_SHA256": "AES128-SHA256",
    "TLS_RSA_WITH_AES_128_CBC_SHA": "AES128-SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA": "AES256-SHA",
}
"""OpenSSL's names of the cipher suites of TLS 1.2, by their names in RFCs, which etcd's flag uses."""


class ServerTls(ListenerCertificates[ssl.SSLContext]):
    """The certificates of one listener, as an `SSLContext`."""

    def __init__(self, files: TlsFiles) -> None:
        super().__init__(files, _context)
        self.context = _Delegate(ssl.PROTOCOL_TLS_SERVER)
        """The context to listen with. It passes every connection on to the context from `_for_connection`."""
        self.context.for_connection = self._for_connection
        self._kept: ssl.SSLContext | None = None

    def _for_connection(self) -> ssl.SSLContext:
        """The context for a new connection.

        If clients need a certificate, every connection gets a new context. TLS sessions are stored in the context, so no client can
        resume an earlier session.
        """
        if self._kept is not None:
            return self._kept
        context = _bare_context(self.files)
        context.sni_callback = self._choose
        context.sslobject_class = _SendsAlert
        if not wants_client_certificate(self.files):
            self._kept = context
        return context

    def _choose(self, handshake: ssl.SSLObject, _name: str | None, _context: ssl.SSLContext) -> None:
        self.reload_if_changed()
        handshake.context = self.current


class _Delegate(ssl.SSLContext):
    """Uses the context from `for_connection` for every new connection."""

    for_connection: Callable[[], ssl.SSLContext]

    def wrap_bio(self, *arguments: Any, **more: Any) -> ssl.SSLObject:
        return self.for_connection().wrap_bio(*arguments, **more)


def _bare_context(files: TlsFiles) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = VERSIONS[files.minimum_version or "TLS1.2"]
    if files.maximum_version:
        context.maximum_version = VERSIONS[files.maximum_version]
    if files.cipher_suites:
        context.set_ciphers(":".join(CIPHERS[name] for name in files.cipher_suites if name in CIPHERS))
    if wants_client_certificate(files):
        context.verify_mode = ssl.CERT_REQUIRED
    return context


def _context(files: TlsFiles) -> ssl.SSLContext:
    context = _bare_context(files)
    context.set_alpn_protocols(PROTOCOLS)
    try:
        context.load_cert_chain(files.certificate, files.key)
    except (OSError, ssl.SSLError) as problem:
        raise unusable(files.certificate, str(problem)) from problem
    if files.trusted_authority is not None:
        read_certificates(files.trusted_authority, read_file(files.trusted_authority))
        context.load_verify_locations(files.trusted_authority)
    elif files.requires_client_certificate:
        context.load_default_certs(ssl.Purpose.CLIENT_AUTH)
    return context


class _SendsAlert(ssl.SSLObject):
    """Sends the TLS alert of a failed handshake, which explains the reason to the client. asyncio would drop it.

    After a failure, `do_handshake` first asks for more data, because asyncio then sends the alert. Then the client usually closes
    the connection. Otherwise the timeout for handshakes ends the connection.
    """

    _failure: ssl.SSLError | None = None

    def do_handshake(self) -> None:
        if self._failure is not None:
            raise self._failure
        try:
            super().do_handshake()
        except ssl.SSLWantReadError, ssl.SSLWantWriteError:
            raise
        except ssl.SSLError as problem:
            self._failure = problem
            raise ssl.SSLWantReadError from problem
