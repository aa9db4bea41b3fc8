"""A repository that is maintained, with a clock that is set: for tests of marks, merges and sweeps.

    kept = MaintainedRepository()
    kept.back_up(cluster); kept.expire(points); kept.fade(points); kept.pass_time(hours=25); kept.merge()
    kept.sweep()

Every point is remembered with what the cluster held; `assert_all_restore` compares each that is listed.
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
    """A place whose points are remembered; its time goes only when it is told to, a quarter of an hour with each backup."""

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
        """So much time goes by."""
        self.now += timedelta(**parts)

    def opened(self, store: BlobStore | None = None, *, readable: bool = True) -> Repository:
        """The repository, through another store if one is given."""
        return open_repository(store if store is not None else self.store, (self.operator,) if readable else ())

    def expire(self, points: Sequence[Manifest], store: BlobStore | None = None) -> list[Manifest]:
        """Mark points, whatever a policy says. Those without a proof are released."""
        return self._change(Expiry, points, store)

    def fade(self, points: Sequence[Manifest], store: BlobStore | None = None) -> list[Manifest]:
        """Let the history of points go, whatever a policy says."""
        return self._change(Fade, points, store)

    def release(self, points: Sequence[Manifest], store: BlobStore | None = None) -> None:
        """Release those of `points` with which no later one was compared, as a person would."""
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
        """The points that can be brought back, whole or with their history."""
        repository = self.opened(readable=False)
        return recallable(read_catalogue(repository), stored_runs(repository))

    def recall(self, points: Sequence[Manifest]) -> MarkResult:
        """Take marks back."""
        repository = self.opened(readable=False)
        return undelete(
            repository, read_catalogue(repository), points, "test", self.writer, now=self.now, clock=self.clock
        )

    def merge(self, store: BlobStore | None = None) -> MergeResult:
        """Merge what can be merged, and remember what was proven."""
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
        """Sweep, as whoever has no identity."""
        return sweep(
            self.opened(store, readable=False), None if only_declared else self.writer,
            clock=self.clock, grace=grace, allow_many=True, proven=self.proven,
        )  # fmt: skip

    def assert_all_restore(self, store: BlobStore | None = None) -> int:
        """Every point that is listed gives back what the cluster held; returns how many there are."""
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
        """The runs that are there."""
        return {blob.name for blob in self.store.list("runs/")}


def copied(store: BlobStore, clock: SetClock) -> MemoryStore:
    """A copy with the times of the original."""
    copy, now = MemoryStore(clock), clock.time
    for blob in store.list():
        clock.time = blob.modified
        copy.put(blob.name, b"".join(store.get(blob.name)))
    clock.time = now
    return copy
