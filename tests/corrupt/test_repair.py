"""Damages each kind of file of a repository, and repairs it with the commands that a user would type."""

import io
import json
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from backstay.blobs.local import LocalStore
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.losses import Losses, ManifestRange
from backstay.repository.notes.write_offs import put_write_off
from backstay.repository.points.damage import lost_points
from backstay.runtime import machine
from tests.support.backups.followed_cluster import BatchWriter, state_of
from tests.support.backups.maintained_repository import MaintainedRepository
from tests.support.backups.sample_repository import Cluster
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.harness.sampling import Sample


def flip(path: Path) -> None:
    data = bytearray(path.read_bytes())
    data[-10 if "keys" in path.parts else len(data) // 2] ^= 1
    path.write_bytes(data)


def cut(path: Path) -> None:
    os.truncate(path, path.stat().st_size // 2)


class Site(RepositoryCli):
    """Three backups with history and companions, a hold, a tag, a second trust document and recorded checks."""

    def fill(self) -> None:
        self.found()
        self.cluster = Cluster()
        (machine.root() / "ca.crt").write_text("a certificate")
        self.json("admit", self.place, "--root-key", self.kit, "--state-dir", self.directory / "other", "--writer", "b")
        self.ids = [self.back_up_more("--with-companions", "/ca.crt")["id"] for _ in range(3)]
        self.json("hold", "add", self.place, "--at", self.ids[0], "--reason", "audit")
        self.json("tag", self.place, self.ids[0], "first")
        self.json("verify", self.place, "--all", "-i", self.key)
        self.json("recipient", "test", self.place, "-i", self.kit)

    def back_up_more(self, *options: object) -> dict[str, str]:
        for value in (b"old", b"new"):
            self.cluster.put(b"/key/%d" % (self.cluster.revision // 4), value)
            self.cluster.put(b"/same", value)
        return dict(self.back_up(self.cluster, *options))

    def files(self, pattern: str = "**/*") -> list[Path]:
        return sorted(path for path in self.place.glob(pattern) if path.is_file())

    def contents(self) -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in self.files()}

    def restore(self, *options: object) -> int:
        (self.directory / "out.db").unlink(missing_ok=True)
        return self.run("restore", self.place, "--to", self.directory / "out.db", *options)

    def restored(self, ids: list[str], key: Path) -> dict[str, bytes]:
        out = self.directory / "out.db"
        return {at: out.read_bytes() for at in ids if self.restore("--at", at, "-i", key) in (0, 3)}

    def repair(self, *options: object) -> int:
        source = self.directory / f"{self.cluster.revision}.db"
        return self.run("repair", self.place, "--from", source, *options)

    def listed(self) -> list[str]:
        return [backup["id"] for backup in self.json("list", self.place)]

    def damaged_in_turn(self, files: list[Path], harm: Callable[[Path], None]) -> Iterator[Path]:
        for directory in (self.place, self.state):
            shutil.copytree(directory, f"{directory}.whole")
        for file in files:
            harm(file)
            yield file
            for directory in (self.place, self.state):
                shutil.rmtree(directory)
                shutil.copytree(f"{directory}.whole", directory)


@pytest.fixture
def site(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Site:
    site = Site(tmp_path, capsys)
    site.fill()
    return site


@pytest.mark.extended
@pytest.mark.parametrize("harm", [flip, Path.unlink, cut])
def test_after_a_repair_all_that_is_listed_restores_and_nothing_that_restored_is_gone(
    site: Site, harm: Callable[[Path], None], sample: Sample
) -> None:
    for file in site.damaged_in_turn(list(sample(site.files(), 5)), harm):
        before = site.restored(site.ids, site.key) | site.restored(site.ids, site.kit)
        site.run("verify", site.place, "--all", "--level", "rebuilt", "-i", site.key)
        assert site.repair("--yes", "-i", site.key, "-i", site.kit) == 0, (file, site.err)
        listed = site.listed()
        for key in (site.key, site.kit):
            after = site.restored(listed, key)
            assert list(after) == listed, file
            assert before.items() <= after.items(), file
        assert site.run("status", site.place) == 0, (file, site.out, site.err)
        assert site.run("verify", site.place, "--all", "-i", site.key) == 0, (file, site.out)
        assert not site.json("repair", site.place)["changed"], file
        site.json("copy", site.place, _empty(site.directory / "mirror"))
        site.json("retention", "sweep", site.place)


@pytest.mark.extended
@pytest.mark.parametrize("harm", [flip, Path.unlink])
def test_a_repair_keeps_each_revision_of_an_archive_and_of_merged_files(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], harm: Callable[[Path], None], sample: Sample
) -> None:
    site = Site(tmp_path, capsys)
    repo = MaintainedRepository(store=LocalStore(site.place), spill=tmp_path)
    site.cluster = cluster = Cluster()
    points = []
    for number in range(5):
        cluster.put(b"/key", b"%d" % number * 300)
        points.append(repo.back_up(cluster))
    repo.expire([point.manifest for point in points[1:3]])
    repo.pass_time(days=2)
    repo.merge()
    assert site.files("runs/*/merged/**/*")
    archive = BatchWriter(repo, points[-1])
    for number in range(5):
        cluster.put(b"/archived", b"%d" % number)
        archive.cut(cluster, seconds=[(int(repo.now.timestamp()), cluster.revision)])
        repo.pass_time(seconds=1)
        if number == 1:
            repo.back_up(cluster)
    cluster.file(tmp_path / f"{cluster.revision}.db")
    site.key.touch(0o600)
    site.key.write_text(repo.operator.secret)
    state_of(repo, site.state)
    revisions = [str(revision) for revision in range(2, cluster.revision + 1)]
    assert len(site.restored(revisions, site.key)) >= 8, site.err
    for file in site.damaged_in_turn(list(sample(site.files("runs/**/*") + site.files("manifests/*/*"), 7)), harm):
        before = site.restored(revisions, site.key)
        assert site.repair("--yes", "-i", site.key) == 0, (file, site.err)
        assert before.keys() <= site.restored(revisions, site.key).keys(), file
        assert list(site.restored(site.listed(), site.key)) == site.listed(), file
        assert site.run("verify", site.place, "--all", "-i", site.key) == 0, (file, site.out, site.err)
        assert site.run("status", site.place, "-i", site.key) == 0, (file, site.out, site.err)


def _empty(directory: Path) -> Path:
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir()
    return directory


@pytest.mark.parametrize("harm", [flip, Path.unlink])
def test_a_copy_brings_back_the_same_bytes_without_a_key_or_a_question(
    site: Site, harm: Callable[[Path], None], sample: Sample
) -> None:
    site.json("copy", site.place, mirror := _empty(site.directory / "mirror"))
    whole = site.contents()
    needed = [file for file in whole if {"facts", "proofs", "tags", "gc", "record"}.isdisjoint(file.parts)]
    for file in site.damaged_in_turn(list(sample(needed, 4)), harm):
        damaged = site.contents().get(file)
        assert site.repair("--copy", mirror) == 0, (file, site.err)
        assert whole.items() <= site.contents().items()
        assert [path.read_bytes() for path in site.files("quarantine/**/*")] == ([damaged] if damaged else [])


@pytest.mark.extended(after=3)
@pytest.mark.parametrize("reader", ["check", "restore", "restore elsewhere", "get"])
def test_no_backup_builds_on_damage_that_a_reader_has_met(site: Site, reader: str) -> None:
    flip(site.files("runs/*/base/**/*")[0])
    read = {
        "check": lambda: site.run("check", site.place, "--read-data"),
        "restore": lambda: site.restore("-i", site.key),
        "restore elsewhere": lambda: site.restore("-i", site.key, "--state-dir", site.directory / "laptop"),
        "get": lambda: site.run("keys", site.place, "-i", site.key),
    }
    assert read[reader]() == 4, site.err
    assert site.run("status", site.place) == 4
    assert "corrupt" in site.back_up_more()["base_reason"]
    assert site.restore("-i", site.key) == 0
    assert not site.back_up_more()["base"]


def test_no_backup_uses_a_key_whose_slots_are_damaged(site: Site) -> None:
    for slot in site.files("keys/*/*"):
        flip(slot)
    assert site.run("check", site.place, "--read-data") == 4
    new = site.back_up_more()["id"]
    assert site.restore("-i", site.key, "--at", new) == 0, site.err
    assert site.repair("--yes", "--state-dir", site.directory / "other") == 4, (
        "without an identity, nobody knows that the slots are useless"
    )
    assert site.repair() == 0, "the host that made the backups still has their key"
    assert list(site.restored(site.ids, site.key)) == site.ids


def test_a_false_report_changes_no_status(site: Site) -> None:
    name = site.files("runs/*/base/**/*")[0].relative_to(site.place)
    LocalStore(site.place).put(f"damage/{name}", b"")
    assert site.run("status", site.place) == 0


def test_nothing_is_written_off_without_a_yes(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.files("runs/*/base/**/*")[0].unlink()
    before = site.contents()
    assert site.json("repair", site.place, "--dry-run")["written_off"] == site.ids
    monkeypatch.setattr("sys.stdin", io.StringIO("n\n"))
    assert site.repair() == 130
    assert all(backup in site.err for backup in site.ids)
    assert site.contents() == before


def test_a_write_off_outlives_the_rotation_of_its_key(site: Site) -> None:
    site.files("manifests/*/*")[1].unlink()
    assert site.repair("--yes") == 0
    listed = site.listed()
    site.json("recipient", "rotate", site.place, "--root-key", site.kit)
    assert site.listed() == listed


@pytest.mark.parametrize("host", ["state", "new"])
def test_the_kit_restores_a_whole_backup_and_says_what_it_could_not_check(site: Site, host: str) -> None:
    (expected,) = site.restored(site.ids[-1:], site.key).values()
    newest = site.files("manifests/*/*")[-1]
    manifest = json.loads(newest.read_text().splitlines()[0])
    for file in {*site.files()} - {newest, *(site.place / own["name"] for own in manifest["runs"] + manifest["slots"])}:
        file.unlink()
    on_host = ("--state-dir", site.directory / host)
    assert site.restore("-i", site.key, *on_host) == 4
    assert "lifecycle" in site.err
    assert site.restore("-i", site.kit, *on_host) == 3, site.err
    assert (site.directory / "out.db").read_bytes() == expected
    assert ("forged" in site.err) == (host == "new")
    assert site.run("verify", site.place, "-i", site.kit, *on_host) == 4
    assert site.repair("--yes", *on_host) == (4 if host == "new" else 0), site.err


@pytest.mark.parametrize("newest", ["manifests/*/*", "trust/*"])
def test_the_kit_does_not_excuse_a_rollback(site: Site, newest: str) -> None:
    (site.place / "backstay.json").unlink()
    site.files(newest)[-1].unlink()
    host = "new" if newest == "trust/*" else "state"
    assert site.restore("-i", site.kit, "--state-dir", site.directory / host) == 6


def test_the_kit_respects_a_revocation_that_is_left(site: Site) -> None:
    forged = site.back_up_more("--state-dir", site.directory / "other")["id"]
    site.json("revoke", site.place, "b", "--root-key", site.kit, "--from", forged)
    for file in (site.place / "backstay.json", *site.files("trust/*")[:-1]):
        file.unlink()
    assert site.restore("-i", site.kit, "--state-dir", site.directory / "new", "-o", "json") == 3
    assert json.loads(site.out)["point"]["id"] == site.ids[-1]


def _with_backups(count: int) -> tuple[MaintainedRepository, list[Manifest]]:
    repo, cluster = MaintainedRepository(), Cluster()
    points = []
    for number in range(count):
        cluster.put(b"/key", b"%d" % number)
        points.append(repo.back_up(cluster).manifest)
    return repo, points


def test_a_sweep_sets_no_floor_above_backups_before_a_written_off_gap() -> None:
    repo, points = _with_backups(7)
    gaps = tuple(ManifestRange(point.lineage, point.sequence, point.sequence) for point in (points[1], points[3]))
    for gap in gaps:
        repo.store.delete(str(gap))
    put_write_off(repo.opened(), Losses(manifests=gaps), repo.root, now=repo.now, entropy=os.urandom)
    repo.expire([points[5]])
    repo.pass_time(days=10)
    assert repo.sweep().points == (points[5].id,)
    assert repo.assert_all_restore() == 4
    repo.store.delete(repo.store.list("write-offs/")[0].name)
    assert read_catalogue(repo.opened()).damage, (
        "without its write-off a gap is damage again, and hides no backup silently"
    )


def test_a_false_write_off_hides_nothing() -> None:
    repo, points = _with_backups(3)
    losses = Losses(
        manifests=(ManifestRange(points[0].lineage, 1, 3),),
        files=frozenset(file.name for point in points for file in point.objects),
    )
    put_write_off(repo.opened(), losses, repo.root, now=repo.now, entropy=os.urandom)
    repository = repo.opened()
    assert not lost_points(repository, points)
    assert len(read_catalogue(repository).points) == 3


def test_the_golden_write_off_is_still_understood(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """It has lost its second manifest, its companions and a slot."""
    site = Site(tmp_path, capsys)
    subprocess.run(
        ["tar", "-xf", Path(__file__).parents[1] / "data/repository/repaired.tar.xz"], cwd=tmp_path, check=True
    )
    assert [backup.rpartition("-")[2] for backup in site.listed()] == ["1", "3", "4"]
    site.json("verify", site.place, "--all", "--level", "rebuilt", "-i", site.key)


@pytest.mark.parametrize("command", ["repair", "back_up_more"])
def test_a_deleted_hold_comes_back(site: Site, command: str) -> None:
    (hold,) = site.files("holds/*")
    content = hold.read_bytes()
    hold.unlink()
    getattr(site, command)()
    assert hold.read_bytes() == content
