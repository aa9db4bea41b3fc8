"""A backup expires only if a later one was compared with it, or if a person has released it."""

import json
import shutil
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest import mock

import pytest

from backstay import errors
from backstay.backups.create import create
from backstay.backups.plain.destination import Destination, examine
from backstay.backups.plain.ledger import digest_of
from backstay.blobs.local import LocalStore
from backstay.formats.comparison import Comparison, ComparisonResult
from backstay.formats.recovery_record import RecoveryRecord
from backstay.history import break_holds
from backstay.history.break_check import BreakCheck
from backstay.history.chain import has_witness
from backstay.history.fingerprint import fingerprint_of
from backstay.history.last_backups import LastBackups
from backstay.history.proof import Releases, StoredBackup, uncompared
from backstay.repository.archive.history import Archived
from backstay.repository.points import new_runs
from backstay.runtime.clock import SystemClock
from backstay.testing import Etcd
from tests.support.backups.sample_repository import Cluster
from tests.support.commands.repository_cli import RepositoryCli

pytestmark = pytest.mark.slow

NO_PROOF = "no later backup was compared with it"


class Killed(BaseException):
    """Ends a command without its handlers for errors."""


def filled(count: int, name: bytes = b"shop") -> Cluster:
    cluster = Cluster()
    for number in range(count):
        cluster.put(b"/%b/%d" % (name, number), b"value")
    return cluster


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    cli = RepositoryCli(tmp_path, capsys)
    cli.found()
    return cli


def back_up(cli: RepositoryCli, cluster: Cluster, status: int = 0) -> str:
    file = cluster.file(cli.directory / "source.db")
    assert cli.run("backup", cli.place, "--from", file, "-o", "json") == status, cli.err
    return str(json.loads(cli.out)["id"])


def unproven(cli: RepositoryCli) -> list[str]:
    """The backups before the newest one that even the shortest policy keeps for lack of a proof."""
    cli.run("retention", "plan", cli.place, "--keep", "1m:1m", "--all-within", "0", "-o", "json")
    return [point["id"] for point in json.loads(cli.out)["points"] if NO_PROOF in point["reasons"]]


def holds(cli: RepositoryCli) -> list[list[str]]:
    return [hold["points"] for hold in cli.json("hold", "list", cli.place)]


def lose_state(cli: RepositoryCli) -> None:
    shutil.rmtree(cli.state / "history")
    for memory in cli.state.glob("*/point-*"):
        memory.unlink()


def new_host(cli: RepositoryCli, name: str) -> list[str]:
    cli.state = cli.directory / name
    return list(cli.json("admit", cli.place, "--root-key", cli.kit, "--writer", name)["released"])


@contextmanager
def reverted(state: Path) -> Iterator[None]:
    """The state directory goes back to the beginning of the block."""
    saved = shutil.copytree(state, state.with_name("saved"))
    yield
    shutil.rmtree(state)
    saved.rename(state)


@contextmanager
def killed_in(owner: object, function: str) -> Iterator[None]:
    def kill(*_: object, **__: object) -> None:
        raise Killed

    with pytest.MonkeyPatch.context() as patch, pytest.raises(Killed):
        patch.setattr(owner, function, kill)
        yield


def test_a_reverted_host_reports_a_break_each_time(cli: RepositoryCli) -> None:
    back_up(cli, filled(5))
    for _ in range(2):
        with reverted(cli.state):
            back_up(cli, filled(20))
            good = back_up(cli, filled(30))
        back_up(cli, filled(5), status=3)
        assert "reverted" in cli.err
        back_up(cli, filled(5))
        (hold,) = cli.json("hold", "list", cli.place)
        assert (hold["points"], unproven(cli)) == ([good], [good])
        cli.json("hold", "remove", cli.place, hold["id"], "--reason", "intended")
        assert unproven(cli) == []


@pytest.mark.parametrize(
    "step", [(create, "back_up"), (BreakCheck, "finish"), (LastBackups, "add")], ids=lambda step: step[1]
)
@pytest.mark.parametrize("is_first", [False, True])
def test_a_killed_run_is_no_break_and_leaves_nothing_behind(
    cli: RepositoryCli, step: tuple[object, str], is_first: bool
) -> None:
    if not is_first:
        back_up(cli, filled(5))
    for count in (6, 7):
        with killed_in(*step):
            back_up(cli, filled(count))
    back_up(cli, filled(8))
    assert (holds(cli), unproven(cli)) == ([], [])


