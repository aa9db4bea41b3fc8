"""The `Place` implementation for a repository."""

import os
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import cached_property
from pathlib import Path

from backstay.backups.all_copies.backups import BackupCopy, State
from backstay.backups.create.host_state import WriterState
from backstay.backups.retention.confirmed_marks import confirm_marks, confirmation
from backstay.backups.retention.policy_check import read_marked_points, stored_runs
from backstay.crypto.object_encryption import ObjectClass
from backstay.history.retained import gap_findings, left_behind, uncompared_points
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import (
    DAMAGE,
    Catalogue,
    read_catalogue,
    readable_facts,
    without_lost_history,
)
from backstay.repository.lineage.manifest import Manifest, PointFacts
from backstay.repository.notes.releases import Release, put_release
from backstay.repository.notes.tags import EXTRA_TAG, all_tags, put_tag, read_tags, tags_by_point
from backstay.repository.notes.verification_results import failed_points, newest_by_point, read_facts
from backstay.repository.repository import Repository
from backstay.repository.retention.break_holds import same_holds, with_extra_backups
from backstay.repository.retention.holds import Hold, held_backups, put_hold, read_holds, release_hold
from backstay.telemetry import Progress
lazy from backstay.backups.all_copies.place import ArchivedChanges, Rules, end_of_locks, kept_backups
lazy from backstay.backups.restore.verify import verify
lazy from backstay.backups.retention.expired_batches import BATCH_AGE
lazy from backstay.backups.retention.mark import mark_by_hand, recallable, require_maintainer, undelete
lazy from backstay.backups.retention.object_lock import lock_held
lazy from backstay.backups.retention.plan import point_of
lazy from backstay.errors.findings import Finding
lazy from backstay.policy.retention.decide import Kept
lazy from backstay.policy.retention.forecast import expiry_of_points
lazy from backstay.policy.retention.policy import GRACE, Policy
lazy from backstay.repository.archive.index import batches_in
lazy from backstay.repository.points.extra_backups import extra_backups
lazy from backstay.snapshot.verification_level import Level

_RUN_TAKES = timedelta(minutes=1)
"""The margin that is added to the estimated deletion time of a backup.

A scheduled run takes a new backup before it marks old ones for deletion, so their grace period begins slightly after
the run starts. It may therefore not be over when a run starts exactly one day later.
"""


