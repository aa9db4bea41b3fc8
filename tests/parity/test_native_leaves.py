"""The extension makes the leaves of a checkpoint as its twin in Python does, byte for byte, and finds the same records in them."""

import random

import pytest

from backstay.errors import FormatError
from backstay.formats.bbolt import PagePlace, PageWriter, open_database
from backstay.formats.mvcc import KeyValue, Record, RevisionKey, encode_rows
from backstay.runtime import native
from backstay.store.base import Base
from backstay.store.key_index import KeyIndex, pack, unpack
from backstay.store.record_leaves import ROWS_AT_HAND, Row, write_records
from backstay.store.state import without_value
from backstay.text.values import Revision
from tests.unit.formats.databases import build_records

pytestmark = pytest.mark.skipif(native.absent is not None, reason=f"there is nothing to compare: {native.absent}")


def rows(chance: random.Random) -> list[Row]:
    made: list[Row] = []
    main = chance.choice([1, 1 << 40])
    while len(made) < chance.choice([1, 40, 5_000]):
        main += 1
        for sub in range(chance.choice([1, 1, 1, 3])):
            key = b"k" * chance.choice([1, 30, 127, 128, 300])
            if chance.random() < 0.1:
                made.append((pack(RevisionKey(main, sub, True)), KeyValue(key)))
                continue
            value = b"v" * chance.choice([0, 1, 100, 250, 90_000 if chance.random() < 0.01 else 40])
            item = KeyValue(key, main - 1, main, 2, value, chance.choice([0, 0, 7, -1]))
            made.append((pack(RevisionKey(main, sub)), item))
    return made


def written(made: list[Row], page_size: int) -> tuple[bytes, list[PagePlace], int]:
    pages: list[bytes] = []
    writer = PageWriter(pages.extend, page_size, 9)
    places = write_records(writer, made)
    writer.flush()
    return b"".join(pages), places, writer.next_page


@pytest.mark.parametrize("seed", range(40))
def test_both_make_the_same_pages(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    chance = random.Random(seed)
    made, page_size = rows(chance), chance.choice([4096, 4096, 16384, 65536])
    found = written(made, page_size)
    monkeypatch.setattr(native, "absent", "a test turned it off")
    assert written(made, page_size) == found


def test_both_make_the_same_pages_of_many_small_rows(monkeypatch: pytest.MonkeyPatch) -> None:
    made = [(pack(RevisionKey(2, sub, True)), KeyValue(b"k")) for sub in range(3 * ROWS_AT_HAND + 1)]
    found = written(made, 4096)
    monkeypatch.setattr(native, "absent", "a test turned it off")
    assert written(made, 4096) == found


@pytest.mark.parametrize("seed", range(10))
def test_both_find_the_same_records(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    chance = random.Random(seed)
    made = rows(chance)
    data = bytearray(build_records([Record(unpack(packed), item) for packed, item in made]))
    if seed % 2:
        data[chance.randrange(8192, len(data))] ^= 1 << chance.randrange(8)
    puts = [packed for packed, _ in made if not packed & 1]
    newer = {packed: item for packed, item in made if chance.random() < 0.3}

    def found() -> tuple[list[KeyValue], bytes] | str:
        try:
            base = Base(open_database(bytes(data)))
            items, encoded = base.records(puts), base.encode(puts, newer, keys_only=False)
        except FormatError as problem:
            return str(problem)
        return items, encode_rows(items) if encoded is None else encoded

    natively = found()
    monkeypatch.setattr(native, "absent", "a test turned it off")
    assert found() == natively


@pytest.mark.parametrize("seed", range(10))
def test_the_table_of_versions_gives_the_rows_that_the_records_give(seed: int) -> None:
    chance = random.Random(seed)
    made = [
        (packed, item._replace(create_revision=item.mod_revision, version=1) if chance.random() < 0.5 else item)
        for packed, item in rows(chance)
    ]
    made.append(
        (pack(RevisionKey(1 << 41, 0)), KeyValue(b"large", 5, 1 << 41, 9, bytes(5_000)))
    )  # so the bucket has pages
    base = Base(open_database(build_records([Record(unpack(packed), item) for packed, item in made])))
    base.load_versions()
    puts = {packed: item for packed, item in made if not packed & 1}
    newer = {packed: item._replace(version=77) for packed, item in puts.items() if chance.random() < 0.3}

    assert base.versions is not None
    encoded = base.versions.encode([item.key for item in puts.values()], list(puts), newer)
    assert encoded == encode_rows(map(without_value, (puts | newer).values()))


def test_there_is_no_table_of_versions_if_a_record_names_another_revision_than_its_own() -> None:
    odd = Record(RevisionKey(5, 0), KeyValue(b"k", 4, 4, 1, bytes(5_000)))
    base = Base(open_database(build_records([odd])))
    base.load_versions()
    assert base.versions is None


def test_both_find_the_same_revisions(monkeypatch: pytest.MonkeyPatch) -> None:
    chance, index = random.Random(1), KeyIndex()
    for main in range(1, 300):
        index.add(b"%d" % chance.randrange(200), RevisionKey(main, 0, chance.random() < 0.1))
    keys = [b"%d" % number for number in range(200)]
    keys.append(b"often")
    for main in range(300, 340):
        index.add(b"often", RevisionKey(main, 0, main % 7 == 0))

    def found() -> list[tuple[list[int], list[bytes]]]:
        revisions = (None, *map(Revision, range(345)))
        return [(index.newest_of(keys, at), list(index.live_keys(b"", None, at))) for at in revisions]

    natively = found()
    monkeypatch.setattr(native, "absent", "a test turned it off")
    assert found() == natively


def test_prefetching_takes_unknown_deleted_and_stored_keys_and_changes_nothing() -> None:
    index, in_memory = KeyIndex(), {pack(RevisionKey(4, 0, False)): KeyValue(b"new", 4, 4, 1, b"v")}
    for key, main, is_deletion in ((b"stored", 1, False), (b"gone", 2, False), (b"gone", 3, True), (b"new", 4, False)):
        index.add(key, RevisionKey(main, 0, is_deletion))
    keys = [b"", b"unknown", b"stored", b"gone", b"new", b"new"]
    before = index.newest_of(keys), dict(in_memory)
    index.prefetch(keys, in_memory)
    assert (index.newest_of(keys), in_memory) == before