def test_a_loss_is_found_on_both_sides_of_a_killed_run(cli: RepositoryCli) -> None:
    first = back_up(cli, filled(20))
    with killed_in(BreakCheck, "finish"):
        back_up(cli, filled(30, b"other"))
    back_up(cli, Cluster(), status=3)
    _, killed, _ = (point["id"] for point in cli.json("list", cli.place))
    assert holds(cli) == [[first], [killed]]


def test_two_backups_of_one_host_at_once_leave_nothing_behind(
    cli: RepositoryCli, monkeypatch: pytest.MonkeyPatch
) -> None:
    back_up(cli, filled(5))
    commit = create.back_up

    def overtaken(*arguments: object) -> object:
        monkeypatch.setattr(create, "back_up", commit)
        cli.back_up(filled(7))
        return commit(*arguments)

    monkeypatch.setattr(create, "back_up", overtaken)
    cli.back_up(filled(6))
    back_up(cli, filled(8))
    assert (holds(cli), unproven(cli)) == ([], [])


def test_the_last_backup_before_a_lost_state_stays_until_a_person_releases_it(cli: RepositoryCli) -> None:
    compared, good = back_up(cli, filled(5)), back_up(cli, filled(6))
    lose_state(cli)
    back_up(cli, filled(2, b"other"), status=3)
    newest = back_up(cli, filled(31, b"other"), status=3)
    assert (cli.run("status", cli.place, "-v"), good in cli.out) == (3, True)
    assert unproven(cli) == [good]
    assert cli.run("list", cli.place) == 0
    assert f"hold remove {cli.place} {good}" in cli.err
    assert [point["id"] for point in cli.json("list", cli.place) if point["stays_because"]] == [good]
    for other in (compared, newest, "no-backup"):
        assert cli.run("hold", "remove", cli.place, other, "--reason", "typo") == 2
    cli.json("hold", "remove", cli.place, good, "--reason", "old", "--dry-run")
    assert unproven(cli) == [good]
    cli.json("hold", "remove", cli.place, good, "--reason", "old")
    assert (unproven(cli), cli.run("status", cli.place)) == ([], 0)


def test_the_backups_of_a_writer_without_state_do_not_pile_up_but_are_a_trouble(cli: RepositoryCli) -> None:
    for count, status in enumerate((0, 0, 0, 3), 5):
        back_up(cli, filled(count), status)
        lose_state(cli)
    assert (unproven(cli), cli.run("status", cli.place)) == ([], 3)
    back_up(cli, filled(9), status=3)
    back_up(cli, filled(10))
    assert "state directory" not in cli.err


@pytest.mark.parametrize("is_continued", [True, False])
def test_admit_releases_what_an_earlier_host_has_left_if_the_cluster_continues_it(
    cli: RepositoryCli, is_continued: bool
) -> None:
    name = b"shop" if is_continued else b"other"
    back_up(cli, filled(5))
    left = back_up(cli, filled(6))
    lose_state(cli)
    back_up(cli, filled(7, name))
    back_up(cli, filled(8, name))
    assert new_host(cli, "second") == [left] * is_continued
    back_up(cli, filled(9, name))
    assert unproven(cli) == [left] * (not is_continued)


def test_a_break_that_one_host_has_accepted_is_not_reported_by_the_others(cli: RepositoryCli) -> None:
    cluster, hosts = filled(20), [cli.state]
    for name in ("second", "third"):
        new_host(cli, name)
        hosts.append(cli.state)
    for cli.state in hosts * 2:
        back_up(cli, cluster)
    cluster.delete(*list(cluster.live())[:15])
    cli.state = hosts[1]
    back_up(cli, cluster, status=3)
    (hold,) = cli.json("hold", "list", cli.place)
    cli.json("hold", "remove", cli.place, hold["id"], "--reason", "intended")
    last = []
    for cli.state in hosts:
        last.append(back_up(cli, cluster))
    assert (holds(cli), unproven(cli)) == ([], last[:-1])


