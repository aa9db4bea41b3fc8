"""A reference model of which key-value records remain on disk after a compaction (etcd-files section 2.5).

Reads do not need this model, because they honour the compact revision whether or not the records have been removed yet.
Tests compare the files of real servers with it, and the embedded server's checkpoints omit the same records.
"""

from collections.abc import Iterable, Iterator

from backstay.formats.hashkv import HashRule
from backstay.formats.mvcc import Record
from backstay.text.values import Revision


def surviving_records(records: Iterable[Record], at: Revision, rule: HashRule) -> Iterator[Record]:
    """Yield the records that remain after a compaction at revision `at`. `records` must be complete and in order.

    All records above `at` are kept. At or below `at`, only the newest record of each key is kept, and only if it is a
    put.

    Some etcd releases also keep a tombstone at exactly `at`, for watchers that start at this revision. The same
    releases skip that tombstone in HashKV, so the hash rule (`rule`) determines which behaviour applies.
    """
    everything = list(records)
    newest = {record.item.key: position for position, record in enumerate(everything) if record.revision.main <= at}
    for position, record in enumerate(everything):
        main, _, tombstone = record.revision
        if main > at or (
            newest[record.item.key] == position
            and (not tombstone or (main == at and rule.skips_tombstone_at_compaction))
        ):
            yield record
