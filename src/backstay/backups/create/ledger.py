"""Gives the data loss checks access to a repository, by implementing the `Ledger` interface in `history.ledger`. The
information comes from the backup manifests and from the signed records that place and lift retention holds.
"""

import math
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta

from backstay import errors
from backstay.backups.create.host_state import WriterState
from backstay.formats.comparison import NOT_COMPARED
from backstay.formats.recovery_record import RecoveryRecord
from backstay.history.chain import Measures
from backstay.history.key_loss import KeyCount
from backstay.history.last_backups import LastBackup
from backstay.history.proof import StoredBackup
from backstay.history.retained import (
    held_before_breaks,
    is_revoked,
    released_backups,
    stored_backup,
    stored_backups,
    uncompared_points,
)
from backstay.repository import object_names
from backstay.repository.archive.reader import has_taken_over
from backstay.repository.lineage.catalogue import DAMAGE, Catalogue, read_catalogue, read_manifest
from backstay.repository.lineage.lineage_ids import lineage_of, sequence_of
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.releases import Release, put_release, read_releases
from backstay.repository.record.segments import read_recent
from backstay.repository.repository import Entropy, Repository
from backstay.repository.retention.break_holds import (
    open_breaks,
    put_break_hold,
    read_break_holds,
    recovery_that_released,
    same_holds,
)
from backstay.repository.retention.holds import Hold, release_hold
from backstay.runtime.clock import Clock
lazy from backstay.backups.create.restored_keys import RepositoryDeletionHolds
lazy from backstay.history.breaks import Break, deciding_recovery
lazy from backstay.history.ledger import BreakHold, Compared, KnownBreaks, LastCopy, ReleaseReason

_CLOCKS_DIFFER = timedelta(hours=1)


