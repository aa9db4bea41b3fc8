"""Salvage: whatever stands on a readable page or in the log of a real etcd comes back, and what does not is named."""

import json
import random
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

from backstay.backups.restore.drill import DrillOptions, drill
from backstay.cli.app import run
from backstay.cluster.etcd_binary import EtcdProgram
from backstay.durable import LocalDisk
from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.formats import mvcc, schema, wal
from backstay.formats.bbolt import Meta, open_database
from backstay.formats.bbolt.pages import decode_branch
from backstay.formats.wal.damaged_log import LogRemains
from backstay.runtime.clock import SystemClock
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.salvage import Salvage, examine, open_damaged, write
from backstay.snapshot.salvage.log_writes import write_of
from backstay.telemetry import SilentProgress
from tests.support.etcd.etcd_process import EtcdProcess
from tests.support.harness import peers
from tests.support.samples import golden
from tests.support.server.damaged_stores import (
    PAGE,
    content,
    directory_with,
    overwritten,
    pages_of_records,
    records_of,
    some_pages,
    write_history,
)

NEWEST = peers.VERSIONS[-1]
MOST_AMBIGUOUS = 3
"""Of ten pages; in forty runs there was one."""


@dataclass(frozen=True)
class Store:
    """A stopped member, and what it held. `logged` are the keys and values that its log writes."""

    directory: Path
    database: bytes
    records: dict[bytes, bytes]
    pages: dict[bytes, set[int]]
    logged: set[tuple[bytes, bytes]]

    @classmethod
    def of(cls, directory: Path) -> Store:
        database = (directory / "member/snap/db").read_bytes()
        segments = [wal.Segment(each.name, each.read_bytes()) for each in (directory / "member/wal").glob("*.wal")]
        writes = filter(None, map(write_of, LogRemains(segments).entries(1)))
        logged = {(change.key, change.value or b"") for each in writes for change in each.changes}
        return cls(directory, database, records_of(directory), pages_of_records(database), logged)


@pytest.fixture(scope="module")
def stores(tmp_path_factory: pytest.TempPathFactory) -> tuple[Store, Store]:
    """One whose log begins the history; and one that was restored, so that its log knows only what came later."""
    place = tmp_path_factory.mktemp("stores")
    chance, mods = random.Random(11), dict[bytes, int]()
    for name, count in (("first", 1500), ("restored", 900)):
        etcd = EtcdProcess(peers.peer(NEWEST), place / name, extra_args=("--unsafe-no-fsync",)).start()
        try:
            with Client(ConnectionOptions.of([etcd.endpoint])) as client:
                write_history(client, chance, count, mods)
        finally:
            etcd.kill()
        if name == "first":
            words = ["snapshot", "restore", str(place / name), "--data-dir", str(place / "restored"), "--keep-revision"]
            assert run(words, {}) == 0
    return Store.of(place / "first"), Store.of(place / "restored")


def salvaged(damaged: Path, target: Path) -> tuple[Salvage, dict[bytes, bytes]]:
    """The salvage, and its records; if it has dropped the history, those that it has found. The file has all but the compacted."""
    with open_damaged(damaged, Unpacking()) as store:
        found = examine(store, SilentProgress())
        write(found, target, disk=LocalDisk(), progress=SilentProgress())
        records = {item.key: item.value for item in found.items()}
    compacted = found.written_compact_revision
    decoded = {key: mvcc.decode_record(key, value) for key, value in records.items()}
    newest = {record.item.key: key for key, record in decoded.items() if record.revision.main <= compacted}
    assert records_of(target) == {
        key: records[key]
        for key, (revision, item) in decoded.items()
        if revision.main > compacted
        or (newest[item.key] == key and (revision.main == compacted or not revision.tombstone))
    }
    return found, records_of(target) if found.keeps_history else records


