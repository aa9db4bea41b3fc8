"""A folder of snapshot files works where a repository does, and no command guesses which file is meant."""

import gzip
import hashlib
import json
import os
import subprocess
import sys
from datetime import UTC, datetime
from pathlib import Path

import pyrage
import pytest

from backstay.backups.folder import survey
from backstay.testing import Etcd
from tests.support.backups.sample_repository import Cluster
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.commands.terminal import on_a_terminal


class Cron:
    """A job that saves a cluster each night. The key `day` says which file a command has read."""

    def __init__(self, folder: Path, name: bytes = b"shop") -> None:
        self.folder, self.cluster = folder, Cluster()
        self.cluster.put(b"name", name)

    def save(self, day: int, name: str = "etcd-202411{:02d}-020000.db") -> Path:
        self.cluster.put(b"day", b"%d" % day)
        path = self.folder / name.format(day)
        path.parent.mkdir(parents=True, exist_ok=True)
        content = self.cluster.file(path).read_bytes()
        path.write_bytes(content + hashlib.sha256(content).digest())
        return path


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    return RepositoryCli(tmp_path, capsys)


@pytest.fixture
def cron(tmp_path: Path) -> Cron:
    return Cron(tmp_path / "cron")


@pytest.fixture
def inherited(cron: Cron) -> Path:
    """Good files of the days 1 to 3, newer bad ones of each kind, and files that are no snapshots."""
    cron.save(1, "2024/etcd-202411{:02d}-020000.db")
    cron.save(2)
    packed = cron.save(3, "etcd-202411{:02d}-020000.db.gz")
    packed.write_bytes(gzip.compress(packed.read_bytes()))
    os.truncate(cron.save(4), 9000)
    os.truncate(cron.save(5), 0)
    changed = cron.save(6)
    changed.write_bytes(changed.read_bytes().replace(b"shop", b"shoP"))
    cron.save(7, "etcd-202411{:02d}-020000.db.part")
    (cron.folder / "backup.sh").write_text("#!/bin/sh\n")
    (cron.folder / "etcdctl").write_bytes(b"\x7fELF\xff\x00" * 100)
    return cron.folder


def day_read(cli: RepositoryCli, source: Path, *options: str) -> int:
    assert cli.run("get", source, "day", *options) == 0, cli.err
    return int(cli.out.split()[-1])


def results(cli: RepositoryCli, *arguments: object) -> tuple[int, list[str]]:
    status = cli.run(*arguments, "-o", "json", "--quiet")
    return status, ["other" if file["other_cluster"] else file["result"] for file in json.loads(cli.out)]


@pytest.mark.parametrize(("command", "status"), [("verify", 4), ("snapshot verify", 4), ("list", 0)])
def test_each_file_has_an_outcome(cli: RepositoryCli, inherited: Path, command: str, status: int) -> None:
    assert results(cli, *command.split(), inherited) == (status, [*["good"] * 3, *["damaged"] * 3, "unfinished"])


def test_only_good_files_of_one_cluster_give_status_0(cli: RepositoryCli, cron: Cron) -> None:
    files = [cron.save(2), cron.save(3)]
    assert results(cli, "verify", cron.folder) == results(cli, "snapshot", "verify", *files) == (0, ["good"] * 2)
    Cron(cron.folder, b"other").save(1)
    assert results(cli, "verify", cron.folder) == (3, ["other", "good", "good"])


def test_a_reader_takes_the_newest_good_file_and_names_the_newer_ones(cli: RepositoryCli, inherited: Path) -> None:
    assert day_read(cli, inherited) == 3
    assert f"skipped 4 newer invalid files (see `backstay verify {inherited}" in cli.err
    cli.run("keys", inherited, "-v")
    assert [day for day in range(1, 8) if f"202411{day:02d}" in cli.err] == [3, 4, 5, 6, 7]


@pytest.mark.parametrize(
    "line",
    ["keys {}", "kube counts {}", "restore {} --to {}.db", "restore {} --to {}.new/", "snapshot status {}",
     "snapshot restore {} --data-dir {}.new"],
)  # fmt: skip
def test_every_reader_takes_the_same_file(cli: RepositoryCli, inherited: Path, line: str) -> None:
    assert cli.run(*line.replace("{}", str(inherited)).split()) == 0, cli.err
    assert f"reading {inherited}/etcd-20241103-020000.db.gz" in cli.err


@pytest.mark.parametrize(
    ("at", "day"), [("2024-11-02", 2), ("latest~2", 1), ("before 2024-11-06", 3), ("before 2024-11-02", 1), ("4", 2)]
)
def test_at_chooses_among_the_good_files(cli: RepositoryCli, inherited: Path, at: str, day: int) -> None:
    assert day_read(cli, inherited, "--at", at) == day_read(cli, Path(f"{inherited}@{at}")) == day
    assert cli.run("get", f"{inherited}@{at}", "day", "--at", "latest") == 2
    assert cli.run("restore", inherited, "--at", at, "--to", cli.directory / "out.db") == 0
    assert day_read(cli, cli.directory / "out.db") == day


