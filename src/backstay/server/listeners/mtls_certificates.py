"""Load, validate and automatically reload a TLS listener's certificates, and identify clients by their certificates.

The files' modification times are checked before every handshake, so a renewed certificate takes effect immediately, as
in etcd. If the certificate and key do not match, for example partway through a renewal, the previous pair remains in
use and a warning is logged.

The handshake verifies the client's certificate chain, and this module then checks the certificate's names and
revocation status. As in etcd, a certificate is considered revoked if its serial number is on the revocation list, even
if a different CA signed the list.
"""

import logging
import os
from collections.abc import Callable
from datetime import UTC, datetime
from functools import lru_cache
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_private_key
from cryptography.x509.oid import NameOID

from backstay import errors
from backstay.errors import BackstayError
from backstay.https.certificate_names import hosts_of
from backstay.server.calls.contract import Peer
from backstay.server.listeners.frontend import Unservable
from backstay.server.listeners.listener import TlsFiles

SIZE_LIMIT_BYTES = 4 << 20

Stamp = tuple[tuple[int, int, int], ...]
"""The inode, modification time and size of each file, used to detect changes."""

_log = logging.getLogger(__name__)


class ListenerCertificates[Made]:
    """A listener's certificates and its rules for client certificates.

    `make` builds the transport-specific TLS configuration (of type `Made`) and is called again whenever the files
    change. It may raise `ServerCertificateUnusable`.
    """

    def __init__(self, files: TlsFiles, make: Callable[[TlsFiles], Made]) -> None:
        self.files = files
        self._make = make
        self._stamp = self._check()
        self.current = self._read()
        """The TLS configuration for the next handshake."""
        self._revoked, self._revoked_stamp = _read_revoked(files.revoked), _inspect(files.revoked)

    def reload(self) -> None:
        """Reload the certificate files. If `ServerCertificateUnusable` is raised, the previous certificates remain in use."""
        stamp, revoked_stamp = self._check(), _inspect(self.files.revoked)
        current, revoked = self._renewed(), _read_revoked(self.files.revoked)
        self.current, self._stamp = current, stamp
        self._revoked, self._revoked_stamp = revoked, revoked_stamp

    def reload_if_changed(self) -> None:
        """Reload the certificate files if they have changed. Call this before every handshake."""
        stamp = self._check()
        if stamp == self._stamp:
            return
        try:
            self.reload()
            _log.info("reloaded the server certificate: %s", self.files.certificate)
        except BackstayError as problem:
            self._stamp = stamp  # Log the warning once per file change, not once per handshake.
            _log.warning(
                "keeping the old server certificate because the new one cannot be loaded: %s (%s)",
                problem.what,
                problem.why,
            )

    def peer(self, address: str, certificate: bytes | None) -> Peer | None:
        """Identify a client from its DER certificate, which the handshake has already verified. Return None if the
        client must be rejected.
        """
        if certificate is None:
            return Peer(address)
        try:
            name, alternatives, serial, (begins, ends) = _identify(certificate)
        except (ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType) as problem:
            _log.warning("rejected a client because its certificate cannot be decoded (%s)", _words(problem))
            return None
        if not begins <= datetime.now(UTC) <= ends:
            # Check the validity period here, because the TLS library skips this check if the client presents the CA
            # certificate itself.
            return None
        files = self.files
        if files.allowed_common_names and name not in files.allowed_common_names:
            return None
        if files.allowed_hostnames and not any(covers(alternatives, host) for host in files.allowed_hostnames):
            return None
        if files.revoked is not None and serial in self._revoked_now(files.revoked):
            return None
        return Peer(address, name, alternatives)

    def _revoked_now(self, path: Path) -> frozenset[int]:
        stamp = _inspect(path)
        if stamp != self._revoked_stamp:
            self._revoked_stamp = stamp
            try:
                self._revoked = _read_revoked(path)
            except BackstayError as problem:
                _log.warning(
                    "keeping the old certificate revocation list because the new one cannot be loaded: %s (%s)",
                    problem.what,
                    problem.why,
                )
        return self._revoked

    def _check(self) -> Stamp:
        files = self.files
        return (*_inspect(files.certificate), *_inspect(files.key), *_inspect(files.trusted_authority))

    def _read(self) -> Made:
        _check_pair(self.files)
        return self._make(self.files)

    def _renewed(self) -> Made:
        try:
            return self._read()
        except Unservable as problem:
            why = f"{problem}; restart the server to use the new certificate"
            raise unusable(self.files.certificate, why) from problem


