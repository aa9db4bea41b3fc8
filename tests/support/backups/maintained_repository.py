"""A repository with a controllable clock, for testing how backups are marked for deletion, merged and pruned.

    kept = MaintainedRepository()
    kept.back_up(cluster); kept.expire(points); kept.fade(points); kept.pass_time(hours=25); kept.merge()
    kept.sweep()

The cluster's contents are recorded at each backup, and `assert_all_restore` compares every listed backup with them.
"""

import os
from collections.abc import Sequence
from datetime import timedelta
from pathlib import Path

from backstay.backups.retention.mark import MarkResult, commit_change, recallable, undelete
from backstay.backups.retention.merge import MergeResult, merge
from backstay.backups.retention.policy_check import stored_runs
from backstay.backups.retention.sweep import SweepResult, sweep
from backstay.blobs.interface import BlobStore
from backstay.formats.mvcc import decode_key_value
from backstay.history.retained import uncompared_points
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.maintenance_changes import Expiry, Fade
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.releases import Release, put_release
from backstay.repository.points.draft import CommittedPoint
from backstay.repository.points.incremental import BaseRule
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import Repository, open_repository
from backstay.repository.retention.pins import TTL
from backstay.telemetry import SilentProgress
from tests.support.backups.sample_repository import Cluster, Element, SampleRepository, SetClock, normalised
from tests.support.services.memory_store import MemoryStore

GRACE = timedelta(hours=24)
assert TTL < GRACE


class MaintainedRepository(SampleRepository):
    """A test repository that records the expected contents of each backup. Its clock advances by 15 minutes with each
    backup, and otherwise only on request.
    """

    def __init__(
        self, *, seed: int = 1, plaintext: bool = False, spill: Path | None = None, store: BlobStore | None = None
    ) -> None:
        super().__init__(store, seed=seed, plaintext=plaintext, spill=spill)
        self.held: dict[str, tuple[list[Element], dict[bytes, bytes]]] = {}
        self.states: dict[str, list[Element]] = {}
        self.proven: frozenset[str] = frozenset()

    def back_up(self, cluster: Cluster, *, rule: BaseRule | None = None) -> CommittedPoint:
        point = super().back_up(cluster, rule=rule)
        self.held[point.manifest.id] = (normalised(cluster), cluster.live())
        compacted = cluster.copy()
        compacted.compact(compacted.revision)
        self.states[point.manifest.id] = list(compacted.elements())
        return point

    def pass_time(self, **parts: float) -> None:
        """Advance the clock by the given `timedelta` arguments."""
        self.now += timedelta(**parts)

    def opened(self, store: BlobStore | None = None, *, readable: bool = True) -> Repository:
        """Open the repository, using `store` instead of the default blob store if it is given."""
        return open_repository(store if store is not None else self.store, (self.operator,) if readable else ())

    def expire(self, points: Sequence[Manifest], store: BlobStore | None = None) -> list[Manifest]:
        """Mark backups for deletion regardless of the retention policy. This also overrides the rule that protects a
        backup until it has been compared with a later one.
        """
        return self._change(Expiry, points, store)

    def fade(self, points: Sequence[Manifest], store: BlobStore | None = None) -> list[Manifest]:
        """Mark the revision history of the given backups for deletion, regardless of the retention policy."""
        return self._change(Fade, points, store)

    def release(self, points: Sequence[Manifest], store: BlobStore | None = None) -> None:
        """Allow the backups in `points` to be deleted, as an operator can. A backup is otherwise protected until it has
        been compared with a later one.
        """
        repository = self.opened(store, readable=False)
        waiting = uncompared_points(repository, read_catalogue(repository))
        if names := tuple(point.id for point in points if point.id in waiting):
            put_release(repository, Release(self.now, names, reason="test"), self.writer, os.urandom)

    def _change(self, kind: type[Expiry | Fade], points: Sequence[Manifest], store: BlobStore | None) -> list[Manifest]:
        self.release(points, store)
        repository = self.opened(store, readable=False)
        done = []
        for lineage in read_catalogue(repository).lineages:
            own = tuple(each.sequence for each in points if each.lineage == lineage.id)
            if own:
                done.append(
                    commit_change(
                        repository,
                        kind(own, "", "test", 3600),
                        self.writer,
                        lineage=lineage.id,
                        cluster=lineage.manifests[-1].cluster,
                        since=lineage.last,
                        now=self.now,
                    )
                )
        return done

    def recallable(self) -> tuple[Manifest, ...]:
        """Return the backups whose data or revision history can still be undeleted."""
        repository = self.opened(readable=False)
        return recallable(read_catalogue(repository), stored_runs(repository))

    def recall(self, points: Sequence[Manifest]) -> MarkResult:
        """Remove the deletion marks from the given backups."""
        repository = self.opened(readable=False)
        return undelete(
            repository, read_catalogue(repository), points, "test", self.writer, now=self.now, clock=self.clock
        )

    def merge(self, store: BlobStore | None = None) -> MergeResult:
        """Merge all eligible data files and record which merges have been verified."""
        merged = merge(
            self.opened(store),
            self.writer,
            clock=self.clock,
            entropy=self.entropy,
            spill=self.spill,
            progress=SilentProgress(),
            proven=self.proven,
        )
        self.proven = merged.merges.rows
        return merged

    def sweep(
        self, store: BlobStore | None = None, *, only_declared: bool = False, grace: timedelta = GRACE
    ) -> SweepResult:
        """Prune marked backups as a host without a private key would."""
        return sweep(
            self.opened(store, readable=False), None if only_declared else self.writer,
            clock=self.clock, grace=grace, allow_many=True, proven=self.proven,
        )  # fmt: skip

    def assert_all_restore(self, store: BlobStore | None = None) -> int:
        """Assert that every listed backup matches the cluster's contents at the time it was taken, and return the
        number of backups.
        """
        repository = self.opened(store)
        points = read_catalogue(repository).require_intact().points
        for point in points:
            elements, live = self.held[point.id]
            if point.is_state_only:
                elements = self.states[point.id]
            reader = PointReader(repository, point)
            assert sorted(record.element for record in reader.everything()) == elements, point.id
            found = {record.key: record.value for record in reader.state() if not record.tombstone}
            assert {key: decode_key_value(value).value for key, value in found.items()} == live, point.id
        return len(points)

    def run_names(self) -> set[str]:
        """Return the names of the data files in the repository."""
        return {blob.name for blob in self.store.list("runs/")}


def copied(store: BlobStore, clock: SetClock) -> MemoryStore:
    """Return an in-memory copy of `store` that preserves modification times."""
    copy, now = MemoryStore(clock), clock.time
    for blob in store.list():
        clock.time = blob.modified
        copy.put(blob.name, b"".join(store.get(blob.name)))
    clock.time = now
    return copy
