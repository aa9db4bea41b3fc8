"""Files whose records skip versions: which commands report them, and what each writer makes of them.

`tests/model/test_handover_to_etcd.py` has real etcd on the results.
"""

import errno
import hashlib
import json
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from backstay.formats import bbolt, mvcc, schema
from backstay.formats.mvcc import KeyValue, Record, RevisionKey
from backstay.snapshot.inspect import inspect
from backstay.snapshot.opened import open_store
from backstay.store import durable
from backstay.store.durable import LocalStoreDisk
from tests.support.commands.repository_cli import RepositoryCli
from tests.support.harness import peers
from tests.support.server.durable_stores import keys_of

COMPACTED = 9


def put(main: int, create: int, version: int, key: bytes = b"a") -> Record:
    return Record(RevisionKey(main, 0), KeyValue(key, create, main, version, b"%d" % main, 0))


def deletion(main: int) -> Record:
    return Record(RevisionKey(main, 0, True), KeyValue(b"a"))


GAPS = {
    "versions": [put(2, 2, 1), put(9, 2, 7)],
    "a creation": [put(2, 2, 1), deletion(3), put(9, 5, 4)],
    "between two deletions": [put(2, 2, 1), deletion(3), deletion(9)],
}
MISCOUNTED = [put(8, 2, 7), put(9, 9, 1, b"b"), put(10, 2, 3), put(11, 2, 4)]
"""Real etcd has started on a gap, and has stored version 3 after version 7."""
MISCOUNTED_LATER = [put(9, 2, 6), put(10, 2, 7), put(11, 2, 4)]
"""The same, but version 7 is not compacted. A file with a damaged version looks alike."""


