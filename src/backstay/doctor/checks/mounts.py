"""Mounted file systems whose server does not answer."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.host.silent_mounts import ANSWER_SECONDS

MOUNT_SILENT = findings.declare(
    "mount-silent",
    Severity.WARNING,
    "The server of a mounted file system, such as NFS, does not answer. doctor has not looked for backups or data there.",
    "start the server of this file system, or repair the network to it; then run doctor again, before you restore anything",
)
MOUNT_BLOCKS = findings.declare(
    "mount-blocks",
    Severity.ERROR,
    "doctor cannot finish its checks, because it waits for a mounted file system whose server does not answer. If etcd's data "
    "or settings are there, etcd waits too.",
    "start the server of this file system, or repair the network to it; do not restore a backup, because nothing is lost",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """One finding for each mount."""
    kind = MOUNT_BLOCKS if facts.is_blocked else MOUNT_SILENT
    for mount in facts.silent_mounts:
        yield kind.at(str(mount.place), f"{mount.source} ({mount.kind}) does not answer within {ANSWER_SECONDS:.0f} s")


CHECK = Check("mounts", "network file systems that do not answer", examine)
