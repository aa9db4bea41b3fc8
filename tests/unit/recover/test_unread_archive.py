"""A plan knows the end of an archive from the backup's fingerprint and the batches, as well as from the restored records."""

import json
import random
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from backstay import errors
from backstay.backups.restore.restore import DataDirOptions, plan_restore, restore
from backstay.durable import LocalDisk
from backstay.history.fingerprint import Fingerprint, fingerprint_of
from backstay.history.relation import Relation, compare
from backstay.recover.sources import unread_backup
from backstay.recover.sources.authority import PUBLISHED
from backstay.recover.sources.unread_backup import UnreadBackup, open_unread
from backstay.repository.archive import last_changes
from backstay.repository.archive.moments import open_chosen
from backstay.repository.archive.timeline import State
from backstay.repository.points.selection import choose
from backstay.runtime import native
from backstay.runtime.clock import SystemClock
from backstay.snapshot.opened import open_file
from backstay.snapshot.restore import Target
from backstay.snapshot.restore.members import new_cluster
from backstay.telemetry import SilentProgress
from tests.support.backups.followed_cluster import BatchWriter
from tests.support.backups.sample_repository import Cluster, SampleRepository

RESOURCES = ("configmaps", "pods", "events", "leases", "clusterroles", "example.com/widgets", "jobs")
KEYS = [
    *(
        f"/registry/{resource}/{namespace}/{name}".encode()
        for resource in RESOURCES
        for namespace in "ab"
        for name in "xyz"
    ),
    b"/other/key",
    b"compact_rev_key",
    PUBLISHED,
]
OWNERS = (
    [],
    [{"apiVersion": "v1", "kind": "Pod"}],
    [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "controller": True}],
)
TOOLS: dict[str, Any] = {"disk": LocalDisk(), "clock": SystemClock(), "progress": SilentProgress()}


class Archive:
    """A backup with history, and batches in which keys of all kinds come and go."""

    def __init__(self, directory: Path, seed: int = 0, batches: int = 5) -> None:
        self._directory = directory
        self._chance = random.Random(seed)
        self.cluster = Cluster()
        self.cluster.put(b"/registry/namespaces/a", b"{}")
        self._write(30)
        self.cluster.compact(self._chance.choice((2, 15, self.cluster.revision)))
        with open_file(self.cluster.file(directory / "backup.db")) as store:
            self.backup = fingerprint_of(store)
        self.repo = SampleRepository()
        self.writer = BatchWriter(self.repo, self.repo.back_up(self.cluster))
        for _ in range(batches):
            self.add_batch()

    def add_batch(self) -> None:
        self._write(self._chance.choice((1, 2)))
        self.writer.cut(self.cluster)

    def state(self, revision: int = 0) -> State:
        return choose(self.repo.repository(), self.repo.catalogue().points, str(revision or self.cluster.revision))

    def unread(self) -> UnreadBackup | None:
        return open_unread(self.repo.repository(), self.state(), self.backup)

    def restored(self) -> Fingerprint:
        revision = self.cluster.revision
        point = open_chosen(self.repo.repository(), self.state())
        plan = plan_restore(point, self._directory / f"{revision}.db", revision=revision)
        restore(point, plan, entropy=self.repo.entropy, **TOOLS)
        with open_file(plan.target) as store:
            return replace(fingerprint_of(store), raft_index=None)

    def _write(self, count: int) -> None:
        for _ in range(count):
            live = self.cluster.live()
            changes = []
            for key in self._chance.sample(KEYS, 3):
                metadata = {"ownerReferences": self._chance.choice(OWNERS), "uid": self._chance.random()}
                is_deleted = key in live and self._chance.random() < 0.4
                changes.append((key, None if is_deleted else json.dumps({"metadata": metadata}).encode()))
            self.cluster.write(changes, lease=self._chance.choice((0, 0, 0, 77)))


@pytest.fixture(autouse=True)
def _is_large(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unread_backup, "READ_AT_ONCE_BYTES", 0)
    monkeypatch.setattr(last_changes, "_in_use", {})


