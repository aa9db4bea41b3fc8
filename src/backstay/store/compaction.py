"""Selects the database records that survive a compaction. `KeyIndex.compact` applies the same rule to the in-memory key index."""

from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import chain

from backstay.formats import mvcc
from backstay.formats.bbolt.layout import Item
from backstay.store.base import Base
from backstay.store.key_index import MAIN_SHIFT, unpack
from backstay.store.record_leaves import Row


def survivor_test(records: Iterable[tuple[int, bytes]], at: int) -> Callable[[int], bool]:
    """Return a predicate that checks whether the record with a given packed revision survives a compaction at revision
    `at`.

    `records` contains the packed revision and key of every record, in revision order. Of the records up to `at`, only
    the latest for each key is kept. A tombstone is kept only if it is at exactly revision `at`, because a watch must
    still be able to report it.
    """
    first, later = at << MAIN_SHIFT, (at + 1) << MAIN_SHIFT
    newest: dict[bytes, int] = {}
    for packed, key in records:
        if packed >= later:
            break
        newest[key] = packed
    kept = {packed for packed in newest.values() if not packed & 1 or packed >= first}
    return lambda packed: packed >= later or packed in kept


def surviving(base: Base, at: int, newer: Collection[Row] = ()) -> Iterator[Item]:
    """Iterate over the elements of the `key` bucket that survive a compaction at revision `at`, first from `base` and
    then from the `newer` records.
    """
    older = ((packed, key) for heads in base.heads_by_page(with_leases=False) for packed, key, _ in heads)
    survives = survivor_test(chain(older, ((packed, item.key) for packed, item in newer)), at)
    return chain(
        (element for packed, element in chain.from_iterable(base.elements_by_page()) if survives(packed)),
        (mvcc.encode_record(mvcc.Record(unpack(packed), item)) for packed, item in newer if survives(packed)),
    )
