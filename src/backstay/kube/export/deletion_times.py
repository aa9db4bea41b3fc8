"""Determines when objects were deleted, using the tombstones in the revision history of a later backup or a running etcd."""

from collections.abc import Set

from backstay.kube.objects.cluster import Objects
from backstay.kube.objects.revision_times import Moments, moments_around
from backstay.sources.live import LiveSource
from backstay.sources.selection import Selection, seek_among
from backstay.sources.source import FIRST
from backstay.text.values import Revision


def deletions(objects: Objects, keys: Set[bytes], since: Revision = FIRST) -> dict[bytes, Moments]:
    """Return the time range in which each of `keys` was deleted.

    Deletions that have been compacted or that precede revision `since` are omitted.
    """
    revisions: dict[bytes, Revision] = {}
    if keys and isinstance(objects.source, LiveSource):
        # Start reading after the compact revision. The data at that revision is slow to read, and is not needed because
        # it does not contain deletions.
        since = max(since, Revision(objects.source.compact_revision + 1))
    for prefix in objects.layout.prefixes if keys else ():
        for record in objects.source.records(Selection(f"{prefix}/".encode(), seek=seek_among(keys)), since):
            if record.revision.tombstone and record.item.key in keys:
                revisions[record.item.key] = Revision(record.revision.main)
    moments = moments_around(objects, revisions.values())
    return {key: moments[revision] for key, revision in revisions.items()}
