"""What counts as a good plain backup at a place, and what a cleanup touches."""

import hashlib
import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

from backstay.backups.agent.plain_destination import PlainCopy
from backstay.backups.create.settings import BackupSettings
from backstay.backups.plain.cleanup import clean
from backstay.backups.plain.compress_encrypt import Sealing
from backstay.backups.plain.destination import Destination, examine
from backstay.backups.plain.file_names import make_name, record_name
from backstay.blobs import BlobStore
from backstay.blobs.interface import Blob
from backstay.blobs.local import LocalStore
from backstay.durable import LocalDisk
from backstay.policy.plain_retention import Retention
from backstay.policy.three_two_one import CopyStorage
from tests.support.samples import golden
from tests.support.services.memory_store import MemoryStore

NOW = datetime(2026, 11, 24, 2, 0, tzinfo=UTC)
RETENTION = Retention(timedelta(days=30), keep_last=1)


def _add(store: BlobStore, age_days: int, content: bytes = b"content", **changes: object) -> str:
    """A backup with its record, some of whose claims may be other than the truth."""
    saved = NOW - timedelta(days=age_days)
    name = make_name(saved, compressed=True)
    ours = {
        "format": 1,
        "file": name,
        "saved": saved.isoformat(),
        "size": len(content),
        "sha256": hashlib.sha256(content).hexdigest(),
        "verified": "coherent",
        "member": "a1",
    }
    store.put(name, content)
    record = {"revision": 1000 - age_days, "backstay": {**ours, **changes}}
    store.put(record_name(name), json.dumps(record).encode())
    return name


def test_a_plain_snapshot_without_a_record_counts_only_if_it_verifies(tmp_path: Path) -> None:
    good, bad = make_name(NOW - timedelta(days=1)), make_name(NOW)
    (tmp_path / good).write_bytes(golden.snapshot("3.6.16"))
    (tmp_path / bad).write_bytes(golden.snapshot("3.6.16")[:-4096])
    found = examine(Destination(LocalStore(tmp_path), tmp_path)).backups
    assert {held.file.name: held.file.good for held in found} == {good: True, bad: False}
    assert all(held.flaw == "" for held in found if held.file.good)
    assert all(held.flaw for held in found if not held.file.good)


def test_a_plain_snapshot_without_a_record_does_not_count_where_it_cannot_be_opened() -> None:
    store = MemoryStore()
    store.put(make_name(NOW), golden.snapshot("3.6.16"))
    assert [held.file.good for held in examine(Destination(store)).backups] == [False]


def test_a_record_that_does_not_fit_its_backup_makes_it_bad() -> None:
    store = MemoryStore()
    _add(store, 1, size=3)
    _add(store, 2, file="etcd-backup-20260101-000000.db")
    _add(store, 3, verified="listed")
    _add(store, 4, sha256="short")
    assert [held.file.good for held in examine(Destination(store)).backups] == [False] * 4


def test_an_old_backup_goes_with_its_record_and_foreign_files_stay() -> None:
    store = MemoryStore()
    new, old = _add(store, 0), _add(store, 40)
    foreign = ["etcd-backup-20200101-000000.db.bak", "etcd-backup-latest.db", "notes.txt"]
    for name in foreign:
        store.put(name, b"somebody's")
    assert clean(Destination(store), NOW, RETENTION).removed == (old,)
    assert [blob.name for blob in store.list()] == sorted([new, record_name(new), *foreign])


def test_a_dry_run_removes_nothing() -> None:
    store = MemoryStore()
    _add(store, 0)
    old = _add(store, 40)
    cleanup = clean(Destination(store), NOW, RETENTION, dry_run=True)
    assert cleanup.decision.remove == (old,) and cleanup.removed == ()
    assert len(store.list()) == 4


def test_backups_whose_bytes_are_not_those_of_the_record_let_nothing_go() -> None:
    store = MemoryStore()
    _add(store, 0, sha256="0" * 64)
    _add(store, 40)
    cleanup = clean(Destination(store), NOW, RETENTION)
    assert cleanup.removed == ()
    assert list(cleanup.flaws.values()) == ["its SHA-256 checksum does not match its .json metadata file"]


def test_an_old_record_without_its_backup_is_swept_and_a_young_one_is_not() -> None:
    store = MemoryStore()
    old, young = (record_name(make_name(NOW - timedelta(days=days))) for days in (40, 1))
    for name in (old, young):
        store.put(name, json.dumps({"backstay": {"file": name.removesuffix(".json")}}).encode())
    clean(Destination(store), NOW, RETENTION)
    assert [blob.name for blob in store.list()] == [young]


def test_backups_of_another_script_stay_until_somebody_says_that_they_are_meant(tmp_path: Path) -> None:
    """`snapshot save` and many a script give their files the very names of `rotate`."""
    store = LocalStore(tmp_path)
    place = Destination(store, tmp_path)
    theirs = [make_name(NOW - timedelta(days=days)) for days in (40, 50)]
    for name in theirs:
        store.put(name, golden.snapshot("3.6.16"))
    store.put(record_name(theirs[1]), b'{"hash": 1, "revision": 2}')
    lonely = record_name(make_name(NOW - timedelta(days=60)))
    store.put(lonely, b"{}")
    new, old = _add(store, 0), _add(store, 45)
    assert clean(place, NOW, RETENTION).removed == (old,)
    assert {blob.name for blob in store.list()} >= {*theirs, lonely, new}
    meant = replace(RETENTION, remove_unrecorded=True)
    assert set(clean(place, NOW, meant).removed) == set(theirs)


class _CleanedMeanwhile(MemoryStore):
    """Another agent removes what is old as soon as this one has listed it."""

    gone = ""

    def list(self, prefix: str = "") -> Sequence[Blob]:
        listed = super().list(prefix)
        if self.gone:
            self.delete(self.gone)
            self.delete(record_name(self.gone))
        return listed


def test_a_fresh_backup_of_another_cluster_is_ignored() -> None:
    """`run` would leave it to others for ever, and `status` would call a dead schedule well."""
    store = MemoryStore()
    own = _add(store, 9, cluster="c1", cluster_name="prod")
    _add(store, 0, cluster="c2", cluster_name="test")

    @contextmanager
    def opened() -> Iterator[Destination]:
        yield Destination(store)

    def newest(cluster: str) -> tuple[datetime | None, str]:
        keep = timedelta(days=30)
        place = CopyStorage("disk", "", False, True)
        with PlainCopy(
            "files", place, Retention(keep), Sealing, keep, opened, LocalDisk(), BackupSettings(cluster)
        ).open() as there:
            return there.newest(NOW), there.state(NOW).point

    assert newest("prod") == (NOW - timedelta(days=9), own)
    assert newest("new") == (None, "")


def test_a_backup_that_arrives_or_goes_meanwhile_is_not_called_bad() -> None:
    store = _CleanedMeanwhile()
    old, bad = _add(store, 40), _add(store, 2, sha256="0" * 64)
    store.put(make_name(NOW, compressed=True), b"its record comes in a moment")

    @contextmanager
    def opened() -> Iterator[Destination]:
        yield Destination(store)

    keep = timedelta(days=30)
    copy = PlainCopy(
        "files",
        CopyStorage("disk", "", False, True),
        Retention(keep),
        lambda: Sealing(compress=True),
        timedelta(days=1),
        opened,
        LocalDisk(),
        BackupSettings("prod"),
    )
    with copy.open() as place:
        store.gone = old
        check = place.maintain(NOW, rebuild=False, within=keep).check
    assert [each.subject for each in check.findings] == [bad]
