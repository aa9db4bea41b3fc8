"""Lists the deleted keys whose tombstones are still in the source. etcd removes a tombstone at the next compaction."""

from typing import NamedTuple

from backstay.sources.selection import Selection
from backstay.sources.source import NEWEST, Source
from backstay.text.values import NO_COMPACTION, Revision


class DeletedKey(NamedTuple):
    """A key that does not exist any more, and the revision that deleted it."""

    key: bytes
    revision: Revision


def deleted_keys(source: Source, selection: Selection, at: Revision = NEWEST) -> list[DeletedKey]:
    """The selected keys that were deleted up to revision `at` and not created again, in the order of their bytes."""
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
    """The last revision at which the key existed; None if etcd has compacted this revision."""
    before = Revision(deleted.revision - 1)
    compacted = source.compact_revision
    return before if compacted == NO_COMPACTION or before >= compacted else None
