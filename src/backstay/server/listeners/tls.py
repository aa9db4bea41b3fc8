"""TLS support for Python sockets: a listener `SSLContext` that uses the latest certificates for every handshake.

OpenSSL verifies the client's certificate chain. If client certificates are required, session resumption is disabled so
that the validity period and CA are checked on every connection, as in etcd.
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
"""The ALPN protocols, in order of preference. Browsers and curl offer both and get HTTP/1.1, whereas gRPC clients offer
only `h2`.
"""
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
"""A mapping from the RFC names of TLS 1.2 cipher suites, as used in etcd's flag, to their OpenSSL names."""


class ServerTls(ListenerCertificates[ssl.SSLContext]):
    """A listener's certificates, exposed as an `SSLContext`."""

    def __init__(self, files: TlsFiles) -> None:
        super().__init__(files, _context)
        self.context = _Delegate(ssl.PROTOCOL_TLS_SERVER)
        """The context for the listening socket, which delegates each connection to the context returned by `_for_connection`."""
        self.context.for_connection = self._for_connection
        self._kept: ssl.SSLContext | None = None

    def _for_connection(self) -> ssl.SSLContext:
        """Return the SSL context for a new connection.

        If client certificates are required, each connection gets a new context. This prevents session resumption,
        because TLS sessions are cached in the context.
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
    """An SSL context that delegates each new connection to the context returned by `for_connection`."""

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
    """An `SSLObject` that sends the TLS alert after a failed handshake so that the client learns the reason. asyncio
    would otherwise drop the alert.

    On failure, `do_handshake` first requests more data, which makes asyncio flush the alert. The client then usually
    closes the connection; if it does not, the handshake timeout closes it.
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
