"""Decides whether a store has everything that a member has acknowledged: the rule behind the report "Lost: nothing".

etcd writes each entry to its log before it answers. So nothing is missing if the store has applied the last entry of the log, and
if that entry really is the last one. People delete and truncate `.wal` files to free space, so the end itself must be proven.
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
    """The time of the last change of the log; None if there is no log."""
    try:
        times = [path.stat().st_mtime for path in files.log.iterdir() if parse_segment_name(path.name) is not None]
    except OSError:
        return None
    return datetime.fromtimestamp(max(times), UTC) if times else None


def last_entry(store: OpenedStore, files: MemberFiles) -> EntryId:
    """The last entry that `store` has from the log of `files`. The term is 0 if it is unknown."""
    end, term = end_of_log(files.log).last, store.item(schema.META, schema.TERM)
    if raft_index_of(store) >= end.index:
        return end
    return EntryId(schema.decode_u64(term, "term") if term else 0, raft_index_of(store))


def why_incomplete(store: OpenedStore, files: MemberFiles) -> str:
    """Why `store`, which was built from `files`, may lack writes of that member; "" if it has all of them."""
    return why_not_the_end(raft_index_of(store), store.revision, files)


def why_not_the_end(applied: int, revision: int, files: MemberFiles) -> str:
    """Why the entry `applied`, which leads to `revision`, may not be the last entry of the member; "" if it is."""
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
