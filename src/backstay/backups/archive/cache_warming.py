"""Keep this host's cache of recent changes up to date, so that the first command after an incident does not have to
unpack a full day of archive batches.
"""

import logging

from backstay import errors
from backstay.backups.archive.root_backup import Root
from backstay.blobs.location import parse_location
from backstay.repository.repository import Repository
lazy from backstay.repository.archive.last_changes import last_changes
lazy from backstay.repository.archive.timeline import Timeline
lazy from backstay.repository.lineage.catalogue import read_catalogue

_log = logging.getLogger(__name__)

_EVERY_BATCHES = 64
_LEAST_REVISIONS = 50_000
"""The minimum number of revisions worth caching. Fewer can be read quickly without a cache."""


def warm_cache(repository: Repository, root: Root, batches: int, revision: int) -> None:
    """Update the cache of recent changes if enough changes have been archived. Since the backup `root`, the archive has
    grown by `batches` batches and has reached `revision`.

    Remote repositories are skipped because the batches would have to be downloaded. Errors are logged, not raised.
    """
    is_due = batches % _EVERY_BATCHES == 0 and revision - root.end.revision >= _LEAST_REVISIONS
    if not is_due or repository.changes_cache is None or parse_location(repository.store.location).scheme != "file":
        return
    try:
        points = [point for point in read_catalogue(repository).points if point.lineage == root.lineage]
        timeline = Timeline(repository, points)
        for point in points:
            if point.sequence != root.sequence:
                continue
            for window in timeline.after(point):
                last_changes(repository, window, window.end)
    except (errors.BackstayError, MemoryError) as problem:
        _log.info("the cache of recent changes was not updated: %s", problem)