@dataclass
class RepositoryLedger:
    """The backups of `cluster` in `repository`, as seen by the host whose local state is `state`."""

    repository: Repository
    state: WriterState
    cluster: str
    clock: Clock
    entropy: Entropy

    holds_first = False

    # --- backups ---

    def backups(self) -> list[StoredBackup]:
        return stored_backups(read_catalogue(self.repository))

    def own_backups_since(self, known: Sequence[LastBackup]) -> Iterator[StoredBackup]:
        """Yield the backups that this host took after the ones in its local state (`known`).

        Each lineage (chain of backups) is searched from newest to oldest, yielding this host's backups that were not
        checked for data loss. The search ends at the first backup that was taken with this host's current state
        directory, which is yielded too.
        """
        if not self.state.has_signing_key():
            return
        own_key = self.state.signing_key().public
        for lineage, sequences in self._manifests_since(known[0]).items():
            for sequence in sequences:
                with suppress(*DAMAGE):
                    manifest = read_manifest(self.repository, lineage, sequence, None)
                    if manifest.cluster != known[0].cluster:
                        break
                    if manifest.writer != own_key or manifest.comparison is None:
                        continue
                    if manifest.comparison == NOT_COMPARED:
                        yield stored_backup(manifest)
                    elif manifest.comparison.series == known[0].next_series:
                        yield stored_backup(manifest)
                        break

    def backup_before(self, new: LastBackup) -> StoredBackup | None:
        own_key = self.state.signing_key().public
        points = self._points(read_catalogue(self.repository))
        own = [point for point in points if point.writer == own_key and point.id != new.id]
        return stored_backup(own[-1]) if own else None

    def last_copies(self, found: Compared) -> list[LastCopy]:
        catalogue = read_catalogue(self.repository)
        new = self._manifest(found.new.id)
        lineage = lineage_of(found.previous)
        previous = sequence_of(found.previous)
        earlier = [point for point in catalogue.points if point.lineage == lineage and point.id != new.id]
        # Also consider the backups that other hosts have taken since this host's previous backup. This host cannot
        # determine whether they were taken before or after etcd lost data.
        end = new.sequence if new.lineage == lineage else math.inf
        later = [point for point in earlier if previous < point.sequence < end]
        # Backups that this host took while it could not write its local state were not checked for data loss. Include
        # the last of them explicitly, because it now has a successor and would otherwise appear to have been checked.
        unremembered = [point.id for point in later if (point.writer, point.comparison) == (new.writer, NOT_COMPARED)]
        waiting = uncompared_points(self.repository, catalogue).union(unremembered[-1:])
        copies = [*self._previous(catalogue, found), *(point for point in later if point.id in waiting)] or earlier[-1:]
        return [LastCopy(point.id, point.lineage == lineage and point.sequence > previous) for point in copies]

    def measures(self, backup: StoredBackup) -> Measures:
        """Return the backup's key count from the audit log. The revision is omitted because it is encrypted in the manifest."""
        entries = (entry for entry in read_recent(self.repository, self.cluster, backup.time) if entry.keys is not None)
        return Measures(keys=next((entry.keys for entry in entries if entry.subject == backup.id), None))

    def counts_since(self, time: datetime) -> Iterator[KeyCount]:
        """Yield the etcd key counts that were logged for backups since `time`.

        Only this host's current chain of backups (its lineage) is included. Otherwise, the counts from a spare machine
        could make a real loss in production look harmless.
        """
        own = {lineage_of(last.id) for last in self.state.last_backups(self.cluster).read()[-1:]}
        with suppress(errors.BackstayError):
            for entry in read_recent(self.repository, self.cluster, time):
                if entry.keys is not None and lineage_of(entry.subject) in own:
                    yield KeyCount(entry.time, entry.keys)

    def lineage_of(self, name: str) -> str:
        return lineage_of(name)

    # --- recoveries ---

    def id_of(self, name: str) -> str:
        return name

    def is_new_host(self, found: Compared, name: str) -> bool:
        """Check whether this host may be a spare machine rather than part of the production cluster that the backup
        `name` came from.

        It is not a spare if, before the recovery, it wrote to the same lineage (chain of backups) as the host that
        signed that backup. The result is also False if the signer is this host, is unknown or has been revoked.
        """
        own_key = self.state.signing_key().public
        backups = self.backups()
        signer = next((backup.signer for backup in backups if backup.id == name), None)
        if signer is None or signer == own_key or is_revoked(self.repository, signer):
            return False
        theirs = {backup.lineage for backup in backups if backup.signer == signer}
        shared = (backup.id for backup in backups if backup.signer == own_key and backup.lineage in theirs)
        return not any(map(deciding_recovery(found.new.state, name).covers, shared))

    def has_revoked_host(self, recovery: RecoveryRecord) -> bool:
        ends = (writer.revoked for writer in self.repository.trust.writers if writer.revoked is not None)
        return any(not end.keys().isdisjoint(recovery.lineages) for end in ends)

    def released_by(self, recoveries: Sequence[RecoveryRecord], found: Compared) -> list[str]:
        members = {recovery.member for recovery in recoveries}
        names = set[str]()
        with suppress(*DAMAGE):
            ended = (hold for hold in read_break_holds(self.repository) if recovery_that_released(hold) in members)
            names = {point for hold in ended for point in hold.points}
        return [name for name in self._existing() if name in names]

    # --- holds and releases ---

    def known_breaks(self) -> KnownBreaks:
        """Return the data losses (history breaks) that the repository has already recorded.

        If a retention hold is corrupt, the result may be incomplete. The caller may then create a duplicate hold, which
        is better than leaving a backup unprotected.
        """
        catalogue = read_catalogue(self.repository)
        with suppress(*DAMAGE):
            holds = read_break_holds(self.repository)
            by_people = (release for release in read_releases(self.repository) if not release.compared_with)
            return KnownBreaks(
                backups=stored_backups(catalogue),
                ever_held=held_before_breaks(holds, catalogue),
                still_held=held_before_breaks((hold for hold in holds if hold.release is None), catalogue),
                given_up={point for release in by_people for point in release.points},
            )
        return KnownBreaks()

    def open_holds(self) -> list[BreakHold]:
        holds = open_breaks(self.repository, self.cluster)
        return [
            BreakHold(hold.id, hold.points, hold.break_kind, hold.is_suspicion) for hold in holds if hold.break_kind
        ]

    def accepted(self) -> Collection[str]:
        return released_backups(self.repository)

    def uncompared(self) -> list[str]:
        catalogue = read_catalogue(self.repository)
        waiting = uncompared_points(self.repository, catalogue)
        return [point.id for point in self._points(catalogue) if point.id in waiting]

    def deletion_holds(self) -> RepositoryDeletionHolds:
        return RepositoryDeletionHolds(self.repository, self.state, self.cluster, self.entropy)

    def hold(self, names: Sequence[str], broken: Break, found: Compared) -> None:
        points = list(map(self._manifest, names))
        if found.broken is not None and has_taken_over(new := self._manifest(found.new.id)):
            # Also hold the new backup, because it contains the archived changes up to the data loss.
            points.append(new)
        key = self.state.signing_key()
        put_break_hold(self.repository, points, broken.kind, key, now=self.clock.now(), entropy=self.entropy)

    def end_by_recovery(self, hold: BreakHold, recovery: RecoveryRecord) -> None:
        if stored := self._open_by_id().get(hold.id):
            self._end(stored, _recovered(recovery), recovery.member)

    def record_return(self, hold: BreakHold, names: Sequence[str], new: LastBackup) -> None:
        """Record that etcd again contains the data from the backups listed in `names`, so that the retention hold no
        longer needs to protect them.

        A hold can cover backups from several hosts, and each host reports only on its own. Once all the backups have
        been reported, the hold is lifted, provided that this host has permission to do so.
        """
        holds = self._open_by_id()
        if (stored := holds.get(hold.id)) is None:
            return
        releases = (release for release in read_releases(self.repository) if release.all_keys_back == hold.id)
        recorded = {point for release in releases for point in release.points}
        if recorded.union(names) >= held_before_breaks([stored], read_catalogue(self.repository)):
            for same in (*same_holds(stored, holds.values()), stored):
                self._end(same, "etcd has the data of this backup again")
        elif not recorded.issuperset(names):
            self._put(Release(self.clock.now(), tuple(names), compared_with=new.id, all_keys_back=hold.id))

    def release(self, names: Sequence[str], reason: ReleaseReason, later: LastBackup) -> None:
        text = _recovered(later.state.recoveries[-1]) if reason is ReleaseReason.RECOVERED else ""
        self._put(Release(self.clock.now(), tuple(names), compared_with=later.id, reason=text))

    # --- documents ---

    def _manifest(self, name: str) -> Manifest:
        return read_manifest(self.repository, lineage_of(name), sequence_of(name), None)

    def _manifests_since(self, last: LastBackup) -> dict[str, list[int]]:
        """Return the sequence numbers added to each lineage since `last`, newest first. This uses only the listing and
        does not read any manifests.
        """
        listed: dict[str, list[tuple[int, datetime]]] = {}
        since = last.time - _CLOCKS_DIFFER
        for blob in self.repository.store.list(object_names.MANIFESTS):
            if position := object_names.parse_manifest_name(blob.name):
                lineage, sequence = position
                listed.setdefault(lineage, []).append((sequence, blob.modified))
                since = blob.modified if last.id == f"{lineage}-{sequence}" else since
        later: dict[str, list[int]] = {}
        for lineage, stored in listed.items():
            for sequence, modified in reversed(stored):
                is_older = sequence <= sequence_of(last.id) if lineage == lineage_of(last.id) else modified < since
                if is_older:
                    break
                later.setdefault(lineage, []).append(sequence)
        return later

    def _points(self, catalogue: Catalogue) -> list[Manifest]:
        return [point for point in catalogue.points if point.cluster == self.cluster]

    def _existing(self) -> list[str]:
        catalogue = read_catalogue(self.repository)
        return [point.id for point in (*catalogue.points, *catalogue.expired)]

    def _previous(self, catalogue: Catalogue, found: Compared) -> list[Manifest]:
        """Return the previous backup. If a repair has replaced it, return the replacement, which has the same timestamp
        but belongs to a different chain of backups (lineage).
        """
        intact = [point for point in catalogue.points if point.id == found.previous]
        marked = [point for point in catalogue.expired if point.id == found.previous]
        ended = next((backup.time for backup in found.memory.remembered if backup.id == found.previous), None)
        if intact or ended is None:
            return intact or marked
        older = [point for point in self._points(catalogue) if point.id != found.new.id and point.time <= ended]
        if marked:
            return [point for point in older if point.time == marked[0].time] or marked
        # The previous backup's manifest has also been lost. Identify that backup by its time instead, which this host
        # has recorded.
        newest = sorted(older, key=lambda point: point.time)[-1:]
        return [point for point in newest if point.lineage != lineage_of(found.previous)]

    def _open_by_id(self) -> dict[str, Hold]:
        return {hold.id: hold for hold in open_breaks(self.repository)}

    def _end(self, hold: Hold, reason: str, recovery: str = "") -> None:
        key = self.state.maintaining_key()
        release_hold(self.repository, hold, reason, key, now=self.clock.now(), entropy=self.entropy, recovery=recovery)

    def _put(self, release: Release) -> None:
        put_release(self.repository, release, self.state.signing_key(), self.entropy)


def _recovered(recovery: RecoveryRecord) -> str:
    return f"the cluster was recovered as member {recovery.member}"
