"""Check, without accessing a repository, whether this host has already saved etcd's history up to a given revision.

Comparing revision numbers is not enough, because a reverted etcd assigns the same numbers to different changes.
"""

import logging
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path

from backstay import errors
from backstay.backups.archive.backlog import SharedSnapshot
from backstay.backups.archive.continuity import HistoryEndsError, OtherHistoryError
from backstay.backups.archive.intervals import Intervals
from backstay.backups.archive.member_reader import Members
from backstay.backups.archive.root_backup import End, archive_directory, end_of, newest_root
from backstay.backups.archive.spool import Spool
from backstay.backups.archive.status_files import read_reports
from backstay.backups.create.host_state import WriterState, writer_states
from backstay.etcd.connection_options import ConnectionOptions
from backstay.repository.repository import open_repository
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.telemetry.log import describe_failure

_log = logging.getLogger(__name__)
_READING_SECONDS = 15.0


def is_history_saved(
    state: Path, cluster: str, options: ConnectionOptions, revision: int, *, clock: Clock, scratch: Path
) -> bool:
    """Check whether this host has saved etcd's history up to `revision`, in a backup or in uploaded archive batches.

    The saved history must still match etcd's. If etcd has already compacted it, the comparison is skipped because there
    is nothing left to lose.
    """
    uploaded = {report.revision for report in read_reports(state, cluster).values()}
    ends = {end for writer in writer_states(state) for end in _saved_ends(writer, cluster, uploaded)}
    for end in sorted((end for end in ends if end.revision >= revision), key=lambda end: end.revision, reverse=True):
        try:
            with Members(options, clock, Intervals(), SharedSnapshot(scratch)) as members:
                members.require_continued(end, _READING_SECONDS)
        except (OtherHistoryError, errors.BackstayError) as problem:
            _log.info("ignoring saved revision %d: %s", end.revision, describe_failure(problem))
            continue
        except HistoryEndsError:
            # etcd has already compacted past `revision`, so it no longer has any history up to that revision that
            # could be lost.
            pass
        return True
    return False


def _saved_ends(writer: WriterState, cluster: str, uploaded: Collection[int]) -> Iterator[End]:
    """Yield the revisions up to which etcd's history is known to be saved. These are the last revision of the newest
    backup, and the last revision of each local archive batch if that revision is listed in `uploaded`.
    """
    with suppress(OSError, errors.BackstayError):
        for parent in (writer.directory, *file_status.glob(writer.directory, "copies/*")):
            directory = archive_directory(parent, cluster)
            if (root := newest_root(directory)) is None:
                continue
            yield root.end
            if (documents := writer.root_documents()) is not None:
                spool = Spool(directory, open_repository(documents, (), roots=writer.roots()))
                entries = (entry for entry in spool.entries() if entry.start < entry.end and entry.end in uploaded)
                yield from (end_of(entry.end, spool.open(entry).reader.records()) for entry in entries)