def check(store: Store, found: Salvage, records: dict[bytes, bytes], hit: set[int], *, with_log: bool) -> None:
    """Nothing readable is lost, no value is another one, and whatever is lost is covered by what the report names.

    A log that begins later than the history does not always tell which revision a write made: such a write may be left out.
    """
    there, ambiguous = content(records), 0
    for key, value in store.records.items():
        record = mvcc.decode_record(key, value)
        if key in records:
            assert content({key: records[key]}) == content({key: value})
            continue
        is_readable = key in store.pages and not store.pages[key] & hit
        is_logged = with_log and (record.item.key, record.item.value) in store.logged - there
        assert not is_readable, record
        ambiguous += is_logged
        main = record.revision.main
        assert any(each.first <= main <= (each.last or main) for each in found.missing), record
    assert ambiguous <= MOST_AMBIGUOUS


@pytest.mark.extended(after=1)
@pytest.mark.parametrize("seed", range(4))
def test_only_the_records_on_ten_overwritten_pages_are_lost(
    seed: int, stores: tuple[Store, Store], tmp_path: Path
) -> None:
    _, store = stores
    chance = random.Random(seed)
    hit = some_pages(store.database, chance)
    damaged = overwritten(store.database, hit, chance)
    (tmp_path / "alone.db").write_bytes(damaged)
    check(store, *salvaged(tmp_path / "alone.db", tmp_path / "of-file.db"), hit, with_log=False)
    directory = directory_with(tmp_path / "member", store.directory, damaged)
    check(store, *salvaged(directory, tmp_path / "of-directory.db"), hit, with_log=True)


def test_the_records_of_the_last_page_are_reported_as_lost(stores: tuple[Store, Store], tmp_path: Path) -> None:
    _, store = stores
    hit = set(store.pages[max(store.pages)])
    (tmp_path / "alone.db").write_bytes(overwritten(store.database, hit, random.Random(1)))
    check(store, *salvaged(tmp_path / "alone.db", tmp_path / "of-file.db"), hit, with_log=False)
    directory = directory_with(tmp_path / "member", store.directory, (tmp_path / "alone.db").read_bytes())
    check(store, *salvaged(directory, tmp_path / "of-directory.db"), hit, with_log=True)


def _metas(data: bytes) -> set[int]:
    return {0, 1}


def _newest_meta(data: bytes) -> set[int]:
    return {max((0, 1), key=lambda number: _meta(data, number).transaction)}


def _meta(data: bytes, number: int) -> Meta:
    meta = open_database(data).metas[number]
    assert isinstance(meta, Meta)
    return meta


def _root(data: bytes) -> set[int]:
    return {open_database(data).meta.root}


def _branches(data: bytes) -> list[int]:
    database = open_database(data)
    bucket = database.bucket(schema.KEY)
    assert bucket is not None
    return [bucket.root, *(child.number for child in decode_branch(database.page(bucket.root)))]


DAMAGE: dict[str, Callable[[bytes], set[int]]] = {
    "both meta pages": _metas,
    "the newest meta page": _newest_meta,
    "the list of buckets": _root,
    "the meta pages and the list of buckets": lambda data: _metas(data) | _root(data),
    "the root of the records": lambda data: {_branches(data)[0]},
    "the first branch": lambda data: {_branches(data)[1]},
    "the last branch": lambda data: {_branches(data)[-1]},
}


@pytest.mark.parametrize("what", DAMAGE)
def test_leaves_are_found_without_their_branch_pages(what: str, stores: tuple[Store, Store], tmp_path: Path) -> None:
    _, store = stores
    hit = DAMAGE[what](store.database)
    damaged = overwritten(store.database, hit)
    (tmp_path / "alone.db").write_bytes(damaged)
    found, records = salvaged(tmp_path / "alone.db", tmp_path / "new.db")
    check(store, found, records, hit, with_log=False)
    assert store.records.keys() <= records.keys()