@pytest.fixture
def cli(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> RepositoryCli:
    return RepositoryCli(tmp_path, capsys)


def database_with(records: list[Record], others: dict[bytes, dict[bytes, bytes]] | None = None) -> bytes:
    buckets = {name: {} for name in schema.BUCKETS} | (others or {})
    buckets[schema.KEY] = dict(map(mvcc.encode_record, records))
    buckets[schema.META].setdefault(schema.CONSISTENT_INDEX, schema.encode_u64(20))
    buckets[schema.META][schema.SCHEDULED_COMPACT] = mvcc.encode_revision(RevisionKey(COMPACTED, 0))
    pages: list[bytes] = []
    built = bbolt.build(((name, sorted(buckets[name].items())) for name in sorted(buckets)), pages.extend)
    return built.meta_pages + b"".join(pages)


def snapshot_with(records: list[Record], path: Path) -> Path:
    path.write_bytes((data := database_with(records)) + hashlib.sha256(data).digest())
    return path


def directory_with(records: list[Record], path: Path) -> Path:
    store = durable.open_store(path)
    others = {name: dict(store.state.bucket_items(name)) for name in schema.BUCKETS if name != schema.KEY}
    store.close()
    (path / "member/snap/db").write_bytes(database_with(records, others))
    return path


def content(path: Path) -> tuple[list[Record], int]:
    """The records and the compact revision of a file without findings."""
    with open_store(path) as store:
        assert inspect(store).findings == ()
        return list(store.records()), store.compact_revision


def restore_directory(cli: RepositoryCli, source: Path, target: Path) -> None:
    assert cli.run("snapshot", "restore", source, "--data-dir", target) == 0


def save(cli: RepositoryCli, source: Path, target: Path) -> None:
    assert cli.run("snapshot", "save", target, "--from", source) == 0


def through_repository(cli: RepositoryCli, source: Path, target: Path) -> None:
    cli.found()
    cli.json("backup", cli.place, "--from", source)
    restored = cli.json("restore", cli.place, "--to", target, "-i", cli.key)
    assert restored["sha256"] == target.read_bytes()[-32:].hex()
    assert restored["compact_revision"] == content(target)[1]
    assert cli.run("restore", cli.place, "--to", target.with_suffix(".db"), "-i", cli.key) == 0


def salvage(cli: RepositoryCli, source: Path, target: Path) -> None:
    assert cli.run("snapshot", "salvage", source, "--to", target) == 0


Writer = Callable[[RepositoryCli, Path, Path], None]


@pytest.mark.parametrize("records", [*GAPS.values(), MISCOUNTED], ids=[*GAPS, "miscounted"])
def test_verify_warns_of_every_kind_of_gap(records: list[Record], cli: RepositoryCli, tmp_path: Path) -> None:
    assert cli.run("snapshot", "verify", snapshot_with(records, tmp_path / "gap.db")) == 3
    assert "version-gap" in cli.out


def test_a_compaction_that_etcd_has_not_finished_leaves_no_gap(tmp_path: Path) -> None:
    records = [put(3, 2, 2), deletion(4), put(5, 5, 1), put(9, 5, 2)]
    assert content(snapshot_with(records, tmp_path / "whole.db")) == (records, COMPACTED)


@pytest.mark.slow
@pytest.mark.parametrize("write", [restore_directory, save, through_repository, salvage])
@pytest.mark.parametrize("records", GAPS.values(), ids=GAPS)
def test_a_writer_leaves_out_only_compacted_records(
    write: Writer, records: list[Record], cli: RepositoryCli, tmp_path: Path
) -> None:
    write(cli, snapshot_with(records, tmp_path / "gap.db"), tmp_path / "new")
    assert content(tmp_path / "new") == (records[-1:], COMPACTED)


@pytest.mark.parametrize("write", [restore_directory, save, through_repository])
def test_a_writer_compacts_up_to_a_version_that_etcd_has_miscounted(
    write: Writer, cli: RepositoryCli, tmp_path: Path
) -> None:
    write(cli, snapshot_with(MISCOUNTED, tmp_path / "gap.db"), tmp_path / "new")
    assert content(tmp_path / "new") == (MISCOUNTED[1:], 10)
    assert "before revision 10 was omitted because it contains a key with an incorrect version" in cli.out + cli.err


@pytest.mark.parametrize("records", [MISCOUNTED, MISCOUNTED_LATER])
def test_a_salvage_says_that_it_has_left_out_a_miscounted_history(
    records: list[Record], cli: RepositoryCli, tmp_path: Path
) -> None:
    report = cli.json("snapshot", "salvage", snapshot_with(records, tmp_path / "gap.db"), "--to", tmp_path / "new")
    assert report["compact_revision"] == content(tmp_path / "new")[1] == 11
    assert any("history was omitted" in note for note in report["notes"])


def test_a_defragmentation_closes_the_gaps(cli: RepositoryCli, tmp_path: Path) -> None:
    assert cli.run("defragment", directory_with(GAPS["versions"], tmp_path / "data")) == 0
    assert content(tmp_path / "data") == ([put(9, 2, 7)], COMPACTED)


def test_a_store_closes_the_gaps_when_it_is_opened(tmp_path: Path) -> None:
    store = durable.open_store(directory_with(GAPS["versions"], tmp_path / "data"))
    assert (keys_of(store), store.findings) == ({"a": "9"}, [])
    store.close()
    assert content(tmp_path / "data") == ([put(9, 2, 7)], COMPACTED)


def test_a_store_serves_and_warns_if_the_disk_has_no_room_for_that(tmp_path: Path) -> None:
    class FullDisk(LocalStoreDisk):
        def replace(self, source: Path, target: Path) -> None:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    store = durable.open_store(directory_with(GAPS["versions"], tmp_path / "data"), disk=FullDisk())
    assert (keys_of(store), [finding.code for finding in store.findings]) == ({"a": "9"}, ["version-gap-left"])
    store.close()


@pytest.mark.parametrize("records", [MISCOUNTED, MISCOUNTED_LATER])
def test_nothing_deletes_readable_history_in_place(records: list[Record], cli: RepositoryCli, tmp_path: Path) -> None:
    directory = directory_with(records, tmp_path / "data")
    before = (directory / "member/snap/db").read_bytes()
    store = durable.open_store(directory)
    assert [finding.code for finding in store.findings] == ["version-gap-left"]
    store.close()
    words = ("cluster", "up", "--from", directory, "--directory", tmp_path / "cluster", "--etcd", peers.newest().etcd)
    assert cli.run(*words, "--dry-run") == 4
    assert "backstay ctl defrag" in " ".join(cli.err.split())
    assert (directory / "member/snap/db").read_bytes() == before


@pytest.mark.parametrize(("options", "warns"), [((), True), (("--bump-revision=1000", "--mark-compacted"), False)])
def test_a_restore_that_keeps_the_revision_says_that_clients_miss_changes(
    options: tuple[str, ...], warns: bool, cli: RepositoryCli, tmp_path: Path
) -> None:
    source = snapshot_with([put(9, 2, 7)], tmp_path / "whole.db")
    assert cli.run("snapshot", "restore", source, "--data-dir", tmp_path / "new", *options, "-w", "json") == 0
    assert any("--bump-revision" in notice for notice in json.loads(cli.out)["plan"]["notices"]) == warns
