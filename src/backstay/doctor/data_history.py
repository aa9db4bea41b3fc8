"""Finds content of a data directory that other releases of etcd refuse. Called by `start`.

Reads the database, the newest raft snapshot and the log. While etcd runs, reads only the .snap files, which never change;
with --before-upgrade, it always reads everything.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from backstay.doctor.start_facts import History
from backstay.errors import BackstayError, FormatError
from backstay.formats import raft_snapshot, schema
from backstay.formats.raft import EntryType
from backstay.formats.requests import V2Request, decode_request
from backstay.recover.bootstrap.survivors import LogEnd, end_of_log
from backstay.snapshot.contents import Contents
from backstay.snapshot.opened import open_file
from backstay.store.durable.wal_replay import copied, read_segments
from backstay.text.values import hex_id

_OLD_PATHS = (b"/0/members/", b"/0/version", b"/1/")
"""Paths in requests that have the format of etcd 3.5. Only log entries that contain such a path are decoded."""
_BUCKETS = (schema.META, schema.CLUSTER, schema.MEMBERS)
_LOG_FOLDERS = "*/*.wal"


def of_running(data_dir: Path) -> History:
    """Read only the files that never change while etcd runs."""
    return History(v2_keys=_v2_keys(data_dir / "member" / "snap"))


def whole(data_dir: Path, log_dir: Path) -> History:
    """Read everything. While etcd runs, this is only the content that has reached the disk."""
    contents = _contents(data_dir / "member" / "snap" / "db")
    return History(
        storage_version=contents.storage_version,
        cluster_version=contents.cluster_version,
        v2_keys=_v2_keys(data_dir / "member" / "snap"),
        old_entry=_old_entry(data_dir / "member" / "snap", log_dir),
        learners=tuple(member.name or hex_id(member.id) for member in contents.members if member.is_learner),
    )


def other_log(data_dir: Path, log_dir: Path, own: LogEnd) -> Path | None:
    """Another log directory of this member, with newer entries than `log_dir`. --wal-dir may have named that directory earlier."""
    parents = dict.fromkeys((data_dir, data_dir.parent, log_dir.parent))
    directories = [
        data_dir / "member" / "wal",
        *(folder for parent in parents for folder in _folders_with_logs(parent)),
    ]
    member = _member_of(data_dir)
    for directory in dict.fromkeys(directories):
        if directory == log_dir or not directory.is_dir():
            continue
        found = end_of_log(directory)
        is_same = found.owner.node_id in (own.owner.node_id, *member) and found.owner.node_id != 0
        # Compare the index, and not the term: an empty new log has a later term, but begins with index 1.
        if is_same and found.last[1] > own.last[1]:
            return directory
    return None


def _folders_with_logs(parent: Path) -> Iterator[Path]:
    try:
        yield from sorted({path.parent for path in parent.glob(_LOG_FOLDERS)})
    except OSError:
        return


def _member_of(data_dir: Path) -> tuple[int, ...]:
    """The members in the database. Without a log, only these show which member the data belongs to."""
    return tuple(member.id for member in _contents(data_dir / "member" / "snap" / "db").members)


def _contents(database: Path) -> Contents:
    contents = Contents()
    try:
        with open_file(database) as store:
            for bucket in _BUCKETS:
                for key, value in store.bucket_items(bucket):
                    contents.take(bucket, key, value)
    except (BackstayError, OSError):
        pass  # the findings about the database describe the problem
    return contents


def _v2_keys(snap: Path) -> tuple[str, ...]:
    """The keys of the v2 API in the newest readable raft snapshot."""
    for path in sorted(snap.glob("*.snap"), reverse=True):
        try:
            return raft_snapshot.custom_content(raft_snapshot.decode_file(path.read_bytes()).data)
        except (OSError, FormatError):
            continue
    return ()


def _old_entry(snap: Path, log_dir: Path) -> int:
    """The index of the newest log entry that etcd 3.7 cannot read; 0 if there is none after the newest raft snapshot."""
    names = (raft_snapshot.parse_name(path.name) for path in snap.glob("*.snap"))
    taken = max((name.index for name in names if name is not None), default=0)
    try:
        log = read_segments(log_dir, taken, newest=copied)
    except (BackstayError, OSError):
        return 0
    taken = max((snapshot.index for snapshot in log.usable_snapshots), default=taken)
    for entry in reversed(log.entries):
        if entry.index <= taken:
            break
        if entry.kind is EntryType.NORMAL and any(path in entry.data for path in _OLD_PATHS):
            try:
                if isinstance(decode_request(entry.data).body, V2Request):
                    return entry.index
            except FormatError:
                continue
    return 0
