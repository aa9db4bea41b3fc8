"""List and check the certificates in a directory with kubeadm's layout, for `backstay pki show`."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path

from backstay import errors
from backstay.cluster.certificates import AUTHORITY, KINDS, CertificateKind
from backstay.cluster.certificates.inspect import CertificateFile, CertificatePaths, read
from backstay.doctor.subjects.tls import check_certificate
from backstay.errors.findings import Finding
from backstay.errors.suggest import OWN, suggest
from backstay.findings.doctor_storage import MODE_TOO_OPEN
from backstay.runtime import file_status

KEY_MODE = 0o600


@dataclass(frozen=True, slots=True)
class ShownCertificate:
    """The details of one certificate for display. `days_left` is negative if the certificate has expired, and None if
    the file cannot be read.
    """

    name: str
    purpose: str
    path: Path
    subject: str
    usages: tuple[str, ...]
    hosts: tuple[str, ...]
    not_before: datetime | None
    not_after: datetime | None
    days_left: int | None
    has_key: bool


def check_directory(directory: Path, now: datetime) -> tuple[list[ShownCertificate], list[Finding]]:
    """Return the certificates in `directory` and any problems found with them. Raise `SourceNotFound` if there are no
    certificates.
    """
    if file_status.is_file(directory):
        raise errors.SourceNotFound(
            f"`{directory}` is a file, but this command expects a directory of certificates",
            where=str(directory),
            next_step="specify the parent directory of `etcd` (with kubeadm, /etc/kubernetes/pki)",
        )
    present = [
        kind
        for kind in KINDS
        if file_status.exists(kind.certificate_in(directory)) or file_status.exists(kind.key_in(directory))
    ]
    if not present:
        raise errors.SourceNotFound(
            f"no certificates were found in the `etcd` subdirectory of `{directory}`",
            where=str(AUTHORITY.certificate_in(directory)),
            next_step="specify the parent directory of `etcd` (with kubeadm, /etc/kubernetes/pki); for a new "
            "cluster, create the certificates with `backstay pki init DIR --hosts LIST`",
        )
    certificates = [(kind, read(_certificate_paths(kind, directory))) for kind in present]
    shown = [_shown(kind, certificate, directory, now) for kind, certificate in certificates]
    found = [finding for kind, certificate in certificates for finding in _findings(kind, certificate, directory, now)]
    return shown, found


def _certificate_paths(kind: CertificateKind, directory: Path) -> CertificatePaths:
    key = kind.key_in(directory)
    authority = None if kind.is_authority else AUTHORITY.certificate_in(directory)
    return CertificatePaths(
        f"{kind.name} certificate", kind.certificate_in(directory), key if file_status.exists(key) else None, authority
    )


def _shown(kind: CertificateKind, found: CertificateFile, directory: Path, now: datetime) -> ShownCertificate:
    return ShownCertificate(
        kind.name,
        kind.purpose,
        found.path,
        found.subject,
        found.usages,
        tuple(sorted(found.names)),
        found.not_before,
        found.not_after,
        (found.not_after - now).days if found.not_after is not None else None,
        file_status.exists(kind.key_in(directory)),
    )


def _findings(kind: CertificateKind, found: CertificateFile, directory: Path, now: datetime) -> Iterator[Finding]:
    for finding in check_certificate(found, now):
        if finding.code.startswith("certificate-expire") and not kind.is_authority:
            again = suggest(OWN, "backstay pki init {}", directory)
            remedy = f"move the certificate and its key aside and run `{again}` with the same --hosts"
            yield replace(
                finding,
                remedy=f"{remedy}, then restart the components that use it (with kubeadm, use `kubeadm certs renew all`)",
            )
        else:
            yield finding
    key = kind.key_in(directory)
    try:
        mode = key.stat().st_mode & 0o777
    except OSError:
        return
    if mode & ~KEY_MODE:
        evidence = f"mode is {mode:04o}, should be {KEY_MODE:04o}"
        yield MODE_TOO_OPEN.at(f"key {key}", evidence, remedy="set the file's mode to 0600")
