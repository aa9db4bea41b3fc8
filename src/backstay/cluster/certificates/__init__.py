"""The certificates of an etcd, in kubeadm's layout: one authority, and the certificates that it has issued.

layout    lists the files, and which programs use them
plan      decides which files are created, kept or renewed, and refuses files that do not match
generate  creates keys and certificates in memory
write     writes the files, keys first; replaces only renewed certificates
inspect   reads and compares existing certificates

`backstay pki` and clusters on this machine use this package. To replace a key and its certificate, move both files away and make
a new plan.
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