def without_order(state: Fingerprint) -> dict[str, object]:
    keys = state.keys
    assert keys is not None and keys.of_pods is not None
    rows = zip(keys.hashes, keys.create_revisions, keys.mod_revisions, keys.versions, keys.kinds, strict=True)
    return {
        "numbers": (state.revision, state.compact_revision, state.raft_index, state.recoveries, state.encryption),
        "records": state.records,
        "rows": sorted(rows),
        "resources": keys.resources,
        "of pods": {name: {keys.hashes[at] for at in positions} for name, positions in keys.of_pods.items()},
        "followed": sorted((key, folder.resource, folder.namespace) for key, folder in keys.followed_keys()),
    }


@pytest.mark.parametrize("batches", [1, 6, 40])
@pytest.mark.parametrize("seed", range(6))
def test_the_fingerprint_is_that_of_the_restored_state(tmp_path: Path, seed: int, batches: int) -> None:
    archive = Archive(tmp_path, seed, batches)
    unread = archive.unread()
    if native.absent is not None and batches == 40:
        assert unread is None  # without the extension, so many batches are merged only once
        return
    restored = archive.restored()
    assert unread is not None
    assert without_order(unread.fingerprint) == without_order(restored)
    assert (unread.facts.revision, unread.facts.compact_revision) == (restored.revision, restored.compact_revision)
    assert unread.authority == archive.cluster.live().get(PUBLISHED, b"")
    assert not unread.facts.sha256, "the backup's drill says nothing about a later state"


def test_the_order_of_its_keys_changes_no_relation(tmp_path: Path) -> None:
    archive = Archive(tmp_path)
    pairs = [(archive.backup, archive.backup)]
    for _ in range(3):
        archive.add_batch()
        unread = archive.unread()
        assert unread is not None
        pairs.append((unread.fingerprint, archive.restored()))
    (tmp_path / "other").mkdir()
    other = Archive(tmp_path / "other", seed=1).restored()
    pairs.append((other, other))
    relations = set()
    for known, read in pairs:
        for other_known, other_read in pairs:
            relation = compare(read, other_read)
            assert {compare(known, other_known), compare(known, other_read), compare(read, other_known)} == {relation}
            relations.add(relation)
    assert relations >= {Relation.SAME, Relation.AHEAD, Relation.BEHIND}
    assert relations & {Relation.DIVERGED, Relation.UNRELATED}


def test_an_earlier_moment_is_read(tmp_path: Path) -> None:
    archive = Archive(tmp_path)
    earlier = archive.state(archive.cluster.revision - 1)
    assert open_unread(archive.repo.repository(), earlier, archive.backup) is None


@pytest.mark.parametrize("lacking", [{"resources": None}, {"of_pods": None}, {"folders": ()}], ids=str)
def test_a_fingerprint_of_an_earlier_release_is_not_enough(tmp_path: Path, lacking: dict[str, Any]) -> None:
    archive = Archive(tmp_path)
    assert archive.backup.keys is not None
    archive.backup = replace(archive.backup, keys=replace(archive.backup.keys, **lacking))
    assert archive.unread() is None


def test_a_secret_that_was_encrypted_after_the_backup_is_read(tmp_path: Path) -> None:
    archive = Archive(tmp_path)
    archive.cluster.put(b"/registry/secrets/a/x", b"k8s:enc:aescbc:v1:key1:...")
    archive.add_batch()
    assert archive.unread() is None


def test_other_keys_than_the_plan_has_counted_are_refused(tmp_path: Path) -> None:
    unread = Archive(tmp_path).unread()
    assert unread is not None and unread.fingerprint.keys is not None
    cluster = new_cluster()
    unread.restore(DataDirOptions(cluster, (Target("default", tmp_path / "right"),)), **TOOLS)
    unread.fingerprint.keys.hashes.pop()
    with pytest.raises(errors.PointUnproven, match="does not match the plan"):
        unread.restore(DataDirOptions(cluster, (Target("default", tmp_path / "wrong"),)), **TOOLS)