@dataclass(frozen=True, kw_only=True)
class RepositoryPlace:
    """An open repository. `rules` returns a cluster's settings from backstay.toml. If `locks` is true, new retention
    holds must be locked in storage.
    """

    name: str
    repository: Repository
    state: WriterState
    rules: Callable[[str], Rules[Policy] | None]
    locks: bool
    scratch: Callable[[], Path]
    now: datetime

    @cached_property
    def catalogue(self) -> Catalogue:
        """The repository's manifests, cached on first access."""
        return read_catalogue(self.repository)

    def copies(self) -> list[BackupCopy]:
        results = read_facts(self.repository)
        verified = newest_by_point(results)
        failed = failed_points(results)
        given_tags = tags_by_point(read_tags(self.repository))

        def describe(listed: Manifest, state: State) -> BackupCopy:
            point = without_lost_history(self.repository, listed)
            facts = self._facts(point, state)
            tags = all_tags(point, facts, given_tags.get(point.id, ()))
            return BackupCopy(
                place=self.name,
                id=point.id,
                cluster=point.cluster,
                time=point.time,
                state=state,
                size=point.stored_bytes,
                revision=None if facts is None else facts.revision,
                tags=tags,
                assessment=point.assessment,
                is_extra=EXTRA_TAG in tags,
                has_failed=point.id in failed,
                manifest=point,
                facts=facts,
                verified=verified.get(point.id),
            )

        marked = {point.id: point for point in read_marked_points(self.repository, self.catalogue)}
        return [
            *(describe(point, State.KEPT) for point in self.catalogue.points),
            *(describe(point, State.MARKED) for point in marked.values()),
            *(describe(point, State.DELETED) for point in self.catalogue.swept if point.id not in marked),
        ]

    def _facts(self, point: Manifest, state: State) -> PointFacts | None:
        if state is State.KEPT:
            return readable_facts(self.repository, point)
        # Tolerate corruption in a backup that is marked for deletion, because `backstay repair` marks the backups that
        # it cannot recover.
        with suppress(*DAMAGE):
            return readable_facts(self.repository, point) if state is State.MARKED else None
        return None

    def size(self) -> int:
        return sum(blob.size for blob in self.repository.store.list(""))

    def add_tag(self, copy: BackupCopy, tag: str) -> None:
        put_tag(self.repository, [_point(copy)], tag, self.state.signing_key(), now=self.now, entropy=os.urandom)

    def holds(self) -> Sequence[Hold]:
        holds = read_holds(self.repository)
        if not any(hold.is_for_deletion for hold in holds):
            return holds
        return with_extra_backups(self.repository, holds, read_catalogue(self.repository).points)

    def add_hold(self, copy: BackupCopy, hold: Hold) -> Hold:
        return put_hold(
            self.repository,
            [_point(copy)],
            hold.reason,
            hold.until,
            self.state.signing_key(),
            now=hold.time,
            # Reuse the hold's ID so that it is the same at every destination.
            entropy=lambda _: bytes.fromhex(hold.id),
        )

    def protect_holds(self) -> Sequence[Finding]:
        self.state.keep_holds(self.repository)
        return lock_held(self.repository, self.now) if self.locks else ()

    def release_hold(self, hold: Hold, reason: str) -> Hold:
        key = self.state.maintaining_key()
        for other in same_holds(hold, self.holds()):
            release_hold(self.repository, other, reason, key, now=self.now, entropy=os.urandom)
        return release_hold(self.repository, hold, reason, key, now=self.now, entropy=os.urandom)

    def uncompared(self) -> Collection[str]:
        return uncompared_points(self.repository, self.catalogue.require_intact())

    def release_backup(self, copy: BackupCopy, reason: str) -> None:
        self.require_may_delete()
        release = Release(self.now, (copy.id,), reason=reason)
        put_release(self.repository, release, self.state.maintaining_key(), os.urandom)

    def require_may_delete(self) -> None:
        self.catalogue.require_intact()
        require_maintainer(self.repository, self.state.maintaining_key())

    def before_losses(self, cluster: str) -> Collection[str]:
        rules = self.rules(cluster)
        limit = MAX_KEY_LOSS if rules is None else rules.max_key_loss
        remembered = self.state.last_backups(cluster).read()
        return kept_backups(gap_findings(self.repository, self.catalogue, self.name, cluster, remembered, limit))

    def locked_until(self, copy: BackupCopy) -> datetime | None:
        """Return the latest lock expiry of the data files that only this backup uses. The manifest and shared files are
        ignored because pruning does not need to delete them.
        """
        shared = {run.name for point in self.catalogue.points if point.id != copy.id for run in point.runs}
        return end_of_locks(self.repository.store, (run.name for run in _point(copy).runs if run.name not in shared))

    def is_intact(self, copy: BackupCopy, progress: Progress) -> bool:
        verified = verify(
            self.repository,
            self.catalogue,
            [_point(copy)],
            Level.INTACT,
            spill=self.scratch(),
            entropy=os.urandom,
            progress=progress,
        )
        return any(point.reached >= Level.INTACT for point in verified.points)

    def built_on(self, copy: BackupCopy) -> Collection[str]:
        point = _point(copy)
        base = point.of_kind(ObjectClass.BASE)
        later = (other for other in self.catalogue.points if other.is_after(point))
        return [other.id for other in later if other.of_kind(ObjectClass.BASE) == base]

    def archived_changes(self, cluster: str, without: Collection[str]) -> ArchivedChanges | None:
        lineages = [one.id for one in self.catalogue.lineages if one.head is not None and one.head.cluster == cluster]
        stored = (blob for one in lineages for blob in self.repository.store.list(f"{object_names.RUNS}{one}/"))
        batches = batches_in(stored, self.catalogue.named_runs)
        if not batches:
            return None
        names = filter(None, (object_names.parse_batch(batch.name) for batch in batches))
        backups_end = self.expected_end({f"{name.lineage}-{name.root}" for name in names}, cluster, without)
        rules = self.rules(cluster)
        if rules is None or backups_end is None:
            return ArchivedChanges(until=None)
        old_enough = max(batch.modified for batch in batches) + BATCH_AGE
        # Archive batches are pruned only after the backup that they follow has been deleted. They are therefore deleted
        # one scheduled run later than that backup.
        return ArchivedChanges(until=rules.next_backup(max(backups_end, old_enough)))

    def expected_end(self, ids: Collection[str], cluster: str, without: Collection[str]) -> datetime | None:
        rules = self.rules(cluster)
        if rules is None:
            return None
        manifests = [point for point in self.catalogue.points if point.cluster == cluster and point.id not in without]
        parents = self.catalogue.parents_among(manifests)
        points = [point_of(manifest, None, -1, parents) for manifest in manifests]
        kept = Kept(
            held=held_backups(self.holds(), self.now),
            uncompared=left_behind(self.repository, self.catalogue).keys(),
            extra=extra_backups(self.repository, manifests),
        )
        marked = expiry_of_points(ids, points, rules.retention, kept, rules.next_backup, self.now)
        return None if marked is None else rules.next_backup(marked + GRACE + _RUN_TAKES)

    def other_hosts(self, cluster: str) -> Sequence[str]:
        own = {state.signing_key().public for state in (self.state, self.state.maintainer) if state.has_signing_key()}
        manifests = (manifest for lineage in self.catalogue.lineages for manifest in lineage.manifests)
        others = {manifest.writer for manifest in manifests if manifest.cluster == cluster} - own
        writers = self.repository.trust.writers
        return [writer.label for writer in writers if writer.key in others and writer.revoked is None]

    def is_swept_by_runs(self, cluster: str) -> bool:
        rules = self.rules(cluster)
        return rules is not None and rules.maintain and bool(self.state.lineage(cluster))

    def mark(self, copies: Sequence[BackupCopy]) -> datetime:
        # Check that this host can record the deletion before marking any backups. Without that record, it would later
        # warn that the backups were marked for deletion unexpectedly.
        confirm_marks(self.state.host_directory, ())
        points = [_point(copy) for copy in copies]
        marks = mark_by_hand(self.repository, self.catalogue, points, self.state.maintaining_key(), now=self.now)
        confirm_marks(self.state.host_directory, (confirmation(name, mark.sha256) for name, mark in marks.items()))
        return min(mark.time for mark in marks.values()) + GRACE

    def recallable(self) -> Collection[str]:
        return {point.id for point in recallable(self.catalogue, stored_runs(self.repository))}

    def unmark(self, copies: Sequence[BackupCopy], reason: str) -> None:
        points = [_point(copy) for copy in copies]
        key = self.state.maintaining_key()
        undelete(self.repository, self.catalogue.require_intact(), points, reason, key, now=self.now)


def _point(copy: BackupCopy) -> Manifest:
    assert copy.manifest is not None
    return copy.manifest
