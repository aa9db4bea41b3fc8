"""Selects the records of a database that remain after a compaction. `KeyIndex.compact` follows the same rule for whole keys."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain

from backstay.formats import mvcc
from backstay.formats.bbolt.layout import Item
from backstay.store.base import Base
from backstay.store.key_index import MAIN_SHIFT, unpack


def surviving(elements: Iterable[Item], base: Base, at: int, newer: Iterable[tuple[int, bytes]] = ()) -> Iterator[Item]:
    """Those `elements` of bucket `key` that a compaction at `at` keeps.

    The elements are the records of `base`, and then those whose packed revisions and keys are in `newer`. Up to `at`, only the
    newest record of each key remains; if it is a tombstone, then only at `at` itself.
    """
    newest: dict[bytes, int] = {}
    older = ((packed, key) for heads in base.heads_by_page(with_leases=False) for packed, key, _ in heads)
    for packed, key in chain(older, newer):
        if packed >> MAIN_SHIFT > at:
            break
        newest[key] = packed
    kept = {
        mvcc.encode_revision(unpack(packed))
        for packed in newest.values()
        if not packed & 1 or packed >> MAIN_SHIFT == at
    }
    later = mvcc.encode_revision(mvcc.RevisionKey(at + 1, 0))
    return (element for element in elements if element[0] >= later or element[0] in kept)
