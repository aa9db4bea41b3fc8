"""`snapshot restore --roll-forward` as people type it, also with a real etcd whose disk has become full."""

import json
import resource
import shutil
from pathlib import Path
from typing import Any

import pytest

from backstay.cli.app import run
from backstay.etcd import Client, ConnectionOptions
from backstay.store.durable.wal_replay import read_segments
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.etcd.etcd_process import StartEtcd
from tests.support.etcd.small_member import SmallMember
from tests.support.harness.peers import Peer
from tests.support.server.acknowledged import held, writing


@pytest.fixture
def wreck(tmp_path: Path) -> tuple[Path, Path]:
    """A backup at revision 11, and a directory without a database whose log has five more writes."""
    member = SmallMember()
    member.put("early", 10)
    backup = member.backup(tmp_path / "backup.db")
    member.put("late", 5)
    return backup, member.directory(tmp_path / "data", first=6)


def restore(*words: object) -> int:
    return run(["snapshot", "restore", *map(str, words)], {})


def report(capsys: pytest.CaptureFixture[str], *words: object) -> Any:
    assert restore(*words, "-w", "json") == 0
    return json.loads(capsys.readouterr().out)


def test_only_the_option_adds_the_writes_of_the_log(
    wreck: tuple[Path, Path], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    backup, directory = wreck
    plain = report(capsys, backup, "--data-dir", tmp_path / "plain")
    assert (plain["result"]["hash_revision"], plain["roll_forward"]) == (11, None)
    rolled = report(capsys, backup, "--roll-forward", directory, "--data-dir", tmp_path / "rolled")
    assert (rolled["result"]["hash_revision"], rolled["result"]["live_key_count"], rolled["plan"]["hash_checked"]) == (
        16,
        15,
        True,
    )
    assert (
        rolled["roll_forward"].items()
        >= {"backup_revision": 11, "writes": 5, "ending": "end", "is_complete": True}.items()
    )


def test_the_plan_says_what_the_log_adds_and_changes_nothing(
    wreck: tuple[Path, Path], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    backup, directory = wreck
    (directory / "member/wal").rename(tmp_path / "wal")
    shutil.rmtree(directory)
    before = sorted(tmp_path.rglob("*"))
    words = (
        "--roll-forward",
        directory,
        "--source-wal-dir",
        tmp_path / "wal",
        "--data-dir",
        tmp_path / "new",
        "--dry-run",
    )
    assert restore(backup, *words) == 0
    printed = capsys.readouterr().out
    assert "from revision 11: 5 writes from the WAL, up to revision 16; the WAL was read to the end" in printed
    assert f"plus the WAL in {directory}" in printed and "/dev/fd" not in printed
    assert sorted(tmp_path.rglob("*")) == before


def test_a_backup_from_a_repository_is_rolled_forward_but_not_an_older_revision_of_it(
    wreck: tuple[Path, Path], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    backup, directory = wreck
    cli = RepositoryCli(tmp_path, capsys)
    cli.found()
    cli.json("backup", cli.place, "--from", backup)
    for at in ("latest", "9"):
        cli.json("restore", cli.place, "--identity", cli.key, "--at", at, "--to", tmp_path / f"{at}.db")
    rolled = report(capsys, tmp_path / "latest.db", "--roll-forward", directory, "--dry-run")
    assert rolled["roll_forward"]["revision"] == 16
    assert restore(tmp_path / "9.db", "--roll-forward", directory, "--dry-run") != 0
    assert "does not match revision 9" in capsys.readouterr().err


def test_a_damaged_log_is_a_warning(
    wreck: tuple[Path, Path], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (segment,) = (wreck[1] / "member/wal").iterdir()
    segment.write_bytes(segment.read_bytes().replace(b"late-2", b"LATE-2"))
    assert restore(wreck[0], "--roll-forward", wreck[1], "--data-dir", tmp_path / "new") == 0
    printed = capsys.readouterr()
    assert "2 writes from the WAL" in printed.out and "later writes may be missing: the WAL is unusable" in printed.err


def test_without_a_proof_nothing_is_restored(
    wreck: tuple[Path, Path], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    other = SmallMember()
    other.put("other", 20)
    assert restore(wreck[0], "--roll-forward", other.directory(tmp_path / "other"), "--data-dir", tmp_path / "new") != 0
    assert "its revision 2 does not match the backup" in capsys.readouterr().err
    assert restore(wreck[1], "--roll-forward", wreck[0], "--data-dir", tmp_path / "new") != 0
    assert "--roll-forward requires a backup" in capsys.readouterr().err
    assert restore(wreck[0], "--roll-forward", tmp_path / "nowhere", "--data-dir", tmp_path / "new") != 0
    assert "does not exist" in capsys.readouterr().err
    assert not (tmp_path / "new").exists()


@pytest.mark.extended(after=1)
@pytest.mark.slow
@pytest.mark.parametrize("disaster", ["full disk", "kill -9"])
def test_no_acknowledged_write_is_missing_after_the_database_is_destroyed(
    etcd_peer: Peer, start_etcd: StartEtcd, disaster: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """A limit on the size of files fills the disk: a write to the preallocated log ends in the middle of a record."""
    if etcd_peer.answers_before_logging:
        pytest.skip(f"a single member of {etcd_peer} answers before it writes its log")
    quick = ("--heartbeat-interval=10", "--election-timeout=50")
    etcd = start_etcd(etcd_peer, extra_args=quick)
    with (
        Client(ConnectionOptions.of([etcd.endpoint])) as client,
        writing(client, "a") as one,
        writing(client, "b") as two,
    ):
        one.wait_for(20)
        etcd.etcdctl("snapshot", "save", str(tmp_path / "backup.db"))
        two.wait_for(20)
        if disaster == "full disk":
            end = read_segments(etcd.data_dir / "member/wal", 0).end
            assert end is not None and etcd.pid is not None
            resource.prlimit(etcd.pid, resource.RLIMIT_FSIZE, (end.offset + 5_003,) * 2)
            etcd.wait_ended()
        etcd.kill()
    with (etcd.data_dir / "member/snap/db").open("r+b") as database:
        database.write(bytes(3 * 4096))
    rolled = report(capsys, tmp_path / "backup.db", "--roll-forward", etcd.data_dir, "--data-dir", tmp_path / "new")
    assert rolled["roll_forward"]["is_complete"], rolled["roll_forward"]
    with Client(ConnectionOptions.of([start_etcd(etcd_peer, tmp_path / "new", extra_args=quick).endpoint])) as client:
        assert (one.promised() | two.promised()).items() <= held(client).items()
        assert client.maintenance.hash_kv().hash == rolled["result"]["hash"]