@pytest.mark.parametrize("is_accepted", [False, True])
def test_a_second_loss_is_a_break_also_if_the_backup_before_it_was_held_for_its_archive(
    cli: RepositoryCli, monkeypatch: pytest.MonkeyPatch, is_accepted: bool
) -> None:
    cluster = filled(20)
    first = back_up(cli, cluster)
    cluster.delete(*list(cluster.live())[:15])
    with monkeypatch.context() as patch:
        patch.setattr(create, "SpooledHistory", lambda *_: lambda *_: Archived(()))
        patch.setattr(new_runs, "is_same_history", lambda *_: True)
        second = back_up(cli, cluster, status=3)
    (hold,) = cli.json("hold", "list", cli.place)
    assert hold["points"] == [first, second]
    if is_accepted:
        cli.json("hold", "remove", cli.place, hold["id"], "--reason", "intended")
    cluster.delete(*cluster.live())
    back_up(cli, cluster, status=3)
    assert [second] in holds(cli)
    assert second in unproven(cli)


def test_an_accepted_cleanup_does_not_hide_from_another_host_that_etcd_was_emptied(cli: RepositoryCli) -> None:
    cluster, hosts = filled(20), [cli.state]
    for name in ("second", "third"):
        new_host(cli, name)
        hosts.append(cli.state)
    for cli.state in (*hosts, hosts[0]):
        back_up(cli, cluster)
    cluster.delete(*list(cluster.live())[:15])
    good = back_up(cli, cluster, status=3)
    for standby, status in zip(hosts[1:], (3, 0), strict=True):
        cli.state = hosts[0]
        (hold,) = cli.json("hold", "list", cli.place)
        cli.json("hold", "remove", cli.place, hold["id"], "--reason", "intended")
        cli.state = standby
        back_up(cli, Cluster(), status=status)
        assert holds(cli) == ([[good]] if status else [])


