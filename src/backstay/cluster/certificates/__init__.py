"""Manages etcd's certificates in kubeadm's layout: one CA and the certificates that it issues.

* `layout` defines the files and the components that use them.
* `plan` decides which files to create, keep or renew, and rejects mismatched files.
* `generate` creates keys and certificates in memory.
* `write` writes the files, keys first, and replaces only renewed certificates.
* `inspect` reads and compares existing certificates.

This package is used by `backstay pki` and by local clusters. To replace a key and its certificate, move both files away
and create a new plan.
"""

from backstay.cluster.certificates.generate import Algorithm
from backstay.cluster.certificates.layout import AUTHORITY, KINDS, CertificateKind, TlsFiles, files_for
from backstay.cluster.certificates.plan import Action, PkiOptions, PkiPlan, make_plan
from backstay.cluster.certificates.write import write_certificates

__all__ = [
    "AUTHORITY",
    "KINDS",
    "Action",
    "Algorithm",
    "CertificateKind",
    "PkiOptions",
    "PkiPlan",
    "TlsFiles",
    "files_for",
    "make_plan",
    "write_certificates",
]