def wants_client_certificate(files: TlsFiles) -> bool:
    """Check whether clients must present a certificate, which is the case with `--client-cert-auth` or, as in etcd,
    with `--trusted-ca-file` alone.
    """
    return files.requires_client_certificate or files.trusted_authority is not None


def covers(names: tuple[str, ...], host: str) -> bool:
    """Check whether any of a certificate's subject alternative names matches `host`. Names may start with the wildcard `*.`."""
    wanted = host.rstrip(".").lower()
    for name in names:
        offered = name.rstrip(".").lower()
        if offered == wanted or (offered.startswith("*.") and wanted.partition(".")[2] == offered[2:]):
            return True
    return False


@lru_cache(maxsize=1024)
def _identify(certificate: bytes) -> tuple[str | None, tuple[str, ...], int, tuple[datetime, datetime]]:
    leaf = x509.load_der_x509_certificate(certificate)
    lifetime = leaf.not_valid_before_utc, leaf.not_valid_after_utc
    names = leaf.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    name = str(names[-1].value) if names else None
    return name, hosts_of(leaf), leaf.serial_number, lifetime


def _inspect(path: Path | None) -> Stamp:
    if path is None:
        return ()
    try:
        found = os.stat(path)
    except OSError:
        return ((0, 0, 0),)
    return ((found.st_ino, found.st_mtime_ns, found.st_size),)


def read_file(path: Path) -> bytes:
    """Read a certificate or key file. Raises `ServerCertificateUnusable` if the file is unreadable or too large."""
    try:
        with path.open("rb") as file:
            data = file.read(SIZE_LIMIT_BYTES + 1)
    except OSError as problem:
        raise unusable(path, problem.strerror or str(problem)) from problem
    if len(data) > SIZE_LIMIT_BYTES:
        raise unusable(path, f"it is larger than {SIZE_LIMIT_BYTES} bytes")
    return data


def read_certificates(path: Path, data: bytes) -> list[x509.Certificate]:
    """Parse the PEM certificates in `data`, which was read from `path`. Raises `ServerCertificateUnusable` if the data
    is invalid.
    """
    try:
        return x509.load_pem_x509_certificates(data)
    except ValueError as problem:
        raise unusable(path, f"it is not a PEM certificate: {_words(problem)}") from problem


def _words(problem: Exception) -> str:
    return str(problem).partition(". See http")[0]  # Strip the link to the library's FAQ.


def _check_pair(files: TlsFiles) -> None:
    leaf = read_certificates(files.certificate, read_file(files.certificate))[0]
    try:
        private = load_pem_private_key(read_file(files.key), password=None)
    except (ValueError, TypeError) as problem:
        raise unusable(
            files.key, f"it must be an unencrypted private key in PEM format: {_words(problem)}"
        ) from problem
    form = Encoding.DER, PublicFormat.SubjectPublicKeyInfo
    if private.public_key().public_bytes(*form) != leaf.public_key().public_bytes(*form):
        raise unusable(files.key, f"it does not match the certificate {files.certificate}")


def _read_revoked(path: Path | None) -> frozenset[int]:
    if path is None:
        return frozenset()
    data = read_file(path)
    try:
        pem = b"-----BEGIN" in data
        revoked = x509.load_pem_x509_crl(data) if pem else x509.load_der_x509_crl(data)
        return frozenset(certificate.serial_number for certificate in revoked)
    except ValueError as problem:
        raise unusable(path, f"it is not a certificate revocation list: {_words(problem)}") from problem


def unusable(path: Path, why: str) -> BackstayError:
    """Build the error for a certificate or key file that the server cannot use."""
    return errors.ServerCertificateUnusable(f"the server cannot use `{path}` for TLS", where=str(path), why=why)
