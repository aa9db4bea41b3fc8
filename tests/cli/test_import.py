"""`import`: dated files of all kinds become points with their times; forks are recognised, bad files left out."""

import bz2
import contextlib
import gzip
import json
import lzma
import os
import shutil
import subprocess
import threading
import zipfile
from compression import zstd
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pyrage
import pytest

from backstay import errors
from backstay.backups.create import importer as importing
from backstay.blobs.interface import BlobStore
from backstay.cli import app
from backstay.repository.lineage import commit
from backstay.repository.object_names import MANIFESTS
from backstay.repository.points.draft import CommittedPoint
from tests.support.backups.retention_options import ALLOWED, HURRIED
from tests.support.backups.sample_repository import CANARY, Cluster
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.harness import peers
from tests.support.harness.time_zone import local_zone


class Folder:
    """A directory of backups of one cluster, a day apart."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        directory.mkdir()
        self.cluster = Cluster()
        self.day = 0

    def add(self, pattern: str = "etcd-backup-202412{day:02d}-143022.db", cluster: Cluster | None = None) -> Path:
        """One more file, after one more write of `CANARY` or in the state of `cluster`."""
        self.day += 1
        if cluster is None:
            cluster = self.cluster
            cluster.put(b"/registry/secrets/a/%d" % self.day, CANARY + b"%d" % self.day)
        path = cluster.file(self.directory / pattern.format(day=self.day))
        os.utime(path, (1_700_000_000, 1_700_000_000))
        return path

    def wrap(self, path: Path, suffix: str, data: bytes) -> Path:
        """The file as `data` under a longer name."""
        path.unlink()
        wrapped = path.with_name(path.name + suffix)
        wrapped.write_bytes(data)
        return wrapped


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    cli = RepositoryCli(tmp_path, capsys)
    cli.found()
    return cli


@pytest.fixture
def folder(tmp_path: Path) -> Folder:
    return Folder(tmp_path / "old")


def test_every_kind_of_file_is_imported_with_its_own_time(cli: RepositoryCli, folder: Folder) -> None:
    identity = pyrage.x25519.Identity.generate()
    (cli.directory / "old.key").write_text(f"# mine\n{identity}\n")
    folder.add()
    for suffix, pack in (
        (".gz", gzip.compress), (".zst", zstd.compress), (".xz", lzma.compress), (".bz2", bz2.compress),
    ):  # fmt: skip
        path = folder.add()
        folder.wrap(path, suffix, pack(path.read_bytes()))
    path = folder.add()
    folder.wrap(path, ".age", pyrage.encrypt(path.read_bytes(), [identity.to_public()]))
    path = folder.add()
    folder.wrap(path, ".zst.age", pyrage.encrypt(zstd.compress(path.read_bytes()), [identity.to_public()]))
    path = folder.add("on-demand-node1-17341{day:05d}")
    with zipfile.ZipFile(path.with_suffix(".zip"), "w", zipfile.ZIP_DEFLATED) as archive:
        archive.write(path, path.name)
    path.unlink()
    (folder.directory / "etcd-backup-20241201-143022.db.json").write_text("{}")
    arguments = ("import", folder.directory, cli.place, "-i", cli.directory / "old.key", "--cluster", "prod")
    planned = cli.json(*arguments, "--dry-run")
    assert [each["result"] for each in planned] == ["to import"] * 8
    assert cli.json("list", cli.place) == []
    report = cli.json(*arguments)
    assert [each["result"] for each in report] == ["imported"] * 8
    assert [each["packed"] for each in report] == [None, "gzip", "zstd", "xz", "bzip2", "age", "age", "zip"]
    listed = cli.json("list", cli.place, "-i", cli.key)
    assert [each["time"] for each in listed[:7]] == [f"2024-12-{day:02d}T14:30:22Z" for day in range(1, 8)]
    assert {each["cluster"] for each in listed} == {"prod"}
    assert len({each["lineage"] for each in listed}) == 1
    last = cli.directory / "last.db"
    assert cli.json("restore", cli.place, "--to", last, "-i", cli.key)["revision"] == folder.cluster.revision
    assert cli.json("restore", cli.place, "--to", cli.directory / "x.db", "--at", "2024-12-03", "-i", cli.key)
    again = cli.json(*arguments)
    assert [each["result"] for each in again] == ["there already"] * 8
    left = [path for path in cli.directory.iterdir() if path.is_dir() and path.name.startswith("backstay")]
    assert not left


def test_a_continuation_is_imported_incrementally_and_a_fork_starts_a_lineage(
    cli: RepositoryCli, folder: Folder
) -> None:
    folder.add()
    fork = folder.cluster.copy()
    folder.add()
    fork.put(b"other", b"history")
    fork.put(b"other", b"goes on")
    folder.add(cluster=fork)
    fork.put(b"more", b"1")
    folder.add(cluster=fork)
    report = cli.json("import", folder.directory, cli.place)
    lineages = [each["point"].partition("-")[0] for each in report]
    assert lineages[0] == lineages[1] != lineages[2] == lineages[3]
    assert "history has diverged" in report[2]["base_reason"]
    # A base each day, because the last one is a day old; but never anew within a day.
    listed = cli.json("list", cli.place, "-i", cli.key)
    assert listed[2]["parent"] == report[1]["point"]


def test_files_of_one_day_go_on_from_each_other(cli: RepositoryCli, folder: Folder) -> None:
    for hour in range(3):
        folder.add(f"etcd-20241210-{hour:02d}0000.db")
    report = cli.json("import", folder.directory, cli.place)
    assert [bool(each["base_reason"]) for each in report] == [True, False, False]


def test_bad_files_are_reported_and_left_out(cli: RepositoryCli, folder: Folder) -> None:
    good = folder.add()
    data = good.read_bytes()
    for name, content in {
        "etcd-20241211-000000.db": b"",
        "etcd-20241212-000000.db": os.urandom(9000),
        "etcd-20241213-000000.db": data[: len(data) // 2],
        "etcd-20241214-000000.db.gz": gzip.compress(data)[:-20],
        "etcd-20241215-000000.db.zst": zstd.compress(data)[:-9],
        "etcd-20241216-000000.db.xz": lzma.compress(b"no database"),
        "etcd-20241217-000000.db.age": pyrage.encrypt(data, [pyrage.x25519.Identity.generate().to_public()]),
        "etcd-20241218-000000.db.gpg": b"\x85" + os.urandom(500),
        "etcd-20991218-000000.db": data,
    }.items():
        (folder.directory / name).write_bytes(content)
    assert cli.run("import", folder.directory, cli.place, "-o", "json", "--quiet", PATH=os.environ["PATH"]) == 3
    assert cli.out.count('"refused"') == 9
    assert cli.out.count('"imported"') == 1
    assert len(cli.json("list", cli.place)) == 1
    assert CANARY.decode() not in cli.out + cli.err


def test_older_backups_than_the_repository_has_get_a_lineage_of_their_own(cli: RepositoryCli, folder: Folder) -> None:
    folder.add()
    folder.add()
    newer = folder.cluster.copy()
    newer.put(b"newer", b"1")
    made = cli.back_up(newer)
    report = cli.json("import", folder.directory, cli.place)
    assert made["lineage"] not in {each["point"].partition("-")[0] for each in report}
    assert [each["id"] for each in cli.json("list", cli.place)][-1] == made["id"]
    newer.put(b"newer", b"2")
    assert cli.back_up(newer)["id"] == f"{made['lineage']}-2"


def test_an_import_that_was_interrupted_goes_on(cli: RepositoryCli, folder: Folder) -> None:
    first = folder.add()
    assert cli.json("import", first, cli.place)[0]["result"] == "imported"
    folder.add()
    report = cli.json("import", folder.directory, cli.place)
    assert [each["result"] for each in report] == ["there already", "imported"]
    assert report[1]["point"].endswith("-2")


def test_one_of_two_concurrent_imports_stops_and_each_backup_is_stored_once(
    cli: RepositoryCli,
    folder: Folder,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    for _ in range(4):
        folder.add()
    ready, put = threading.Barrier(2), commit.put_once

    def put_together(store: BlobStore, name: str, data: bytes) -> bool:
        """The first manifest of each import is put when the other one is ready too."""
        if name.startswith(MANIFESTS) and not ready.broken:
            with contextlib.suppress(threading.BrokenBarrierError):
                ready.wait(timeout=20)
            ready.abort()
        return put(store, name, data)

    monkeypatch.setattr(commit, "put_once", put_together)
    environment = {"BACKSTAY_STATE_DIR": str(cli.state), "TMPDIR": str(tmp_path)}
    with ThreadPoolExecutor(2) as pool:
        runs = [pool.submit(app.run, ["import", str(folder.directory), str(cli.place)], environment) for _ in range(2)]
        assert sorted(each.result() for each in runs) == [0, errors.ImportOvertaken.kind.exit_status]
    capsys.readouterr()
    times = [each["time"] for each in cli.json("list", cli.place)]
    assert len(times) == len(set(times)) == 4


def test_an_import_that_begins_while_another_is_at_work_stores_nothing_twice(
    cli: RepositoryCli, folder: Folder, monkeypatch: pytest.MonkeyPatch
) -> None:
    for _ in range(3):
        folder.add()
    folder.add(cluster=Cluster())  # a history of its own, for which a lineage begins
    back_up, begun = importing.back_up, []

    def interrupted(*arguments: Any) -> CommittedPoint:
        if len(begun) == 3:
            monkeypatch.setattr(importing, "back_up", back_up)
            assert cli.run("import", folder.directory, cli.place) == 0
        begun.append(arguments)
        return back_up(*arguments)

    monkeypatch.setattr(importing, "back_up", interrupted)
    assert cli.run("import", folder.directory, cli.place) == errors.ImportOvertaken.kind.exit_status
    times = [each["time"] for each in cli.json("list", cli.place)]
    assert len(times) == len(set(times)) == 4


@pytest.mark.parametrize(("keep", "said"), [("keep_daily = 3", "about 6 of these 6 backups"), ('keep = "100y"', "")])
def test_an_import_says_how_many_of_its_backups_retention_will_delete(
    cli: RepositoryCli, folder: Folder, keep: str, said: str
) -> None:
    for _ in range(6):
        folder.add()
    config = cli.directory / "backstay.toml"
    config.write_text(
        f'[tiers.own]\nlike = "development"\n{keep}\n[repositories.near]\nlocation = "{cli.place}"\n'
        '[clusters.etcd]\nendpoints = ["http://127.0.0.1:1"]\ntier = "own"\nrepositories = ["near"]\n'
    )
    for options in (("near", "--dry-run"), (cli.place,)):
        assert cli.run("import", folder.directory, *options, "--config", config) == 0, cli.err
        assert said in cli.err if said else "delete" not in cli.err


def test_a_repeated_import_leaves_marked_backups_to_retention(cli: RepositoryCli, folder: Folder) -> None:
    for _ in range(4):
        folder.add()
    arguments = ("import", folder.directory, cli.place, "--cluster", "prod")
    cli.json(*arguments)
    policy = (*HURRIED, *ALLOWED, "-i", cli.key)
    plan = cli.json("retention", "plan", cli.place, *policy)
    cli.json("retention", "apply", cli.place, *policy, "--plan", plan["hash"])
    kept = cli.json("list", cli.place)
    assert len(kept) < 4
    again = cli.json(*arguments)
    assert [each["result"] for each in again] == ["there already"] * 4
    assert sum("undelete" in (each["why"] or "") for each in again) == 4 - len(kept)
    assert cli.json("list", cli.place) == kept


def test_gpg_decrypts_with_a_key_from_its_keyring(
    cli: RepositoryCli, folder: Folder, tmp_path_factory: pytest.TempPathFactory
) -> None:
    if shutil.which("gpg") is None:
        pytest.skip(f"{peers.NOT_FOUND}gpg: it is not on the PATH")
    home = tmp_path_factory.mktemp("g")
    home.chmod(0o700)
    environment = {"GNUPGHOME": str(home), "PATH": os.environ["PATH"]}
    gpg = ["gpg", "--batch", "--no-tty", "--quiet", "--pinentry-mode", "loopback", "--passphrase", ""]
    try:
        subprocess.run(
            [*gpg, "--quick-generate-key", "backup@example.com", "ed25519", "default", "never"],
            env=environment, check=True, capture_output=True, timeout=60,
        )  # fmt: skip
        subprocess.run(
            [*gpg, "--quick-add-key", _fingerprint(environment), "cv25519", "encr", "never"],
            env=environment, check=True, capture_output=True, timeout=60,
        )  # fmt: skip
        path = folder.add()
        encrypted = subprocess.run(
            [*gpg, "--trust-model", "always", "--recipient", "backup@example.com", "--encrypt", "--output", "-"],
            input=path.read_bytes(), env=environment, check=True, capture_output=True, timeout=60,
        ).stdout  # fmt: skip
        folder.wrap(path, ".gpg", encrypted)
        assert cli.run("import", folder.directory, cli.place, "-o", "json", **environment) == 0, cli.out
        (each,) = json.loads(cli.out)
        assert (each["result"], each["packed"]) == ("imported", "gpg")
    finally:
        subprocess.run(["gpgconf", "--kill", "all"], env=environment, check=False, capture_output=True, timeout=60)


def _fingerprint(environment: dict[str, str]) -> str:
    listed = subprocess.run(
        ["gpg", "--batch", "--with-colons", "--list-keys"], env=environment, check=True, capture_output=True, timeout=60
    )
    return next(line.split(b":")[9].decode() for line in listed.stdout.splitlines() if line.startswith(b"fpr"))


def test_invalid_zones_and_names_are_refused(cli: RepositoryCli, folder: Folder) -> None:
    folder.add()
    assert cli.json("import", folder.directory, cli.place, "--zone", "Europe/Berlin", "--dry-run")[0]["time"] == (
        "2024-12-01T13:30:22Z"
    )
    assert cli.run("import", folder.directory, cli.place, "--zone", "Nowhere/None") == 2
    assert cli.run("import", folder.directory / "absent", cli.place) != 0


def test_a_pipe_is_refused_and_not_waited_for(cli: RepositoryCli, tmp_path: Path) -> None:
    pipe = tmp_path / "etcd-backup-20241210-143022.db"
    os.mkfifo(pipe)
    assert cli.run("import", pipe, cli.place, "-o", "json", "--quiet") == 3, cli.out + cli.err
    assert "not a regular file" in cli.out


def test_names_in_local_time_are_not_read_as_utc(cli: RepositoryCli, folder: Folder) -> None:
    path = folder.add("etcd-backup-20241201-020000.db")
    written = datetime(2024, 12, 1, 7, 0, 5, tzinfo=UTC).timestamp()
    os.utime(path, (written, written))
    with local_zone("America/New_York"):
        assert cli.run("import", folder.directory, cli.place) == 2
        assert "--zone" in cli.err
        assert not cli.json("list", cli.place)
        assert cli.run("import", folder.directory, cli.place, "--zone", "America/New_York") == 0
    assert [point["time"] for point in cli.json("list", cli.place)] == ["2024-12-01T07:00:00Z"]
