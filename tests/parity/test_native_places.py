"""The extension finds the newest record of every key as Python does, at any revision, and what differs between two stores."""

import random
from pathlib import Path

import pytest

from backstay.formats import mvcc, schema
from backstay.formats.bbolt import build
from backstay.runtime import native
from backstay.sources import Selection, Source, open_direct
from backstay.sources.offset_tables import NativeLocations
from backstay.sources.prefilter import Sieve
from backstay.sources.stored import StoredSource
from backstay.text.values import Revision
from tests.support.harness.native_twins import both, random_records
from tests.support.samples import golden

pytestmark = pytest.mark.skipif(native.absent is not None, reason=f"there is nothing to compare: {native.absent}")


def written(path: Path, chance: random.Random) -> Path:
    """A snapshot of a random history; sometimes with the record that a bump leaves, which has no key."""
    history = random_records(chance)
    records = list(map(mvcc.encode_record, history))
    if chance.random() < 0.3:
        records.append((mvcc.encode_revision(mvcc.RevisionKey(history[-1].revision.main + 5, 0)), b""))
    pages: list[bytes] = []
    built = build([(schema.KEY, records), (schema.META, [])], pages.extend)
    path.write_bytes(built.meta_pages + b"".join(pages))
    return path


def seen(source: Source, at: Revision) -> object:
    """All that can be asked of a source at a revision."""
    selections = [Selection(), Selection(b"/1"), Selection.parse("/*3"), Selection(b"/none")]
    looked = [
        (list(source.keys(each, at)), list(source.items(each, at)), source.count(each, at)) for each in selections
    ]
    assert isinstance(source, StoredSource)
    sieves = [Sieve((b"\0" * 100,), lambda head: False), Sieve((b"1", b"7"), lambda head: len(head) % 5 == 1)]
    return looked, [list(source.sifted_items(Selection(), at, each)) for each in sieves]


@pytest.mark.parametrize("seed", range(16))
def test_random_histories_have_the_same_newest_records(seed: int, tmp_path: Path) -> None:
    chance = random.Random(seed)
    one, other = written(tmp_path / "one.db", chance), written(tmp_path / "other.db", chance)
    with open_direct(str(one)) as source:
        newest = source.revision
    for at in (Revision(0), newest, Revision(chance.randrange(2, newest + 1))):

        def looked_at(at: Revision = at) -> object:
            with open_direct(str(one)) as before, open_direct(str(other)) as after:
                assert isinstance(before, StoredSource) and isinstance(after, StoredSource)
                return (
                    seen(before, at),
                    list(before.differing_items(Selection(), at, after, Revision(0))),
                    list(before.differing_items(Selection(b"/2"), at, before, Revision(0))),
                )

        in_rust, in_python = both(looked_at)
        assert in_rust == in_python


@pytest.mark.parametrize("name", golden.KILLED)
def test_records_that_are_only_in_the_log_are_included(name: str, tmp_path: Path) -> None:
    directory = golden.unpack(name, tmp_path / "data")

    def looked_at() -> object:
        with open_direct(str(directory)) as source:
            return list(source.keys(Selection())), list(source.items(Selection()))

    in_rust, in_python = both(looked_at)
    assert in_rust == in_python


def test_a_newer_record_elsewhere_replaces_one_in_the_file() -> None:
    places = NativeLocations(b"")
    places[b"b"], places[b"a"] = 4 << 32 | 4, b"first"
    places[b"a"] = b"later"
    assert (list(places.in_order()), len(places), places.get(b"a")) == (
        [(b"a", b"later"), (b"b", 4 << 32 | 4)],
        2,
        b"later",
    )
    places.pop(b"a", None)
    assert (places.get(b"a"), len(places)) == (None, 1)
