"""Checks whether a recovered database contains every write that a member acknowledged, so that a recovery can report
that no data was lost.

etcd writes each entry to its WAL before responding. No write is missing if the database has applied the last WAL entry
and the WAL itself is complete. The end of the WAL must be verified because operators sometimes delete or truncate
`.wal` files to free disk space.
"""

from datetime import UTC, datetime

from backstay.formats import raft_snapshot, schema
from backstay.formats.wal import parse_segment_name
from backstay.history.fingerprint import raft_index_of
from backstay.recover.bootstrap.survivors import end_of_log, why_log_may_be_cut
from backstay.recover.sources.candidate import MemberFiles
from backstay.runtime import file_status
from backstay.snapshot.opened import OpenedStore
from backstay.verdict.state import EntryId


def last_write(files: MemberFiles) -> datetime | None:
    """Return the last modification time of the WAL, or None if there is no WAL."""
    try:
        times = [path.stat().st_mtime for path in files.log.iterdir() if parse_segment_name(path.name) is not None]
    except OSError:
        return None
    return datetime.fromtimestamp(max(times), UTC) if times else None


def last_entry(store: OpenedStore, files: MemberFiles) -> EntryId:
    """Return the last WAL entry in `files` that `store` has applied. The entry's term is 0 if it is unknown."""
    end, term = end_of_log(files.log).last, store.item(schema.META, schema.TERM)
    if raft_index_of(store) >= end.index:
        return end
    return EntryId(schema.decode_u64(term, "term") if term else 0, raft_index_of(store))


def why_incomplete(store: OpenedStore, files: MemberFiles) -> str:
    """Check whether the recovered database (`store`) contains all writes from the member's `files`. Return the reason
    why some may be missing, or "" if the database is complete.
    """
    return why_not_the_end(raft_index_of(store), store.revision, files)


def why_not_the_end(applied: int, revision: int, files: MemberFiles) -> str:
    """Check whether the recovered data reaches the member's last Raft entry. Return the reason why it may not, or "" if
    it does. `applied` and `revision` are the Raft index and the revision of the recovered data.
    """
    if last_write(files) is None:
        return "the member has no WAL"
    last = end_of_log(files.log).last.index
    if why := why_log_may_be_cut(files.log, last_index=last, may_be_restored=applied < revision):
        return why
    names = (raft_snapshot.parse_name(path.name) for path in file_status.glob(files.database.parent, "*.snap"))
    reached = max([last, *(name.index for name in names if name is not None)])
    if applied < reached:
        return f"the member had reached WAL entry {reached}, but its data can be recovered only up to entry {applied}"
    return "" if applied == reached else f"the WAL ends at entry {reached}, but the database contains later entries"
