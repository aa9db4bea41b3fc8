"""Reads an etcd installation's certificates to get their names and expiry dates and to check that the files match each
other.

This module is used by `backstay doctor` and `backstay pki show`, and by `backstay recover` before it stops etcd.
Private keys are compared with their certificates and then discarded.
"""

import contextlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_pem_private_key
from cryptography.x509.oid import ExtendedKeyUsageOID

from backstay.cluster.certificates.generate import is_issued_by
from backstay.https.certificate_names import is_valid_for, names_of

SIZE_LIMIT_BYTES = 1 << 20
AUTHORITY = "certificate authority"

_KEY_FORM = (Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
_PURPOSES = (("server", ExtendedKeyUsageOID.SERVER_AUTH), ("client", ExtendedKeyUsageOID.CLIENT_AUTH))


@dataclass(frozen=True, slots=True)
class CertificateFile:
    """The properties of a certificate file. If it could not be read, `problem` gives the reason and the other
    properties are empty.

    `key_fits` and `is_issued_by_authority` are None if there is no key or CA to compare with. `key_problem` explains
    why the private key is unusable.
    """

    path: Path
    what: str
    problem: str = ""
    may_need_sudo: bool = False
    subject: str = ""
    not_before: datetime | None = None
    not_after: datetime | None = None
    names: frozenset[str] = frozenset()
    usages: tuple[str, ...] = ()
    key_fits: bool | None = None
    authority: Path | None = None
    is_issued_by_authority: bool | None = None
    is_for_servers: bool = False
    wanted_names: frozenset[str] = frozenset()
    key: Path | None = None
    key_problem: str = ""

    @property
    def missing_names(self) -> frozenset[str]:
        """The required host names that this certificate is not valid for."""
        return frozenset(name for name in self.wanted_names if not is_valid_for(self.names, name))


@dataclass(frozen=True, slots=True)
class CertificatePaths:
    """The paths of a certificate, its key and its CA. For a server certificate, `wanted_names` are the host names that
    clients connect to.
    """

    what: str
    certificate: Path
    key: Path | None = None
    authority: Path | None = None
    wanted_names: frozenset[str] = frozenset()
    signed: tuple[Path, ...] = ()
    """For a CA bundle, the certificates that must be verifiable against it."""


def read(paths: CertificatePaths) -> CertificateFile:
    """Read a certificate and check it against its key and CA. An unreadable or invalid certificate is reported in
    `problem` instead of raising an error.
    """
    try:
        certificate, *chain = x509.load_pem_x509_certificates(_bytes(paths.certificate))
    except PermissionError:
        return CertificateFile(
            paths.certificate, paths.what, "this user does not have permission to read it", may_need_sudo=True
        )
    except OSError as problem:
        return CertificateFile(paths.certificate, paths.what, problem.strerror or str(problem))
    except ValueError as problem:
        return CertificateFile(paths.certificate, paths.what, f"it is not a PEM certificate ({problem})")
    if paths.what == AUTHORITY:
        certificate = _authority_in_use([certificate, *chain], paths.signed)
    return CertificateFile(
        path=paths.certificate,
        what=paths.what,
        subject=certificate.subject.rfc4514_string(),
        not_before=certificate.not_valid_before_utc,
        not_after=certificate.not_valid_after_utc,
        names=names_of(certificate),
        usages=usages_of(certificate),
        key_fits=_key_fits(certificate, paths.key),
        authority=paths.authority,
        is_issued_by_authority=_is_issued_by([certificate, *chain], paths.authority),
        is_for_servers=bool(paths.wanted_names),
        wanted_names=paths.wanted_names,
        key=paths.key,
        key_problem=_key_problem(paths.key) if paths.key is not None else "",
    )


def paths_from_flags(
    flags: Mapping[str, Path], wanted_names: frozenset[str], peer_names: frozenset[str] = frozenset()
) -> list[CertificatePaths]:
    """Return the certificates referenced by etcd's flags. `flags` maps flag names to local paths.

    `wanted_names` are the host names that clients connect to, and `peer_names` are those that other members connect to.
    """
    found = []
    if "cert-file" in flags:
        found.append(
            CertificatePaths(
                "server certificate",
                flags["cert-file"],
                flags.get("key-file"),
                flags.get("trusted-ca-file"),
                wanted_names,
            )
        )
    if "peer-cert-file" in flags:
        found.append(
            CertificatePaths(
                "peer certificate",
                flags["peer-cert-file"],
                flags.get("peer-key-file"),
                flags.get("peer-trusted-ca-file"),
                peer_names,
            )
        )
    authorities = dict.fromkeys(flags[name] for name in ("trusted-ca-file", "peer-trusted-ca-file") if name in flags)
    return with_signed([*found, *(CertificatePaths(AUTHORITY, path) for path in authorities)])


def with_signed(all_paths: Sequence[CertificatePaths]) -> list[CertificatePaths]:
    """Return a copy of `all_paths` in which each CA entry lists the certificates that are configured to use that CA.
    The list is stored in the `signed` field.
    """
    return [
        replace(paths, signed=tuple(one.certificate for one in all_paths if one.authority == paths.certificate))
        for paths in all_paths
    ]


def _authority_in_use(bundle: Sequence[x509.Certificate], signed: Sequence[Path]) -> x509.Certificate:
    """Return the certificate that determines when a CA bundle effectively expires. A bundle often still contains the
    old CA after a rotation, so only the CAs in use are considered.

    A CA is in use if it verifies one of the certificates in `signed` and has not been superseded by a renewed CA with
    the same key. Of these CAs, the first to expire is returned. If no CA is in use, the last to expire is returned.
    """

    def end(certificate: x509.Certificate) -> datetime:
        return certificate.not_valid_after_utc

    chains = []
    for path in signed:
        with contextlib.suppress(OSError, ValueError):  # An unreadable certificate is reported by its own check.
            chains.append(x509.load_pem_x509_certificates(_bytes(path)))
    vouching = (one for one in sorted(bundle, key=end) if any(is_trusted(chain, [one]) for chain in chains))
    needed = {one.public_key().public_bytes(*_KEY_FORM): one for one in vouching}
    return min(needed.values(), key=end) if needed else max(bundle, key=end)


def _bytes(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(SIZE_LIMIT_BYTES)


def usages_of(certificate: x509.Certificate) -> tuple[str, ...]:
    """Return the certificate's declared usages: any of `signs` (for a CA), `server` and `client`."""
    found = []
    with contextlib.suppress(x509.ExtensionNotFound):
        if certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca:
            found.append("signs")
    with contextlib.suppress(x509.ExtensionNotFound):
        purposes = certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
        found += [word for word, purpose in _PURPOSES if purpose in purposes]
    return tuple(found)


def _key_fits(certificate: x509.Certificate, key: Path | None) -> bool | None:
    if key is None:
        return None
    try:
        private = load_pem_private_key(_bytes(key), password=None)
    except OSError, ValueError, TypeError:
        return None  # An unreadable key is reported by a separate check.
    return private.public_key().public_bytes(*_KEY_FORM) == certificate.public_key().public_bytes(*_KEY_FORM)


def _key_problem(key: Path) -> str:
    """Return the reason why etcd cannot use a private key, or an empty string if the key is valid or this user is not
    allowed to read it.
    """
    try:
        content = _bytes(key)
        load_pem_private_key(content, password=None)
    except PermissionError:
        return ""
    except OSError as problem:
        return problem.strerror or str(problem)
    except TypeError:
        return "it is encrypted, and etcd cannot prompt for a passphrase"
    except ValueError:
        return "it is not a private key in PEM format" if content.strip() else "the file is empty"
    return ""


def _is_issued_by(chain: Sequence[x509.Certificate], authority: Path | None) -> bool | None:
    try:
        return is_trusted(chain, x509.load_pem_x509_certificates(_bytes(authority))) if authority is not None else None
    except OSError, ValueError:
        return None


def is_trusted(chain: Sequence[x509.Certificate], authorities: Sequence[x509.Certificate]) -> bool:
    """Check whether the first certificate in `chain` was signed by one of `authorities`, either directly or through the
    intermediate CAs that follow it.
    """
    for number, certificate in enumerate(chain):
        if certificate in authorities or any(is_issued_by(certificate, candidate) for candidate in authorities):
            return True
        if not any(is_issued_by(certificate, issuer) for issuer in chain[number + 1 : number + 2]):
            break
    return False
