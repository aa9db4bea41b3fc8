"""The stand-alone reader gives the bytes that backstay gives, from repositories of every kind, and refuses damage."""

import os
import random
import subprocess
import sys
from datetime import timedelta
from pathlib import Path

import pytest

from backstay.backups.restore.restore import plan_restore, restore
from backstay.blobs.local import LocalStore
from backstay.crypto.signatures import SigningKey, read_document, sign_document
from backstay.durable import LocalDisk
from backstay.repository.points.incremental import BaseRule
from backstay.repository.trust.documents import TrustedWriter
from backstay.repository.trust.update import put_trust, with_maintainers
from backstay.runtime.clock import SystemClock
from backstay.telemetry import SilentProgress
from tests.support.backups.followed_cluster import BatchWriter, local_place
from tests.support.backups.forged_commits import Forger
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import Cluster, SampleRepository, small_history

READER = Path(__file__).resolve().parents[2] / "tools" / "standalone_reader.py"


def read(place: Path, output: Path, *options: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-I", READER, place, output, *options]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


@pytest.mark.parametrize("encryption", ["sealed", "plaintext"])
def test_the_reader_extracts_what_backstay_restores(encryption: str, tmp_path: Path) -> None:
    (tmp_path / "repository").mkdir()
    repo = SampleRepository(LocalStore(tmp_path / "repository"), plaintext=encryption == "plaintext")
    cluster, source = small_history(), random.Random(2)
    for _ in range(3):
        repo.back_up(cluster)
        for number in range(300):
            cluster.put(b"/registry/pods/%d" % source.randrange(200), source.randbytes(source.choice((0, 50, 9000))))
            if number % 7 == 0:
                cluster.delete(b"/registry/pods/%d" % source.randrange(200))
        cluster.put(b"long/" + b"k" * 20_000, b"v")
        cluster.compact(cluster.revision - 40)
    repo.back_up(cluster)
    (tmp_path / "identity").write_text(f"# recovery\n{repo.recovery.secret}\n")
    options = ["--identity", str(tmp_path / "identity")] if encryption == "sealed" else []
    for point in repo.catalogue().points:
        reader = repo.reader(point)
        target = tmp_path / f"{point.sequence}.db"
        restore(
            reader, plan_restore(reader, target),
            disk=LocalDisk(), clock=SystemClock(), entropy=repo.entropy, progress=SilentProgress(),
        )  # fmt: skip
        done = read(tmp_path / "repository", tmp_path / f"{point.sequence}.alone", *options, "--at", point.id)
        assert done.returncode == 0, done.stderr
        assert (tmp_path / f"{point.sequence}.alone").read_bytes() == target.read_bytes()


def test_the_reader_follows_marks_merges_and_a_chain_that_begins_late(tmp_path: Path) -> None:
    (tmp_path / "repository").mkdir()
    repo = MaintainedRepository(spill=tmp_path, store=LocalStore(tmp_path / "repository"))
    cluster = small_history()
    for number in range(8):
        cluster.put(b"number", b"%d" % number)
        repo.back_up(cluster, rule=BaseRule() if number != 3 else BaseRule(max_ratio=0.0))
    points = repo.catalogue().points
    repo.expire([*points[:3], points[4], points[5]])
    assert repo.merge().rows == 1
    repo.now = SystemClock().now()
    written = (repo.now - timedelta(days=9)).timestamp()
    for path in (tmp_path / "repository").rglob("*"):
        os.utime(path, (written, written))
    assert repo.sweep().manifests == 3
    (tmp_path / "identity").write_text(repo.recovery.secret)
    options = ["--identity", str(tmp_path / "identity")]
    left = repo.catalogue().points
    assert len(left) == 3
    for point in left:
        reader, target = repo.reader(point), tmp_path / f"{point.sequence}.db"
        restore(
            reader, plan_restore(reader, target),
            disk=LocalDisk(), clock=SystemClock(), entropy=repo.entropy, progress=SilentProgress(),
        )  # fmt: skip
        done = read(tmp_path / "repository", tmp_path / f"{point.sequence}.alone", *options, "--at", point.id)
        assert done.returncode == 0, done.stderr
        assert (tmp_path / f"{point.sequence}.alone").read_bytes() == target.read_bytes()
    assert "no backup" in read(tmp_path / "repository", tmp_path / "x", *options, "--at", points[4].id).stderr
    (tmp_path / "repository" / left[0].where).unlink()
    assert "begins late" in read(tmp_path / "repository", tmp_path / "x", *options).stderr


def test_the_reader_ignores_a_forged_merge_and_merges_by_backup_only_writers(tmp_path: Path) -> None:
    (tmp_path / "repository").mkdir()
    repo = MaintainedRepository(spill=tmp_path, store=LocalStore(tmp_path / "repository"), plaintext=True)
    cluster = small_history()
    for number in range(5):
        cluster.put(b"number", b"%d" % number)
        repo.back_up(cluster, rule=BaseRule(timedelta(days=900), 1e9))
    repo.now = repo.clock.time = SystemClock().now()
    assert Forger(repo, repo.writer).merge(repo.catalogue().points, count=4)
    assert read(tmp_path / "repository", tmp_path / "through-the-originals").returncode == 0
    repository = repo.opened()
    maintainer = TrustedWriter(SigningKey(bytes(32)).public, "maintainer")
    writers = with_maintainers(repo.catalogue(), (*repository.trust.writers, maintainer), {maintainer.key})
    put_trust(repository, repo.root, now=repo.now, writers=writers)
    Forger(repo, repo.writer).expiry(repo.catalogue().points)
    assert read(tmp_path / "repository", tmp_path / "with-roles").returncode == 0
    assert (tmp_path / "with-roles").read_bytes() == (tmp_path / "through-the-originals").read_bytes()


def test_the_reader_extracts_backups_whose_history_was_dropped(tmp_path: Path) -> None:
    (tmp_path / "repository").mkdir()
    repo = MaintainedRepository(spill=tmp_path, store=LocalStore(tmp_path / "repository"))
    cluster = small_history()
    for number in range(5):
        cluster.put(b"number", b"%d" % number)
        cluster.put(b"number", b"%d again" % number)
        if number == 2:
            cluster.delete(b"a")  # the newest record of this point is a deletion
        repo.back_up(cluster)
    points = repo.catalogue().points
    repo.fade(points[:4])
    repo.recall(repo.catalogue().points[:1])
    repo.now = SystemClock().now() + timedelta(days=2)
    repo.sweep()
    repo.fade(points[4:])
    (tmp_path / "identity").write_text(repo.recovery.secret)
    points = repo.catalogue().points
    assert [each.is_state_only for each in points] == [False, True, True, True, True]
    for point in points:
        reader, target = repo.reader(point), tmp_path / f"{point.sequence}.db"
        restore(
            reader, plan_restore(reader, target),
            disk=LocalDisk(), clock=SystemClock(), entropy=repo.entropy, progress=SilentProgress(),
        )  # fmt: skip
        options = ["--identity", str(tmp_path / "identity"), "--at", point.id]
        done = read(tmp_path / "repository", tmp_path / f"{point.sequence}.alone", *options)
        assert done.returncode == 0, done.stderr
        assert (tmp_path / f"{point.sequence}.alone").read_bytes() == target.read_bytes()


def test_the_reader_refuses_damage_a_missing_identity_and_an_existing_file(tmp_path: Path) -> None:
    (tmp_path / "repository").mkdir()
    repo, cluster = SampleRepository(LocalStore(tmp_path / "repository")), Cluster()
    cluster.put(b"a", b"1")
    point = repo.back_up(cluster)
    (tmp_path / "identity").write_text(repo.operator.secret)
    options = ("--identity", str(tmp_path / "identity"))
    assert "encrypted" in read(tmp_path / "repository", tmp_path / "out").stderr
    assert read(tmp_path / "repository", tmp_path / "identity", *options).returncode != 0
    assert (tmp_path / "identity").read_text() == repo.operator.secret
    for name in (point.manifest.runs[0].name, point.manifest.where, "backstay.json"):
        path = tmp_path / "repository" / name
        data = path.read_bytes()
        path.write_bytes(data[:30] + bytes((data[30] ^ 1,)) + data[31:])
        assert read(tmp_path / "repository", tmp_path / "out", *options).returncode != 0, name
        path.write_bytes(data)
    assert not (tmp_path / "out").exists()


def test_the_reader_ignores_an_unknown_field_and_names_an_unknown_feature(tmp_path: Path) -> None:
    (place := tmp_path / "repository").mkdir()
    repo = SampleRepository(LocalStore(place), plaintext=True)
    manifest = repo.back_up(small_history()).manifest.where
    for name, key in ((manifest, repo.writer), ("trust/0000000000000001", repo.root), ("backstay.json", repo.root)):
        fields = read_document((place / name).read_bytes(), name).fields
        repo.store.put(name, sign_document({**fields, "features": ["time-travel"]}, key), create_only=False)
        assert "time-travel" in read(place, tmp_path / "out").stderr
        repo.store.put(name, sign_document({**fields, "added_later": 1}, key), create_only=False)
    assert read(place, tmp_path / "out").returncode == 0


def test_the_reader_extracts_a_backup_that_has_taken_over_an_archive(tmp_path: Path) -> None:
    repo = local_place(tmp_path)
    cluster = small_history()
    archive = BatchWriter(repo, repo.back_up(cluster))
    cluster.put(b"a", b"archived")
    archive.cut(cluster)
    assert repo.back_up(cluster).is_complete
    (tmp_path / "identity").write_text(repo.operator.secret)
    done = read(tmp_path / "place", tmp_path / "out", "--identity", str(tmp_path / "identity"))
    assert done.returncode == 0, done.stderr


def test_the_reader_needs_nothing_of_backstay() -> None:
    text = READER.read_text()
    assert "import backstay" not in text
    assert "from backstay" not in text
