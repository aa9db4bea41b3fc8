"""Execute a repair plan. If a repair is interrupted, running it again completes the remaining work.

A repair does not destroy data. A corrupt file is copied to `quarantine/` before it is replaced or removed. A lost
backup is only marked for deletion, so its other files are normally kept until the backup would have expired.
"""

import logging
from datetime import datetime
from functools import partial

from backstay import errors
from backstay.backups.repair.plan import RepairPlan
from backstay.backups.retention.mark import commit_change
from backstay.backups.retention.plan import promised_before
from backstay.blobs.interface import BlobStore, Content
from backstay.crypto.signatures import SigningKey
from backstay.repository import object_names
from backstay.repository.damage_reports import stored_sha256
from backstay.repository.lineage.catalogue import head_number, read_catalogue
from backstay.repository.lineage.commit import put_once
from backstay.repository.lineage.maintenance_changes import RECALL, Expiry, Fade, Recall
from backstay.repository.lineage.manifest import Manifest, encode_manifest
from backstay.repository.losses import ManifestRange
from backstay.repository.notes.write_offs import put_write_off
from backstay.repository.quarantine import copy_to_quarantine
from backstay.repository.record.entries import WRITTEN_OFF
from backstay.repository.record.events import record_deletions
from backstay.repository.repository import Entropy, Repository, sha256_text
from backstay.repository.retention.holds import put_hold
from backstay.telemetry import Progress

_log = logging.getLogger(__name__)
_REASON = "written off by `backstay repair`"
_UNKNOWN_HASH = "0" * 64


def replace_files(store: BlobStore, plan: RepairPlan, progress: Progress) -> None:
    """Replace the corrupt files for which the plan has a replacement. No key is required. Storage errors are propagated."""
    progress.begin("replacing corrupt files", None)
    # Copy manifests last so that a backup is not listed before its files exist.
    for name in sorted(plan.copy, key=lambda name: (name.startswith(object_names.MANIFESTS), name)):
        source = plan.copy[name]
        sha256 = object_names.run_sha256(name) if object_names.is_run(name) else stored_sha256(source, name)
        progress.advance(_replace(store, name, partial(source.get, name), sha256))
    for name, slot in plan.new_slots.items():
        _replace(store, name, slot, sha256_text(slot))
    for name in plan.quarantine:
        copy_to_quarantine(store, name)
        store.delete(name)


def _replace(store: BlobStore, name: str, content: Content, sha256: str | None) -> int:
    _log.info("replacing %s", name)
    copy_to_quarantine(store, name)
    size = store.put(name, content, create_only=False)
    if stored_sha256(store, name) != sha256:
        raise errors.ObjectDamaged(
            f"`{name}` is still corrupt after being replaced",
            where=store.location,
            next_step="check the disks and logs of the storage server, then run the command again",
        )
    return size


def write_off_files(
    repository: Repository, plan: RepairPlan, key: SigningKey, *, cluster: str, now: datetime, entropy: Entropy
) -> None:
    """Record the unrecoverable files as permanently lost, so that missing manifests no longer invalidate the chain of
    backups that they belonged to.

    The cluster name is normally read from the chain's remaining manifests. If none remain, `cluster` is used instead.
    """
    for name in plan.lost_holds:
        reason = f"replaces the damaged {name}, whose backups are unknown"
        points = (*plan.catalogue.points, *plan.catalogue.expired)
        put_hold(repository, points, reason, None, key, now=now, entropy=entropy)
    clusters = {lineage.id: lineage.head.cluster for lineage in plan.catalogue.lineages if lineage.head is not None}
    for gap in sorted(plan.losses.manifests, reverse=True):
        if head_number(repository, gap.lineage) <= gap.last:
            _close_gap(repository, gap, key, cluster=clusters.get(gap.lineage, cluster), now=now)
    # Record each lost data file as corrupt. This stops all hosts from basing a new backup on the file, even hosts that
    # have never read it.
    for name in filter(object_names.is_run, plan.losses.files):
        repository.damage_reports.add(name)
    put_write_off(repository, plan.losses, key, now=now, entropy=entropy)


def _close_gap(repository: Repository, gap: ManifestRange, key: SigningKey, *, cluster: str, now: datetime) -> None:
    """Prevent a new backup from reusing the ID of a lost one.

    A backup's ID contains the sequence number of its manifest. If the newest manifests are lost, their numbers would be
    assigned again. This function therefore writes an empty manifest with the next higher number.
    """
    manifest = Manifest(
        lineage=gap.lineage,
        sequence=gap.last + 1,
        previous=_UNKNOWN_HASH,
        parent=None,
        kind=RECALL,
        cluster=cluster,
        time=now,
        trust=repository.trust.number,
        runs=(),
        slots=(),
        sealed=b"",
        writer=key.public,
        change=Recall(points=(), reason=_REASON),
    )
    put_once(repository.store, manifest.where, encode_manifest(manifest, repository.id, key))


def write_off_backups(repository: Repository, plan: RepairPlan, key: SigningKey, *, now: datetime) -> list[Manifest]:
    """Mark the lost backups for deletion, drop corrupt revision history, and return the resulting commits. Errors from
    `commit_change` are propagated.
    """
    commits = []
    for lineage in read_catalogue(repository).require_intact().lineages:
        since = lineage.last
        for kind, points in ((Expiry, plan.write_off), (Fade, plan.drop_history)):
            own = [point for point in points if point.lineage == lineage.id]
            if not own:
                continue
            _log.info("%s of %s", kind.__name__, ", ".join(point.id for point in own))
            # Copy the previously recorded retention period into this commit. The next retention plan compares its
            # policy with the period in the latest commit of this kind, to detect whether retention was shortened.
            promised = promised_before(plan.catalogue, own[0].cluster)
            window = int((promised.window if kind is Expiry else promised.history).total_seconds())
            change = kind(points=tuple(sorted(point.sequence for point in own)), plan="", reason=_REASON, window=window)
            commit = commit_change(
                repository, change, key, lineage=lineage.id, cluster=own[0].cluster, since=since, now=now
            )
            commits.append(commit)
            since = commit.sequence
    record_deletions(repository, plan.write_off, key, now=now, result=WRITTEN_OFF)
    return commits
