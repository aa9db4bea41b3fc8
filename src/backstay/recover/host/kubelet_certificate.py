"""Issues a kubelet client certificate from the cluster's CA, for a new host or to replace an expired certificate.

kubeadm's `kubelet.conf` refers to a certificate file that the kubelet rotates itself. Without that file, the kubelet
does not start, so no static pods run. Backups from earlier releases do not include the file, and in an old backup it
may have expired.
"""

import hashlib
import os
from datetime import datetime, timedelta
from pathlib import PurePosixPath

from cryptography import x509
from cryptography.x509.oid import NameOID

from backstay import errors
from backstay.backups.companions.paths import PKI
from backstay.cluster.certificates import generate
from backstay.cluster.certificates.layout import CertificateKind
from backstay.durable import Disk, translated, write_durable
from backstay.host.discovery import HostFiles
from backstay.host.member.kubelet import KUBECONFIG, ClientCertificate, certificate_path, expired_certificate
from backstay.repository.points.companions import Companion, CompanionFile
from backstay.runtime import file_status

_AUTHORITY = "/etc/kubernetes/pki/ca"
_VALID = timedelta(days=30)
"""The validity period of an issued certificate. The kubelet requests a replacement from the API server before it expires."""


def missing_certificate(files: HostFiles, node: str, now: datetime) -> tuple[CompanionFile, ...]:
    """Return a new kubelet certificate for `node` and the symlink to it. The result is empty if a valid certificate
    exists or the CA key is not available.
    """
    try:
        link = certificate_path(files)
    except OSError, ValueError:
        return ()
    issuer = _read_issuer(files)
    if link is None or issuer is None or _is_valid(files, link, now):
        return ()
    content = _issue(f"system:node:{node}", issuer, generate.Validity(now - generate.BACKDATED, now + _VALID))
    path = str(PurePosixPath(link).with_name(_file_name(now)))
    return _file(path, content), _file(link, b"", link=path)


def can_renew(files: HostFiles, expired: ClientCertificate) -> bool:
    """Check whether the expired certificate can be renewed, which requires that the kubelet rotates it through a
    symlink and that this host has the issuing CA's key.
    """
    issuer = _read_issuer(files)
    if issuer is None or issuer.certificate.subject != expired.certificate.issuer:
        return False
    return expired.path != KUBECONFIG and file_status.is_symlink(files.path(expired.path))


def renew(files: HostFiles, now: datetime, disk: Disk) -> None:
    """If the kubelet's certificate has expired, write a new one next to it and update the symlink, as the kubelet does.

    The new certificate has the same start date as the old one, so it also works if the clock is wrong. Raises
    `RepairRefused` if it cannot be signed.
    """
    expired = expired_certificate(files, now)
    if expired is None:
        return
    issuer = _read_issuer(files)
    if issuer is None or not can_renew(files, expired):
        raise errors.RepairRefused("cannot sign a kubelet certificate on this host", where=expired.path)
    (name,) = expired.certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    validity = generate.Validity(expired.certificate.not_valid_before_utc, now + _VALID)
    link = files.path(expired.path)
    file = link.with_name(_file_name(now))
    new_link = link.with_name(f".{link.name}.new")
    with translated(link):
        if not file_status.exists(file):
            write_durable(disk, file, _issue(str(name.value), issuer, validity), mode=0o600)
        new_link.unlink(missing_ok=True)
        new_link.symlink_to(file.name)
        new_link.replace(link)
        disk.sync_directory(link.parent)


def _read_issuer(files: HostFiles) -> generate.Issuer | None:
    try:
        authority = x509.load_pem_x509_certificate(files.read_bytes(f"{_AUTHORITY}.crt"))
        return generate.Issuer(authority, generate.read_key(files.read_bytes(f"{_AUTHORITY}.key")))
    except OSError, ValueError:
        return None


def _issue(common_name: str, issuer: generate.Issuer, validity: generate.Validity) -> bytes:
    """Return a new certificate and its private key as a single PEM file."""
    key = generate.new_key(generate.Algorithm.ECDSA_P256)
    kind = CertificateKind(name="kubelet", place="", purpose="", common_name=common_name, organization="system:nodes")
    certificate = generate.issue(kind, key, (), validity, issuer, os.urandom)
    return generate.certificate_pem(certificate) + generate.key_pem(key)


def _file_name(now: datetime) -> str:
    """Return a timestamped file name for a kubelet certificate. The kubelet rotates its certificate only if the path in
    its kubeconfig is a symlink to a separate file.
    """
    return f"kubelet-client-{now:%Y-%m-%d-%H-%M-%S}.pem"


def _is_valid(files: HostFiles, path: str, now: datetime) -> bool:
    try:
        return x509.load_pem_x509_certificate(files.read_bytes(path)).not_valid_after_utc > now
    except OSError, ValueError:
        return False


def _file(path: str, content: bytes, link: str = "") -> CompanionFile:
    digest = hashlib.sha256(content).hexdigest()
    return CompanionFile(
        Companion(
            path=path,
            kind=PKI,
            mode=0o600,
            uid=0,
            gid=0,
            owner="root",
            group="root",
            size=len(content),
            sha256=digest,
            link=link,
        ),
        content,
    )
