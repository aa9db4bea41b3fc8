"""Lists deleted keys whose tombstones are still present in a source. etcd removes tombstones during compaction."""

from typing import NamedTuple

from backstay.sources.selection import Selection
from backstay.sources.source import NEWEST, Source
from backstay.text.values import NO_COMPACTION, Revision


class DeletedKey(NamedTuple):
    """A deleted key and the revision at which it was deleted."""

    key: bytes
    revision: Revision


def deleted_keys(source: Source, selection: Selection, at: Revision = NEWEST) -> list[DeletedKey]:
    """Return the selected keys that had been deleted and not recreated as of revision `at`, sorted by key. A key is not
    included if its tombstone has been compacted.
    """
    found: dict[bytes, Revision] = {}
    last = at or source.revision
    for revision, item in source.records(selection):
        if revision.main > last:
            break
        if revision.tombstone:
            found[item.key] = Revision(revision.main)
        else:
            found.pop(item.key, None)
    return [DeletedKey(key, found[key]) for key in sorted(found)]


def last_readable(source: Source, deleted: DeletedKey) -> Revision | None:
    """Return the last revision at which a deleted key existed, or None if that revision has been compacted."""
    before = Revision(deleted.revision - 1)
    compacted = source.compact_revision
    return before if compacted == NO_COMPACTION or before >= compacted else None
