"""Whether the kubelet's directory has a manifest of etcd, and no second copy of any manifest."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import Command
from backstay.errors.suggest import fragment as suggest
from backstay.host.discovery import InstallationKind

MANIFEST_COPY = findings.declare(
    "manifest-copy",
    Severity.WARNING,
    "The kubelet's manifest directory contains a copy of a manifest. The kubelet runs every file in this directory, even "
    "one that ends in `.bak`, so it may start the pod with the old settings of the copy.",
    "move the copy out of the kubelet's manifest directory",
)
MANIFEST_MISSING = findings.declare(
    "manifest-missing",
    Severity.ERROR,
    "The kubelet does not start etcd, because etcd's manifest is missing from the kubelet's manifest directory, or is "
    "not valid. Often somebody has moved the manifest away to stop etcd, or made a mistake while editing it.",
    "move the manifest back or correct it; or write a new one with `sudo kubeadm init phase etcd local`, which does not "
    "change etcd's data",
)
RECOVERY_OPEN = findings.declare(
    "recovery-open",
    Severity.ERROR,
    "A recovery of this host was started with `backstay recover`, but is not finished. It may have moved manifests or "
    "data.",
    "`sudo backstay recover --resume` finishes the recovery; `sudo backstay recover --rollback` undoes it",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """Report copies of manifests, and missing ones."""
    found = facts.discovery
    if found is None:
        return
    if facts.unfinished_recovery:
        go_on = suggest("backstay recover {}", Command(facts.unfinished_recovery))
        yield RECOVERY_OPEN.at("this host", f"`{go_on}` finishes the recovery")
    for copy in found.copies():
        yield MANIFEST_COPY.at(str(copy.path), f"the kubelet also runs this file, as the pod {copy.name}")
    if (
        facts.installation is not None
        and facts.installation.kind is InstallationKind.KUBEADM_FILES
        and not facts.unreadable
    ):
        where = (
            f"a manifest of etcd is at {facts.moved_manifest}"
            if facts.moved_manifest is not None
            else "no manifest of etcd was found elsewhere"
        )
        if (unread := found.unread_manifest) is not None:
            where = f"{unread.evidence}; {where}"
        yield MANIFEST_MISSING.at(str(found.manifests / "etcd.yaml") if unread is None else unread.subject, where)


CHECK = Check("manifests", "manifests that the kubelet runs", examine)