def test_a_day_without_a_good_file_is_refused(cli: RepositoryCli, inherited: Path) -> None:
    assert cli.run("keys", inherited, "--at", "2024-11-04") != 0
    assert "etcd-20241104-020000.db is damaged" in cli.err


def test_the_data_orders_files_whose_times_a_copy_has_reset(cli: RepositoryCli, cron: Cron) -> None:
    for day, name in enumerate(("monday.db", "tuesday.db", "friday.db"), 1):
        os.utime(cron.save(day, name), (1_700_000_000 - day,) * 2)
    assert day_read(cli, cron.folder) == 3


def test_an_order_that_neither_names_nor_data_prove_gets_a_warning(cli: RepositoryCli, cron: Cron) -> None:
    cron.save(1, "b.db")
    cron.cluster.put(b"name", b"renamed")
    cron.cluster.put(b"day", b"between")
    cron.cluster.compact(cron.cluster.revision)
    cron.save(2, "a.db")
    assert day_read(cli, cron.folder) == 2
    assert "their order may be wrong" in cli.err


@pytest.mark.parametrize("is_dated", [True, False])
def test_after_a_restore_only_dates_tell_the_newest_file(cli: RepositoryCli, cron: Cron, is_dated: bool) -> None:
    name = "etcd-202411{:02d}.db" if is_dated else "etcd.{}.db"
    cron.save(1, name)
    restored = cron.cluster.copy()
    cron.save(2, name)
    before = cron.save(3, name)
    cron.cluster = restored
    cron.save(4, name)
    if is_dated:
        assert day_read(cli, cron.folder) == 4
        assert f"the older {before.name} is at revision 5" in cli.err
    else:
        assert cli.run("keys", cron.folder) == 2
        assert "cannot determine the latest snapshot" in cli.err


def test_an_old_file_of_another_cluster_is_pointed_out_and_never_read(cli: RepositoryCli, cron: Cron) -> None:
    stray = Cron(cron.folder, b"other").save(2)
    for day in (1, 3, 4):
        cron.save(day)
    assert day_read(cli, cron.folder) == 4
    assert f"{stray} is from a different cluster" in cli.err
    assert cli.run("keys", cron.folder, "--at", "2024-11-02") != 0


@pytest.mark.parametrize("day", [3, 5])
def test_a_person_chooses_between_clusters_that_are_both_recent(cli: RepositoryCli, cron: Cron, day: int) -> None:
    Cron(cron.folder, b"other").save(day)
    for own in (1, 2, 4):
        cron.save(own)
    assert cli.run("keys", cron.folder) == 2
    assert "snapshots of 2 clusters" in cli.err
    names = {file["other_cluster"]: file["cluster"] for file in cli.json("list", cron.folder)}
    assert [day_read(cli, cron.folder, "--cluster", names[is_other]) for is_other in (False, True)] == [4, day]
    cli.run("drill", cron.folder, "--cluster", names[True], PATH="")
    assert f"reading {cron.folder}/etcd-2024110{day}-020000.db" in cli.err


def test_a_newer_file_without_its_key_is_not_passed_over(cli: RepositoryCli, cron: Cron) -> None:
    identity = pyrage.x25519.Identity.generate()
    cli.key.write_text(f"{identity}\n")
    cron.save(1)
    locked = cron.save(2, "etcd-202411{:02d}.db.age")
    locked.write_bytes(pyrage.encrypt(locked.read_bytes(), [identity.to_public()]))
    assert results(cli, "verify", cron.folder) == (3, ["good", "unreadable"])
    assert cli.run("keys", cron.folder) != 0
    assert locked.name in cli.err
    assert day_read(cli, cron.folder, "--identity", str(cli.key)) == 2


