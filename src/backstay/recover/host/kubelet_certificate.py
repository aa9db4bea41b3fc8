"""Issues a client certificate for the kubelet of a new host, if the backup has none that is valid.

kubeadm's `kubelet.conf` names a file that the kubelet renews by itself. Without that file, the kubelet does not start, and so it
runs no static pod. Backups of earlier releases lack the file, and in an old backup it may have expired.
"""

from __future__ import annotations

import hashlib
import os
import re
from datetime import datetime, timedelta
from pathlib import PurePosixPath

from cryptography import x509

from backstay.backup.companions.paths import PKI
from backstay.cluster.certificates import generate
from backstay.cluster.certificates.layout import CertificateKind
from backstay.host.discovery import HostFiles
from backstay.repository.points.companions import Companion, CompanionFile

_KUBECONFIG = "/etc/kubernetes/kubelet.conf"
_AUTHORITY = "/etc/kubernetes/pki/ca"
_NAMED = re.compile(r"^\s*client-certificate:\s*(/\S+)\s*$", re.MULTILINE)
_VALID = timedelta(days=30)
"""The kubelet asks the API server for its next certificate before this one expires."""


def missing_certificate(files: HostFiles, node: str, now: datetime) -> tuple[CompanionFile, ...]:
    """A certificate for the kubelet of `node`, and the link to it; nothing if `files` have a valid one, or no key to sign one."""
    try:
        named = _NAMED.search(files.read(_KUBECONFIG))
        if named is None or _is_valid(files, named[1], now):
            return ()
        authority = x509.load_pem_x509_certificate(files.read_bytes(f"{_AUTHORITY}.crt"))
        issuer = generate.Issuer(authority, generate.read_key(files.read_bytes(f"{_AUTHORITY}.key")))
    except (OSError, ValueError):
        return ()
    key = generate.new_key(generate.Algorithm.ECDSA_P256)
    kind = CertificateKind("kubelet", "", "", common_name=f"system:node:{node}", organization="system:nodes")
    validity = generate.Validity(now - generate.BACKDATED, now + _VALID)
    content = generate.certificate_pem(generate.issue(kind, key, (), validity, issuer, os.urandom)) + generate.key_pem(
        key
    )
    # The kubelet renews its certificate only if the named file is a link.
    path = str(PurePosixPath(named[1]).with_name(f"kubelet-client-{now:%Y-%m-%d-%H-%M-%S}.pem"))
    return _file(path, content), _file(named[1], b"", link=path)


def _is_valid(files: HostFiles, path: str, now: datetime) -> bool:
    try:
        return x509.load_pem_x509_certificate(files.read_bytes(path)).not_valid_after_utc > now
    except (OSError, ValueError):
        return False


def _file(path: str, content: bytes, link: str = "") -> CompanionFile:
    digest = hashlib.sha256(content).hexdigest()
    return CompanionFile(Companion(path, PKI, 0o600, 0, 0, "root", "root", len(content), digest, link), content)
