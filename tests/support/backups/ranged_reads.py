"""Compares key range reads from a repository with the results of a full scan of its records in Python."""

import random

from backstay.formats import mvcc
from backstay.repository.records import Seek, StoredRecord
from backstay.sources import Selection
from backstay.sources.repository import RepositorySource
from backstay.sources.selection import seek_among
from backstay.sources.source import Entry
from backstay.text.values import Revision


def assert_ranges_equal_the_whole(source: RepositorySource, chance: random.Random) -> None:
    """Assert that range reads match a full scan, for all keys and for random ranges, at the latest revision and two
    random revisions.
    """
    stored = [each for each in source.point.everything() if each.key and 1 <= each.main <= source.revision]
    keys = sorted({each.key for each in stored})
    oldest = min(source.revision, max(1, source.compact_revision))
    for at in (source.revision, *(Revision(chance.randint(oldest, source.revision)) for _ in range(2))):
        newest = {each.key: each for each in stored if each.main <= at}
        assert list(source.keys(Selection(), at)) == [_entry(each) for each in newest.values() if not each.tombstone]
        entries = [(_entry(each), each.main, each.tombstone) for each in stored if each.main <= at]
        assert list(source.stored_entries(at)) == entries
        for seek in (None, _ranges(keys, chance), seek_among(chance.sample(keys, min(3, len(keys))))):
            wanted = {key for key in keys if seek is None or seek(key) == key}
            alive = [each for key, each in newest.items() if key in wanted and not each.tombstone]
            assert list(source.items(Selection(seek=seek), at)) == [mvcc.decode_key_value(each.value) for each in alive]
            assert list(source.keys(Selection(seek=seek), at)) == list(map(_entry, alive))
            since = [(each.main, each.sub, each.key) for each in stored if each.key in wanted and each.main >= at]
            found = [(*each.revision[:2], each.item.key) for each in source.records(Selection(seek=seek), at)]
            assert found == sorted(since)


def _entry(record: StoredRecord) -> Entry:
    item = mvcc.decode_key_value(record.value)
    return Entry(item.key, item.create_revision, item.mod_revision, item.version, item.lease, len(item.value))


def _ranges(keys: list[bytes], chance: random.Random) -> Seek:
    """Return a seek function for up to three random key ranges whose bounds are at or next to existing keys."""
    near = [each for key in keys for each in (key, key[:-1], key + b"\0")]
    bounds = sorted(chance.sample(near, min(6, len(near))))
    ranges = list(zip(bounds[::2], bounds[1::2], strict=False))
    return lambda key: next((max(first, key) for first, end in ranges if max(first, key) < end), None)
