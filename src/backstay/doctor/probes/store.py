"""Reads a snapshot, the files of a member, and the other data directories of this host.

Database, log and raft snapshots are read separately, so that damage in one does not hide problems of the others. Then they are
compared, as etcd does at its start.
"""

import contextlib
import os
import re
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.doctor.facts import Facts, History, OtherStore, Part, RestoreSource, StoredFacts
from backstay.errors import BackstayError, FormatError
from backstay.errors.findings import Finding, Severity
from backstay.findings.etcd_files import DIRECTORY_MODE_WRONG, DIRECTORY_NO_MEMBER
from backstay.findings.snapshots import NOT_ETCD
from backstay.formats import raft_snapshot, schema
from backstay.formats.data_directory import DirectoryContents, ListedName, Listings, check_directory
from backstay.formats.raft import EntryType
from backstay.formats.raft_snapshot import check_files
from backstay.formats.requests import V2Request, decode_request
from backstay.formats.startup_check import check_start
from backstay.host import Host
from backstay.host.control_plane import is_locked
from backstay.host.silent_mounts import Mount, is_below
from backstay.recover.bootstrap.survivors import end_of_log
from backstay.recover.host.intact_data import newer_log
from backstay.runtime import file_status
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.contents import Contents
from backstay.snapshot.inspect import Inspection, inspect
from backstay.snapshot.opened import OpenedStore, Unpacking, open_file, open_store, source_error
from backstay.snapshot.verification_level import Level
from backstay.snapshot.verify import judge
from backstay.store.durable.wal_replay import copied, read_segments
from backstay.telemetry import Progress
from backstay.text.values import hex_id

RAFT_SNAPSHOT_LIMIT = 64 << 20
"""The greatest size of a raft snapshot in bytes. etcd 3 stores only the membership in these files, so they are small."""
NEW_DATABASE_BYTES = 17 << 20
"""The greatest size of a database that etcd has created and never used. etcd reserves 16 MiB, and writes almost nothing."""
SAMPLE_COUNT = 3
"""How many times to read files that look damaged while something writes to them."""
MOST_STORES = 20

_DATABASE = "member/snap/db"
_OLD_FIELDS = (b"\x08", b"\x12")
"""The first byte of a request in the format of the v2 API. Only such entries are decoded."""
_OF_CLUSTER = re.compile(r"/0/(version|members/[0-9a-f]+/attributes)")
"""The only paths to which etcd 3.6 still applies a v2 request."""
_USUAL_PARENTS = ("/var/lib", "/data", "/srv", "/mnt")
_OF_RECOVERIES = (".before-recover-", ".recovered-", ".recover-")
"""`recover` keeps old and incomplete data in directories whose names contain one of these parts. etcd must not use them."""


def of_snapshot(path: Path, unpacking: Unpacking | None = None) -> StoredFacts:
    """Read a snapshot file, packed or not, and compare its SHA-256.

    For a file that is not a snapshot, or cannot be opened, this function raises an error and returns no findings.
    """
    try:
        with open_store(path, refuse_in_use=False, unpacking=unpacking) as store:
            return _judged(path, store, with_trailer=True)
    except FormatError as problem:
        return StoredFacts(path, None, problem=problem)


def of_member(
    data_dir: Path, log_dir: Path | None, progress: Progress, silent_mounts: Sequence[Mount] = ()
) -> StoredFacts:
    """Read a data directory, and find out what can be restored from it. Set `log_dir` if the log is not in `data_dir`."""
    stored = of_directory(data_dir, log_dir)
    log = end_of_log(log_dir or data_dir / "member" / "wal")
    source = _restorable(data_dir, log_dir, stored, progress) if stored.is_damaged else None
    if not stored.is_damaged and stored.revision:
        source = RestoreSource(data_dir, stored.revision)
    return replace(stored, log=log, source=source, other_log=newer_log(data_dir, log_dir, silent_mounts))


def of_directory(data_dir: Path, log_dir: Path | None = None) -> StoredFacts:
    """Read a data directory: its file names, its database, its whole log and its raft snapshots.

    Set `log_dir` if the log is not in `data_dir`. If an etcd runs but does not answer, its writes can look like damage.
    So files that look damaged are read again, and are not reported while etcd writes to them.
    """
    database = data_dir / "member" / "snap" / "db"
    for _ in range(SAMPLE_COUNT):
        before = _last_write(database)
        stored = _of_files(data_dir, log_dir or data_dir / "member" / "wal")
        if not stored.is_damaged or _last_write(database) == before:
            return stored
    if not is_locked(database):  # no etcd runs at this moment, so the writes are from an etcd that fails at each start
        return stored
    in_use = errors.DirectoryInUse(
        f"doctor cannot check the files because etcd is running and writing to `{data_dir}`", where=str(database)
    )
    return StoredFacts(database, None, problem=in_use)