def test_the_last_backup_before_a_loss_is_held_although_the_host_could_not_remember_it(
    cli: RepositoryCli, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise errors.StateUnusable("the disk is full")

    remembered = back_up(cli, filled(20))
    monkeypatch.setattr(LastBackups, "begin", refuse)
    cluster = filled(30)
    good = back_up(cli, cluster, status=3)
    cluster.delete(*cluster.live())
    back_up(cli, cluster, status=3)
    assert holds(cli) == [[remembered, good]]


def without_room() -> AbstractContextManager[object]:
    return mock.patch.object(LastBackups, "begin", side_effect=errors.TargetFull("the rest is etcd's"))


def test_a_loss_of_keys_that_no_fingerprint_has_is_noticed(cli: RepositoryCli) -> None:
    back_up(cli, filled(2))
    cluster = filled(30)
    with without_room():
        good = back_up(cli, cluster, status=3)
    cluster.delete(*(b"/shop/%d" % number for number in range(2, 30)))
    back_up(cli, cluster, status=3)
    assert holds(cli) == [[good]]


def test_an_upgrade_leaves_no_backup_of_the_earlier_release_behind() -> None:
    comparisons = (None, None, None, Comparison(ComparisonResult.CONTINUES, "a-3", "0c5be1", 1))
    backups = [
        StoredBackup(f"a-{number}", "a", "host", datetime(2030, 1, number, tzinfo=UTC), comparison)
        for number, comparison in enumerate(comparisons, 1)
    ]
    assert uncompared(backups, Releases()) == {"a-4"}


def test_repair_does_not_end_with_0_if_the_storage_takes_no_files(
    cli: RepositoryCli, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise errors.StorageDenied("the file system is read-only")

    back_up(cli, filled(5))
    monkeypatch.setattr(LocalStore, "put", refuse)
    assert cli.run("repair", cli.place) == 3
    assert "would fail" in cli.err


@pytest.mark.parametrize("lags", [False, True])
def test_a_copy_takes_over_and_its_original_goes_on(cli: RepositoryCli, lags: bool) -> None:
    back_up(cli, filled(5))
    back_up(cli, filled(6))
    original, copy = cli.place, cli.directory / "copy"
    copy.mkdir()
    cli.json("copy", original, copy)
    if lags:
        back_up(cli, filled(7))
    for count, cli.place in enumerate([copy, original] * 2, 8):
        back_up(cli, filled(count))
        assert (holds(cli), unproven(cli)) == ([], [])
    assert not cli.json("repair", copy)["changed"]


def test_repair_does_not_end_with_0_if_the_next_backup_would_fail(cli: RepositoryCli) -> None:
    back_up(cli, filled(5))
    (memory,) = cli.state.glob("*/point-*")
    memory.write_bytes(b"damaged")
    assert cli.run("repair", cli.place) == 3
    assert "would fail" in cli.err


def test_a_backup_that_was_written_off_comes_back_with_its_file(cli: RepositoryCli) -> None:
    first = back_up(cli, filled(5))
    (base,) = cli.place.glob("runs/*/base/*/*/*/*")
    aside = base.rename(cli.directory / "aside")
    source = filled(6).file(cli.directory / "later.db")
    assert cli.json("repair", cli.place, "--yes", "--from", source)["written_off"] == [first]
    aside.rename(base)
    assert cli.json("repair", cli.place, "--from", source)["brought_back"] == [first]
    cli.json("restore", cli.place, "--at", first, "--to", cli.directory / "first.db")
    assert not cli.json("repair", cli.place)["changed"]


def test_a_held_backup_and_its_hold_stay_locked_also_in_a_copy(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, etcd: Etcd
) -> None:
    monkeypatch.chdir(tmp_path)
    cli = RepositoryCli(tmp_path, capsys)
    cli.json("config", "init", "--to", "near", "--keep-daily", "3", **etcd.environment)
    configuration = tmp_path / "backstay.toml"
    configuration.write_text(
        configuration.read_text().replace("[repositories.near]", "[repositories.near]\nlock = true")
    )
    cli.json("backup", "near")
    cli.json("hold", "add", "near", "--reason", "audit")
    patterns = ("holds/*", "manifests/*/*", "runs/*/*/*/*/*/*", "keys/*/*")
    names = [
        str(path.relative_to(tmp_path / "near"))
        for pattern in patterns
        for path in (tmp_path / "near").glob(f"{pattern}")
        if path.name[0] != "."
    ]

    def shortest_lock(place: str) -> timedelta:
        store = LocalStore(tmp_path / place)
        return min(store.locked_until(name) - SystemClock().now() for name in names)

    assert shortest_lock("near") > timedelta(days=31)
    later = datetime.now(UTC) + timedelta(days=30)
    monkeypatch.setattr(SystemClock, "now", lambda _: later)
    cli.json("backup", "near")
    cli.json("copy", "near", cli.place)
    assert min(shortest_lock("near"), shortest_lock("place")) > timedelta(days=31)


class Files:
    """`snapshot rotate` with the shortest rule."""

    def __init__(self, cli: RepositoryCli, etcd: Etcd) -> None:
        self.directory = cli.directory / "files"
        self.directory.mkdir()
        self._cli, self.etcd = cli, etcd
        self.keep_last = 1
        self._time = datetime.now(UTC) - timedelta(minutes=30)
        with etcd.client() as client:
            client.kv.put(b"/shop", b"value")

    def rotate(self, status: int = 0) -> str:
        self._time += timedelta(minutes=1)
        words = (
            "snapshot",
            "rotate",
            self.directory,
            "--endpoints",
            self.etcd.endpoint,
            "--keep",
            "0s",
            "--keep-last",
            str(self.keep_last),
        )
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(SystemClock, "now", lambda _: self._time)
            assert self._cli.run(*words, "-o", "json") == status, self._cli.err
        return str(json.loads(self._cli.out)["file"])

    def names(self) -> set[str]:
        return {path.name for path in self.directory.iterdir() if path.suffix != ".json"}


def test_plain_files_of_a_reverted_host_stay_until_the_hold_is_deleted(cli: RepositoryCli, etcd: Etcd) -> None:
    files = Files(cli, etcd)
    files.rotate()
    with reverted(cli.state):
        files.rotate()
        good = files.rotate()
    files.rotate(status=3)
    newest = files.rotate(status=3)
    assert files.names() >= {good, f"{good}.hold", newest}
    (files.directory / f"{good}.hold").unlink()
    assert {files.rotate()} == files.names()


@pytest.mark.parametrize("members", [1, 3])
def test_a_second_machine_does_not_hide_that_etcd_was_reverted_behind_its_plain_files(
    cli: RepositoryCli, etcd: Etcd, monkeypatch: pytest.MonkeyPatch, members: int
) -> None:
    monkeypatch.setattr(
        break_holds, "has_witness", lambda *given: has_witness(*given[:2], given[2] * members, *given[3:])
    )
    files, own, laptop = Files(cli, etcd), cli.state, cli.directory / "laptop"
    files.keep_last = 9
    with Etcd(in_process=True) as earlier:
        with earlier.client() as client:
            client.kv.put(b"/shop", b"value")
        for cli.state in (own, laptop, own):
            files.rotate()
        with reverted(own), etcd.client() as client:
            client.kv.put(b"/later", b"value")
            for cli.state in (own, laptop):
                good = files.rotate()
        cli.state, files.etcd = own, earlier
        files.rotate(status=3)
    assert f"{good}.hold" in files.names()


@pytest.mark.parametrize("is_on_spare", [False, True])
def test_recoveries_end_the_hold_of_a_plain_file_unless_they_run_on_a_spare(
    cli: RepositoryCli, etcd: Etcd, monkeypatch: pytest.MonkeyPatch, is_on_spare: bool
) -> None:
    files = Files(cli, etcd)
    files.keep_last = 9
    good = files.rotate()
    (record,) = (one.record for one in examine(Destination(LocalStore(files.directory))).backups)
    with etcd.client() as client:
        client.kv.delete_range(b"/shop")
        files.rotate(status=3)
        client.kv.put(b"/shop", b"value")
    digest, recoveries = digest_of(record), []
    recovery = RecoveryRecord(member="", source_revision=9, raised_to=9, files=(digest,), continued=(digest,))
    monkeypatch.setattr(
        "backstay.backups.plain.run.fingerprint_of",
        lambda store: replace(fingerprint_of(store), recoveries=tuple(recoveries)),
    )
    cli.state = cli.directory / "spare" if is_on_spare else cli.state
    for member in ("8e", "9e"):
        recoveries.append(replace(recovery, member=member))
        files.rotate(status=3 if is_on_spare else 0)
        assert (f"{good}.hold" in files.names()) == is_on_spare


def test_the_plain_file_before_a_loss_of_keys_that_no_fingerprint_has_is_held(cli: RepositoryCli, etcd: Etcd) -> None:
    files = Files(cli, etcd)
    files.rotate()
    keys = [b"/new/%d" % number for number in range(5)]
    with etcd.client() as client, without_room():
        for key in keys:
            client.kv.put(key, b"value")
        good = files.rotate()
        for key in keys:
            client.kv.delete_range(key)
    files.rotate(status=3)
    assert {good, f"{good}.hold"} <= files.names()


def test_the_plain_file_before_a_fall_is_held_by_a_host_that_keeps_no_memory(cli: RepositoryCli, etcd: Etcd) -> None:
    files = Files(cli, etcd)
    for _ in range(2):
        good = files.rotate()
        shutil.rmtree(cli.state / "history")
    with etcd.client() as client:
        client.kv.delete_range(b"/shop")
    files.rotate(status=3)
    assert {good, f"{good}.hold"} <= files.names()


def test_an_accepted_cleanup_does_not_hide_from_another_host_that_etcd_is_behind_the_plain_files(
    cli: RepositoryCli, etcd: Etcd
) -> None:
    files, (first, standby) = Files(cli, etcd), (cli.state, cli.directory / "standby")
    files.keep_last = 9
    for cli.state in (first, standby, first):
        held = files.rotate()
    with etcd.client() as client:
        client.kv.delete_range(b"/shop")
    files.rotate(status=3)
    (files.directory / f"{held}.hold").unlink()
    with etcd.client() as client:
        client.kv.put(b"/new", b"value")
    good = files.rotate()
    cli.state = standby
    with Etcd(in_process=True) as files.etcd:
        files.rotate(status=3)
    assert f"{good}.hold" in files.names()


def test_plain_files_expire_on_disks_that_take_turns_except_the_last_one_before_a_loss(
    cli: RepositoryCli, etcd: Etcd
) -> None:
    files = Files(cli, etcd)
    (other := cli.directory / "other").mkdir()

    def on_next_disk(status: int = 0) -> str:
        aside = files.directory.rename(cli.directory / "aside")
        other.rename(files.directory)
        aside.rename(other)
        return files.rotate(status)

    on_next_disk()
    on_next_disk(status=3)  # a new disk looks like a mount point without its disk
    good = on_next_disk()
    assert files.names() == {good}
    with etcd.client() as client:
        client.kv.delete_range(b"/shop")
    on_next_disk(status=3)
    assert {good, on_next_disk()} == files.names()


def test_the_last_plain_file_before_a_lost_state_stays_and_a_killed_run_leaves_none(
    cli: RepositoryCli, etcd: Etcd
) -> None:
    files = Files(cli, etcd)
    files.rotate()
    with killed_in(LastBackups, "add"):
        files.rotate()
    good = files.rotate()
    shutil.rmtree(cli.state / "history")
    files.rotate()
    assert {good, files.rotate()} == files.names()
    (files.directory / f"{good}.released").touch()
    assert {files.rotate()} == files.names()
