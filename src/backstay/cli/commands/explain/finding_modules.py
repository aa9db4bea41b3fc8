"""The modules that declare findings: `backstay explain` imports them to find every code.

A test compares this table with the source tree, so the build fails if a module declares findings but is not in this table.
"""

from __future__ import annotations

import importlib

FINDING_MODULES: tuple[str, ...] = (
    "backstay.blobs.capability_probe",
    "backstay.host.discovery.search",
    "backstay.formats.bbolt.findings",
    "backstay.formats.data_directory",
    "backstay.formats.raft_snapshot",
    "backstay.formats.record_scan",
    "backstay.formats.startup_check",
    "backstay.formats.wal.reader",
    "backstay.backups.agent.alert_references",
    "backstay.backups.agent.key_custody",
    "backstay.resolve.status.timer",
    "backstay.snapshot.consistency",
    "backstay.snapshot.contents",
    "backstay.snapshot.opened.data_directory",
    "backstay.snapshot.opened.store",
    "backstay.snapshot.save.majority",
    "backstay.snapshot.save.verify",
    "backstay.snapshot.verify",
    "backstay.sources.live_access",
    "backstay.store.durable.version_gaps",
    "backstay.doctor.subjects.administrators",
    "backstay.doctor.subjects.api_server",
    "backstay.doctor.subjects.backups",
    "backstay.doctor.subjects.encryption",
    "backstay.doctor.subjects.saved_files",
    "backstay.doctor.subjects.data",
    "backstay.doctor.subjects.disk",
    "backstay.doctor.subjects.installation",
    "backstay.doctor.subjects.kubelet",
    "backstay.doctor.subjects.last_words",
    "backstay.doctor.subjects.members",
    "backstay.doctor.subjects.network",
    "backstay.doctor.subjects.process",
    "backstay.doctor.subjects.quorum",
    "backstay.doctor.subjects.quota",
    "backstay.doctor.subjects.releases",
    "backstay.doctor.subjects.settings",
    "backstay.doctor.subjects.stalls",
    "backstay.doctor.subjects.tls",
    "backstay.doctor.signatures",
    "backstay.backups.agent.destination",
    "backstay.backups.agent.plain_destination",
    "backstay.backups.plain.vanished_backups",
    "backstay.backups.agent.status_findings",
    "backstay.backups.assessment.findings",
    "backstay.snapshot.stale_snapshot",
    "backstay.backups.retention.object_lock",
    "backstay.history.findings",
    "backstay.history.holds",
    "backstay.backups.retention.sweep",
    "backstay.backups.retention.merge",
    "backstay.backups.retention.merge_proof",
    "backstay.backups.agent.scheduled_retention",
    "backstay.backups.create.create",
    "backstay.backups.companions.collect",
    "backstay.backups.companions.gaps",
    "backstay.backups.companions.recovery_kit",
    "backstay.backups.restore.verify_archive",
    "backstay.backups.restore.drill_backup",
    "backstay.backups.restore.verify_levels",
    "backstay.kube.audit.certificates",
    "backstay.kube.audit.encryption",
    "backstay.kube.audit.old_kms_keys",
    "backstay.kube.audit.misplaced_keys",
    "backstay.kube.audit.broken_references",
    "backstay.kube.audit.api_versions",
    "backstay.repository.points.name_conflicts",
)


def load_findings() -> None:
    """Import these modules, so that the catalogue has every finding."""
    for module in FINDING_MODULES:
        importlib.import_module(module)
