"""The extension reads the heads of records as its twin in Python does, of damaged files too."""

import random
from collections.abc import Callable, Iterable, Sequence

import pytest

from backstay.errors import FormatError
from backstay.formats import mvcc
from backstay.formats.bbolt import open_database
from backstay.runtime import native
from backstay.store.base import Base
from tests.unit.formats.databases import build_records

pytestmark = pytest.mark.skipif(native.absent is not None, reason=f"there is nothing to compare: {native.absent}")


READERS: dict[str, Callable[[Base], Iterable[Sequence[object]]]] = {
    "heads": lambda base: base.heads_by_page(with_leases=False),
    "leases": lambda base: base.heads_by_page(with_leases=True),
    "elements": Base.elements_by_page,
}


def read(data: bytes, reader: str) -> list[object] | str:
    try:
        return [each for page in READERS[reader](Base(open_database(data))) for each in page]
    except FormatError as problem:
        return str(problem)


def records(chance: random.Random) -> list[mvcc.Record]:
    made = []
    for main in range(1, chance.choice([5, 900])):
        key = b"k" * chance.choice([1, 30, 127, 128, 300, 20_000 if chance.random() < 0.01 else 2])
        if chance.random() < 0.1:
            made.append(mvcc.Record(mvcc.RevisionKey(main, 0, tombstone=True), mvcc.KeyValue(key)))
        else:
            item = mvcc.KeyValue(key, main, main, 1, b"v" * chance.choice([0, 100, 9_000]), chance.choice([0, 7]))
            made.append(mvcc.Record(mvcc.RevisionKey(main, chance.choice([0, 3])), item))
    return made


@pytest.mark.parametrize("seed", range(40))
@pytest.mark.parametrize("reader", READERS)
def test_both_find_the_same_heads(seed: int, reader: str, monkeypatch: pytest.MonkeyPatch) -> None:
    chance = random.Random(seed)
    data = bytearray(build_records(records(chance)))
    for _ in range(seed % 4):  # three of four files are damaged
        data[chance.randrange(8192, len(data))] ^= 1 << chance.randrange(8)
    found = read(bytes(data), reader)
    monkeypatch.setattr(native, "absent", "a test turned it off")
    assert read(bytes(data), reader) == found
