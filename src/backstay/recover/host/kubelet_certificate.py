"""Issues a client certificate for the kubelet with the CA of its cluster: on a new host, or after the old one has expired.

kubeadm's `kubelet.conf` names a file that the kubelet renews by itself. Without that file, the kubelet does not start, and so it
runs no static pod. Backups of earlier releases lack the file, and in an old backup it may have expired.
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
"""The kubelet asks the API server for its next certificate before this one expires."""


def missing_certificate(files: HostFiles, node: str, now: datetime) -> tuple[CompanionFile, ...]:
    """A certificate for the kubelet of `node`, and the link to it; nothing if `files` have a valid one, or no key to sign one."""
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
    """Whether the kubelet rotates this certificate by a link, and this host has the key of the CA that has signed it."""
    issuer = _read_issuer(files)
    if issuer is None or issuer.certificate.subject != expired.certificate.issuer:
        return False
    return expired.path != KUBECONFIG and file_status.is_symlink(files.path(expired.path))


def renew(files: HostFiles, now: datetime, disk: Disk) -> None:
    """If the kubelet's certificate has expired, write a new one beside it and move the link, as the kubelet does.

    The new one is valid from the same time as the old one, so it also works if the clock is wrong. Raises `RepairRefused`.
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
    """A new certificate and its key, in one file."""
    key = generate.new_key(generate.Algorithm.ECDSA_P256)
    kind = CertificateKind(name="kubelet", place="", purpose="", common_name=common_name, organization="system:nodes")
    certificate = generate.issue(kind, key, (), validity, issuer, os.urandom)
    return generate.certificate_pem(certificate) + generate.key_pem(key)


def _file_name(now: datetime) -> str:
    """The kubelet renews its certificate only if the file in its kubeconfig is a link to another file, such as this one."""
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