@pytest.mark.parametrize("tenths", [2, 4, 5, 7, 9])
def test_a_file_that_was_cut_off_or_whose_end_was_overwritten_gives_all_that_is_left(
    tenths: int, stores: tuple[Store, Store], tmp_path: Path
) -> None:
    _, store = stores
    count = len(store.database) // PAGE
    kept = count * tenths // 10
    (tmp_path / "cut.db").write_bytes(store.database[: kept * PAGE])
    check(store, *salvaged(tmp_path / "cut.db", tmp_path / "of-cut.db"), set(range(kept, count)), with_log=False)
    zeros = set(range(kept, min(count, kept + 60)))
    (tmp_path / "zeros.db").write_bytes(overwritten(store.database, zeros))
    check(store, *salvaged(tmp_path / "zeros.db", tmp_path / "of-zeros.db"), zeros, with_log=False)


@pytest.mark.parametrize("what", ["ten pages", "the database", "the middle of the log"])
def test_a_log_that_begins_the_history_brings_everything_back(
    what: str, stores: tuple[Store, Store], tmp_path: Path
) -> None:
    store, _ = stores
    chance = random.Random(5)
    hit = some_pages(store.database, chance)
    database = (
        None if what == "the database" else overwritten(store.database, hit if what == "ten pages" else (), chance)
    )
    directory = directory_with(tmp_path / "member", store.directory, database)
    if what == "the middle of the log":
        (segment,) = (directory / "member/wal").glob("*.wal")
        whole = segment.read_bytes()
        middle = len(whole) // 2 // 8 * 8
        segment.write_bytes(whole[:middle] + bytes(2 * PAGE) + whole[middle + 2 * PAGE :])
    found, records = salvaged(directory, tmp_path / "new.db")
    assert records == store.records
    assert found.is_complete and not found.tally.doubtful


def test_real_etcd_starts_on_the_salvaged_file_and_verify_names_its_origin(
    stores: tuple[Store, Store], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    _, store = stores
    damaged = tmp_path / "damaged.db"
    chance = random.Random(1)
    # Most pages are free, so ten random ones may hold no record.
    hit = some_pages(store.database, chance) | store.pages[max(store.pages)]
    damaged.write_bytes(overwritten(store.database, hit, chance))
    before = damaged.read_bytes()
    target = tmp_path / "new.db"
    words = ["snapshot", "salvage", str(damaged), "--to", str(target), "-o", "json"]
    assert run([*words, "--dry-run"], {}) == 3 and not target.exists()
    planned = json.loads(capsys.readouterr().out)
    assert run(words, {}) == 3
    said = json.loads(capsys.readouterr().out)
    assert said["sha256"] and planned == said | {"sha256": None}
    assert said["missing"] and not said["complete"]
    assert damaged.read_bytes() == before
    assert run(words, {}) == 9  # nothing is overwritten
    capsys.readouterr()
    assert run(["snapshot", "verify", str(target), "-o", "json"], {}) == 3
    checks = json.loads(capsys.readouterr().out)["checks"]
    assert "snapshot-salvaged" in {finding["code"] for each in checks for finding in each["findings"]}
    peer = peers.peer(NEWEST)
    report = drill(
        DrillOptions(target, EtcdProgram(peer.etcd, peer.version), tmp_path),
        disk=LocalDisk(), clock=SystemClock(), progress=SilentProgress(),
    )  # fmt: skip
    assert report.level == "drilled" and report.keys == said["keys"]


def test_a_file_without_records_is_refused(tmp_path: Path) -> None:
    (tmp_path / "noise").write_bytes(random.Random(3).randbytes(64 * PAGE))
    with pytest.raises(BackstayError) as refused, open_damaged(tmp_path / "noise", Unpacking()):
        pass
    assert refused.value.kind.code == "format-invalid"


def test_a_changed_value_is_detected_only_by_the_checksum(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Every page is legal, and nothing is missing."""
    damaged = tmp_path / "etcd.db"
    for name, is_told in (("05-flip-in-value", True), ("00-good", False)):
        damaged.write_bytes(golden.damaged(name))
        assert run(["snapshot", "salvage", str(damaged), "--to", str(tmp_path / "new.db"), "--dry-run"], {}) == 0
        assert ("any value may be corrupt" in capsys.readouterr().out) == is_told
