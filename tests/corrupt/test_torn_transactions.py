"""Salvage of transactions that span pages: each leaf of a generated store is torn in turn."""

import random
from collections.abc import Iterator
from pathlib import Path

import pytest

from backstay.formats import mvcc
from backstay.formats.requests import Compaction, DeleteRange, Operation, Put, Txn
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.salvage import Salvage, examine, open_damaged
from backstay.telemetry import SilentProgress
from tests.support.etcd.small_member import SmallMember
from tests.support.harness.sampling import few
from tests.support.server.damaged_stores import overwritten, pages_of_records, records_of

pytestmark = [pytest.mark.parametrize("seed", few(range(3, 23), 1)), pytest.mark.parametrize("compacts", [False, True])]
TRANSACTIONS, KEYS = 16, 60


def generated_member(place: Path, seed: int, *, compacts: bool) -> tuple[Path, dict[bytes, bytes]]:
    """A data directory whose log lacks its beginning, and its records. Some deletions are of keys that do not exist."""
    chance, member = random.Random(seed), SmallMember()
    first = len(member.entries) + 1
    for _ in range(TRANSACTIONS):
        keys = [b"/key/%d" % number for number in chance.sample(range(KEYS), chance.choice((1, 3, 10, 20)))]
        puts = [Operation(put=Put(key, chance.randbytes(300).hex().encode())) for key in keys[len(keys) // 3 :]]
        deletions = [Operation(delete_range=DeleteRange(key)) for key in keys[: len(keys) // 3]]
        member.ask(Txn(success=tuple(chance.sample([*puts, *deletions], len(keys)))))
    if compacts:
        member.ask(Compaction(TRANSACTIONS // 2))
    snapshot = member.backup(place / "whole.db")
    return member.directory(place / "member", first=first, database=snapshot), records_of(snapshot)


def salvages(source: Path, database: Path) -> Iterator[tuple[Salvage, dict[bytes, bytes]]]:
    whole = database.read_bytes()
    for leaf in sorted(set(map(min, pages_of_records(whole).values()))):
        database.write_bytes(overwritten(whole, {leaf}, random.Random(leaf)))
        with open_damaged(source, Unpacking()) as damaged:
            salvage = examine(damaged, SilentProgress())
            yield salvage, {item.key: item.value for item in salvage.items()}


def changes(records: dict[bytes, bytes]) -> list[tuple[int, bytes, bytes]]:
    decoded = (mvcc.decode_record(*record) for record in records.items())
    return [(record.revision.main, record.item.key, record.item.value) for record in decoded]


def test_the_log_completes_a_torn_transaction(seed: int, compacts: bool, tmp_path: Path) -> None:
    directory, records = generated_member(tmp_path, seed, compacts=compacts)
    for salvage, found in salvages(directory, directory / "member/snap/db"):
        assert not salvage.log_is_whole
        assert changes(found) == changes(records)
        if not compacts:  # after a compaction, the version of a key may be an estimate
            assert found == records
            assert salvage.is_complete, salvage.missing


def test_without_the_log_every_torn_transaction_is_reported(seed: int, compacts: bool, tmp_path: Path) -> None:
    directory, records = generated_member(tmp_path, seed, compacts=compacts)
    database = (directory / "member/snap/db").rename(tmp_path / "alone.db")
    for salvage, found in salvages(database, database):
        lost = {mvcc.decode_revision(key).main for key in records.keys() - found.keys()}
        assert lost
        for main in lost:
            assert any(gap.first <= main <= (gap.last or main) for gap in salvage.missing), (main, salvage.missing)