def uncovered_entries(data_dir: Path, log_dir: Path | None) -> range:
    """The raft entries that are neither in the newest raft snapshot nor in the log, as far as the names of the files show.

    The log is listed first, because a running etcd writes a raft snapshot before it deletes the segments that this replaces.
    """
    log = _names(log_dir or data_dir / "member" / "wal")
    snap = _names(data_dir / "member" / "snap")
    contents = check_directory(Listings((), (), snap, log))
    if snap is None or not contents.segments:
        return range(0)
    taken = max((name.index for name, _ in contents.raft_snapshots), default=0)
    return range(taken + 1, min(name.first_index for name, _ in contents.segments))


def history(data_dir: Path, log_dir: Path | None, *, whole: bool) -> History:
    """The content that other releases refuse. Without `whole`, only the raft snapshots are read, which never change."""
    snap = data_dir / "member" / "snap"
    found = _in_raft_snapshot(snap)
    if not whole:
        return found
    try:
        found = _with_old_entries(found, snap, log_dir or data_dir / "member" / "wal")
    except (BackstayError, OSError) as problem:
        found = found._replace(unread=f"cannot read the WAL: {problem}")
    try:
        with open_file(data_dir / _DATABASE) as store:
            contents = contents_of(store)
    except (BackstayError, OSError) as problem:
        return found._replace(unread=f"cannot read the database: {problem}")
    learners = tuple(member.name or hex_id(member.id) for member in contents.members if member.is_learner)
    return found._replace(
        storage_version=contents.storage_version,
        cluster_version=contents.cluster_version,
        learners=learners,
        members=tuple(contents.members),
    )


def other_stores(facts: Facts, host: Host) -> tuple[OtherStore, ...]:
    """The data directories that no etcd uses, beside etcd's own and in the usual places; the longest history comes first."""
    found: list[OtherStore] = []
    taken = facts.discovery.directories_of_others(facts.installation) if facts.discovery is not None else ()
    for directory in (directory for directory in _candidates(facts, host) if directory not in taken):
        is_own = (directory == facts.data_dir and not facts.is_data_unmounted) or any(
            part in directory.name for part in _OF_RECOVERIES
        )
        if not is_own and len(found) < MOST_STORES and not is_locked(directory / _DATABASE):
            with contextlib.suppress(BackstayError, OSError), open_file(directory / _DATABASE) as store:
                contents = contents_of(store)
                is_restored = (contents.consistent_index or 0) < store.revision
                found.append(OtherStore(directory, store.revision, is_restored, tuple(contents.members)))
    return tuple(sorted(found, key=lambda other: (other.is_restored, -other.revision)))


def _candidates(facts: Facts, host: Host) -> Iterator[Path]:
    """k3s and RKE2 always have their etcd at the same place below their data directory, so other places do not count."""
    server = facts.server
    beside = [facts.data_dir.parent] if facts.data_dir is not None and server is None else []
    inside = ["."] if server is None else ["server/db/etcd", f"{server.program}/server/db/etcd"]
    for parent in dict.fromkeys([*beside, *map(host.path, _USUAL_PARENTS)]):
        with contextlib.suppress(OSError):
            children = [] if is_below(parent, facts.silent_mounts) else sorted(parent.iterdir())
            for child in (child for child in children if not is_below(child, facts.silent_mounts)):
                yield from (child / path for path in inside if os.path.isfile(child / path / _DATABASE))


def contents_of(store: OpenedStore) -> Contents:
    """The members, the versions and the applied index of a store, without its keys."""
    contents = Contents()
    for bucket in (schema.META, schema.CLUSTER, schema.MEMBERS):
        for key, value in store.bucket_items(bucket):
            contents.take(bucket, key, value)
    return contents


def _restorable(data_dir: Path, log_dir: Path | None, stored: StoredFacts, progress: Progress) -> RestoreSource | None:
    """The whole directory if a restore can read it; else its database or its log, whichever reaches the higher revision."""

    def revision_of(directory: Path) -> int:
        log = log_dir or data_dir / "member" / "wal"
        with (
            contextlib.suppress(BackstayError, OSError),
            snapshot_restore.open_source(directory, skip_hash_check=False, wal_directory=log) as store,
        ):
            return snapshot_restore.examine(store, skip_hash_check=False, progress=progress).revision
        return 0

    if revision := revision_of(data_dir):
        return RestoreSource(data_dir, revision)
    parts = [RestoreSource(stored.path, stored.revision or 0, Part.DATABASE)]
    with contextlib.suppress(OSError), tempfile.TemporaryDirectory() as without_database:
        for name in ("snap", "wal"):
            Path(without_database, "member", name).mkdir(parents=True)
        parts.append(RestoreSource(data_dir, revision_of(Path(without_database)), Part.LOG))
    return max((part for part in parts if part.revision), key=lambda part: part.revision, default=None)


def _last_write(path: Path) -> int | None:
    try:
        return path.stat().st_mtime_ns
    except OSError:
        return None


