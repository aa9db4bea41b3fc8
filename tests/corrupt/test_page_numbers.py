"""A number of a page can be anything in a damaged file. Every reader names the damage, and none computes with such a number."""

import contextlib
from pathlib import Path

import pytest

from backstay.backups.create.create import refuse_too_large
from backstay.errors import FormatError
from backstay.formats.bbolt import layout
from backstay.formats.hashkv import CURRENT_RULE
from backstay.kube.objects import open_objects
from backstay.snapshot.hash import hash_kv_of
from backstay.snapshot.inspect import inspect
from backstay.snapshot.opened import OpenedStore, open_file
from backstay.snapshot.read_only_state import view_state
from backstay.sources import Selection
from backstay.sources.stored import StoredSource
from backstay.text.values import Revision
from tests.support.faults.changed_files import snapshot_of

READERS = {
    "keys": lambda store: list(StoredSource(store).keys(Selection())),
    "keys at a revision": lambda store: list(StoredSource(store).keys(Selection(), Revision(5))),
    "get": lambda store: StoredSource(store).get(b"/registry/configmaps/000007"),
    "kube": lambda store: sum(1 for _ in open_objects(StoredSource(store)).heads()),
    "hashkv": lambda store: hash_kv_of(store, Revision(0)),
    "serve": lambda store: view_state(store),
    "verify": lambda store: inspect(store, with_hash_kv=CURRENT_RULE),
    "backup": refuse_too_large,
    "restore": lambda store: list(store.elements()),
}
NUMBERS = (0, 1, 1 << 20, 1 << 51, 1 << 52, (1 << 63) - 1, 1 << 63, (1 << 64) - 1)


@pytest.mark.parametrize("reader", READERS)
def test_any_page_number_in_a_branch_is_reported_as_damage_without_a_crash(reader: str, tmp_path: Path) -> None:
    whole = snapshot_of(b"o", keys=50)
    with open_file(_written(tmp_path / "whole.db", whole)) as store:
        branch = next(each for each in range(2, store.database.meta.high_water) if _is_branch(store, each))
    for number in NUMBERS:
        for place in (0, 3):
            damaged = bytearray(whole)
            at = branch * layout.DEFAULT_PAGE_SIZE + layout.HEADER_SIZE + place * layout.ELEMENT_SIZE + 8
            damaged[at : at + 8] = number.to_bytes(8, "little")
            with open_file(_written(tmp_path / "damaged.db", damaged)) as store, contextlib.suppress(FormatError):
                READERS[reader](store)


def _written(path: Path, content: bytes) -> Path:
    path.write_bytes(content)
    return path


def _is_branch(store: OpenedStore, number: int) -> bool:
    with contextlib.suppress(FormatError):
        return store.database.page(number).is_branch
    return False
