"""Reports that a recovery has left the keys of a new installation in place, so that the nodes and users are locked out."""

import os
from contextlib import suppress
from dataclasses import replace
from datetime import datetime

from backstay import errors
from backstay.config.model import Cluster
from backstay.durable import LocalDisk
from backstay.durable.state_directory import CLUSTER_JOURNALS, RECOVERY_JOURNALS
from backstay.errors.findings import Finding, Severity
from backstay.resolve.repositories import Access
lazy from backstay.findings.doctor_host import PKI_NOT_RESTORED
lazy from backstay.host import LocalHost
lazy from backstay.recover.host.saved_pki import awaited_pki


def lockout_findings(cluster: Cluster, access: Access, now: datetime) -> list[Finding]:
    """Return the finding that `doctor` reports too, if this host still lacks the saved keys."""
    journals = (access.root / top.lstrip("/") for top in (RECOVERY_JOURNALS, CLUSTER_JOURNALS))
    if not any(map(os.path.isdir, journals)):  # most hosts, which then need not load the modules below
        return []
    with suppress(OSError, errors.BackstayError):  # only root can read the journals
        if awaited_pki(LocalHost(access.root), LocalDisk(), now) is not None:
            finding = PKI_NOT_RESTORED.at("this host", "it does not have the saved CA and service account signing key")
            is_accepted = finding.code in cluster.accept_warnings
            return [replace(finding, severity=Severity.NOTE) if is_accepted else finding]
    return []