def _of_files(data_dir: Path, log_dir: Path) -> StoredFacts:
    contents = check_directory(_listings(data_dir, log_dir))
    # Omit findings about wrong modes, because the check `permissions` reports them.
    around = [finding for finding in contents.findings if finding.code != DIRECTORY_MODE_WRONG.code]
    stored = _inspected(data_dir / "member" / "snap" / "db", with_trailer=False)
    if not contents.segments and _was_never_used(stored):
        absent = errors.SourceNotFound("etcd created this database but never finished starting", where=str(stored.path))
        unused = DIRECTORY_NO_MEMBER.at(str(data_dir), "etcd created files here but never finished starting")
        return StoredFacts(stored.path, None, log_findings=(unused,), problem=absent)
    try:
        around += _log_findings(data_dir / "member" / "snap", log_dir, stored.inspection, contents)
    except BackstayError as problem:
        stored = replace(stored, problem=stored.problem or problem)
    named = (replace(finding, subject=str(data_dir)) if finding.subject == "." else finding for finding in around)
    return replace(stored, log_findings=tuple(named))


def _was_never_used(stored: StoredFacts) -> bool:
    """Whether etcd has only begun to create the database. It does so before it looks for the other members."""
    is_small = file_status.is_file(stored.path) and stored.path.stat().st_size <= NEW_DATABASE_BYTES
    return is_small and any(finding.code == NOT_ETCD.code for finding in stored.findings)


def _listings(data_dir: Path, log_dir: Path) -> Listings:
    member = data_dir / "member"
    return Listings(_names(data_dir) or (), _names(member), _names(member / "snap"), _names(log_dir))


def _names(directory: Path) -> list[ListedName] | None:
    """The entries of a directory; None if it does not exist or cannot be read."""
    try:
        with os.scandir(directory) as entries:
            return [ListedName(entry.name, entry.stat(follow_symlinks=False).st_size) for entry in entries]
    except OSError:
        return None


def _inspected(path: Path, *, with_trailer: bool) -> StoredFacts:
    try:
        with open_file(path) as store:
            return _judged(path, store, with_trailer=with_trailer)
    except BackstayError as problem:
        return StoredFacts(path, None, problem=problem)


def _judged(path: Path, store: OpenedStore, *, with_trailer: bool) -> StoredFacts:
    inspection = inspect(store, with_trailer=with_trailer)
    checks = judge(inspection, Level.COHERENT)
    # The database of a member has no SHA-256 at its end.
    judged = [check for check in checks if with_trailer or check.level is not Level.AUTHENTIC]
    return StoredFacts(path, inspection, tuple(finding for check in judged for finding in check.findings))


def _log_findings(
    snap: Path, log_dir: Path, inspection: Inspection | None, contents: DirectoryContents
) -> list[Finding]:
    """Findings about the log and the raft snapshots, and whether the database matches them. Empty without a log."""
    if not contents.segments:
        return []
    index = (inspection.contents.consistent_index or 0) if inspection is not None else 0
    # etcd reads only the log entries after its newest raft snapshot, and removes older log files.
    taken = max((name.index for name, _ in contents.raft_snapshots), default=0)
    try:
        # An etcd may start now, and write to the newest segment while this function reads it.
        log = read_segments(log_dir, min(taken, index) if index else taken, newest=copied)
    except OSError as problem:
        raise source_error(problem, log_dir) from problem
    raft = [entry.name for _, entry in contents.raft_snapshots if entry.size < RAFT_SNAPSHOT_LIMIT]
    whole, found = check_files({name: _content(snap / name) for name in raft}, log.usable_snapshots)
    received = [snapshot_index for snapshot_index, _ in contents.received_databases]
    return [*log.findings, *found, *check_start(index, log, whole, received)]


def _content(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as problem:
        raise source_error(problem, path) from problem


def _in_raft_snapshot(snap: Path) -> History:
    """The keys of the v2 API in the newest raft snapshot that is not damaged, which is the one that etcd takes."""
    for path in sorted(file_status.glob(snap, "*.snap"), reverse=True):
        try:
            return History(v2_keys=raft_snapshot.custom_content(raft_snapshot.decode_file(path.read_bytes()).data))
        except PermissionError as problem:
            return History(unread=str(problem))
        except OSError, FormatError:
            continue
    return History()


def _with_old_entries(found: History, snap: Path, log_dir: Path) -> History:
    """Add the v2 requests that etcd replays at its start: those after the newest raft snapshot. Raises the errors of the log."""
    names = (raft_snapshot.parse_name(path.name) for path in file_status.glob(snap, "*.snap"))
    taken = max((name.index for name in names if name is not None), default=0)
    log = read_segments(log_dir, taken, newest=copied)
    if damage := [finding for finding in log.findings if finding.severity is Severity.ERROR]:
        found = found._replace(unread=f"the WAL is corrupt: {damage[0].evidence}")
    taken = max((snapshot.index for snapshot in log.usable_snapshots), default=taken)
    for entry in log.entries:
        is_old = entry.index > taken and entry.kind is EntryType.NORMAL and entry.data[:1] in _OLD_FIELDS
        if is_old and isinstance(request := decode_request(entry.data).body, V2Request):
            is_allowed = request.method == "PUT" and _OF_CLUSTER.fullmatch(request.path)
            found = found._replace(old_entry=entry.index, v2_entry=found.v2_entry if is_allowed else entry.index)
    return found
