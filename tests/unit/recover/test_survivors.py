"""What a member has seen last is read from its log, however that log began: by this the data to go on with is chosen."""

from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.formats.raft import HardState
from backstay.formats.wal import LogEncoder, SegmentName, SnapshotRecord
from backstay.recover.bootstrap.survivors import end_of_log, uncommitted_entries
from backstay.recover.sources.candidate import MemberFiles
from tests.support.backups.sample_repository import Cluster
from tests.unit.formats.logs import NODE, START, normal, segment

COPIED = [START, SnapshotRecord(329, 2), HardState(2, NODE, 329)]
"""How the log of a member begins that has joined: it got everything from the leader, and none of the entries."""


def test_the_last_entry_of_a_member_that_has_joined_counts(tmp_path: Path) -> None:
    encoder = LogEncoder()
    first = segment([*COPIED, normal(330, 2), normal(331, 3), HardState(3, NODE, 331)], encoder=encoder)
    (tmp_path / first.name).write_bytes(first.data)
    assert end_of_log(tmp_path).last == (3, 331)
    newest = segment([HardState(3, NODE, 331)], encoder=encoder, name=SegmentName(1, 332))
    (tmp_path / newest.name).write_bytes(newest.data)
    assert end_of_log(tmp_path).last == (3, 331)


def test_a_member_with_only_the_leaders_snapshot_has_that_index(tmp_path: Path) -> None:
    only = segment(COPIED)
    (tmp_path / only.name).write_bytes(only.data)
    assert end_of_log(tmp_path).last == (2, 329)


def test_entries_that_a_later_leader_replaced_do_not_count(tmp_path: Path) -> None:
    vain = [normal(index, 1) for index in range(1, 9)]
    only = segment([START, *vain, normal(3, 2), HardState(2, NODE, 3)])
    (tmp_path / only.name).write_bytes(only.data)
    assert end_of_log(tmp_path).last == (2, 3)


@pytest.mark.parametrize(("last", "uncommitted"), [(2, 0), (3, 0), (5, 2)])
def test_an_entry_in_the_database_is_committed_without_its_mark(tmp_path: Path, last: int, uncommitted: int) -> None:
    """The database of a restored cluster of three has applied three entries."""
    snapshot, files = tmp_path / "snapshot.db", MemberFiles.of(tmp_path / "data", tmp_path / "log")
    cluster = Cluster()
    cluster.put(b"key", b"value")
    cluster.file(snapshot)
    members = ",".join(f"m{number}=http://127.0.0.1:{number}" for number in (1, 2, 3))
    member = ["--name=m1", f"--initial-cluster={members}", "--initial-advertise-peer-urls=http://127.0.0.1:1"]
    assert not run(
        ["snapshot", "restore", str(snapshot), f"--data-dir={files.directory}", "--skip-hash-check", *member], {}
    )
    log = segment([START, *(normal(index, 1) for index in range(1, last + 1)), HardState(1, NODE, 1)])
    files.log.mkdir()
    (files.log / log.name).write_bytes(log.data)
    assert uncommitted_entries(files) == uncommitted
    files.database.write_bytes(b"damaged")
    assert uncommitted_entries(files) == last - 1