def test_a_large_folder_is_read_only_as_far_as_needed(
    cli: RepositoryCli, cron: Cron, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(survey, "_SMALL_FOLDER_BYTES", 0)
    for day in range(1, 9):
        cron.save(day)
    assert day_read(cli, cron.folder) == 8
    assert "4 other files not verified" in cli.err
    assert day_read(cli, cron.folder, "--at", "2024-11-03") == 3


def test_a_large_folder_whose_newest_files_are_of_a_new_cluster_is_refused(
    cli: RepositoryCli, cron: Cron, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(survey, "_SMALL_FOLDER_BYTES", 0)
    emptied = Cron(cron.folder, b"new")
    for day in range(1, 10):
        (cron if day < 8 else emptied).save(day)
    assert cli.run("get", cron.folder, "day") == 2
    assert "2 clusters" in cli.err


def test_files_that_have_the_date_of_one_folder_are_ordered_by_revision(cli: RepositoryCli, cron: Cron) -> None:
    for day, ending in enumerate((".2", ".1", ""), 1):
        cron.save(day, f"incident-2024-12-20/snapshot.db{ending}")
    assert day_read(cli, cron.folder) == 3
    assert "restored or wiped" not in cli.err and "probably restored" not in cli.err


def test_a_failed_run_is_known_by_the_name_of_its_file(cli: RepositoryCli, cron: Cron) -> None:
    for day in (1, 2):
        packed = cron.save(day, "etcd-202411{:02d}.gz")
        packed.write_bytes(gzip.compress(packed.read_bytes() if day == 1 else b"Error: context deadline exceeded\n"))
    cron.save(3, "etcd-202411{:02d}.db")
    assert results(cli, "verify", cron.folder) == (4, ["good", "damaged", "good"])


def test_a_link_to_a_folder_is_followed_but_not_in_a_circle(cli: RepositoryCli, cron: Cron) -> None:
    cron.save(1), cron.save(2)
    disk = cron.save(3, "../disk/etcd-202411{:02d}-020000.db").parent.resolve()
    (cron.folder / "more").symlink_to(disk)
    (disk / "back").symlink_to(cron.folder)
    (cron.folder / "up").symlink_to("..")
    assert results(cli, "verify", cron.folder) == (0, ["good"] * 3)


@pytest.mark.slow
@pytest.mark.parametrize(("zone", "hour", "warns"), [("PST8", "10", False), ("UTC", "02", True)])
def test_a_local_time_in_a_name_is_read_as_such_or_pointed_out(cron: Cron, zone: str, hour: str, warns: bool) -> None:
    for day in (1, 2):
        saved = datetime(2024, 11, day, 10, 0, 5, tzinfo=UTC).timestamp()
        os.utime(cron.save(day), (saved, saved))
    command = [sys.executable, "-m", "backstay", "get", cron.folder, "day", "--at", f"2024-11-02T{hour}:00Z"]
    ended = subprocess.run(command, env={**os.environ, "TZ": zone}, capture_output=True, text=True, check=True)
    assert (ended.stdout.split()[-1], "a different time zone" in ended.stderr) == ("2", warns)


def test_the_dry_run_of_an_import_agrees_with_the_import(cli: RepositoryCli, inherited: Path) -> None:
    cli.found()
    stray = Cron(inherited, b"other").save(9)
    refused = ["refused"] * 3
    assert results(cli, "import", inherited, cli.place, "--dry-run") == (3, [*["to import"] * 3, *refused, "other"])
    assert cli.run("import", inherited, cli.place, "--dry-run") == 3
    assert f"{stray} is from a different cluster" in cli.err
    assert results(cli, "import", inherited, cli.place) == (3, [*["imported"] * 3, *refused, "other"])


def test_doctor_names_the_bad_files(cli: RepositoryCli, inherited: Path) -> None:
    root = cli.directory / "root"
    (root / "etc/kubernetes/manifests").mkdir(parents=True)
    cli.run("doctor", "--only", "backups", "--backups", inherited, "-v", BACKSTAY_HOST_ROOT=str(root))
    assert "4 of 7 files" in cli.out, cli.out + cli.err


def test_a_good_file_gets_one_line_on_a_terminal(cron: Cron) -> None:
    status, said = on_a_terminal("snapshot", "verify", str(cron.save(1)), environment={"NO_COLOR": "1"})
    assert (status, [line.split()[0] for line in said.splitlines() if line.strip()]) == (0, ["GOOD:"])


def test_the_advice_of_restore_for_a_file_without_its_hash_works(
    cli: RepositoryCli, cron: Cron, tmp_path: Path
) -> None:
    cron.save(1)
    bare = cron.save(2)
    bare.write_bytes(bare.read_bytes()[:-32])
    for target in (tmp_path / "restored.db", f"{tmp_path}/restored/"):
        assert cli.run("restore", cron.folder, "--to", target) == 4
        assert f"`backstay snapshot restore {bare} --skip-hash-check --data-dir NEW`" in cli.err
    assert cli.run("snapshot", "restore", bare, "--skip-hash-check", "--data-dir", tmp_path / "new") == 0


def test_for_doctor_a_missing_key_is_no_damage(cli: RepositoryCli, etcd: Etcd, tmp_path: Path) -> None:
    def codes(*options: object) -> set[str]:
        cli.run("doctor", "--only", "backups", "--backups", folder, "-o", "json", *options)
        return {finding["code"] for finding in json.loads(cli.out)["findings"]} & {"backup-files", "backups-locked"}

    folder, right, wrong = (tmp_path / name for name in ("own", "right.key", "wrong.key"))
    folder.mkdir()
    identity = pyrage.x25519.Identity.generate()
    right.write_text(str(identity))
    wrong.write_text(str(pyrage.x25519.Identity.generate()))
    encrypted = ("--encrypt-to", identity.to_public(), "--endpoints", etcd.endpoint)
    cli.json("snapshot", "rotate", folder, "--keep", "30d", *encrypted)
    assert codes() == codes("--identity", wrong) == {"backups-locked"}
    assert not codes("--identity", right)
    (file,) = folder.glob("*.age")
    os.truncate(file, file.stat().st_size - 1)
    assert codes() == codes("--identity", right) == {"backup-files"}
