"""Probes that read a snapshot, a member's files and the other data directories on this host.

The database, WAL and Raft snapshots are read separately so that corruption in one does not hide problems in the others.
They are then checked for consistency, as etcd does at startup.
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
"""The maximum size of a Raft snapshot in bytes. These files are small because etcd 3 stores only the membership in them."""
NEW_DATABASE_BYTES = 17 << 20
"""The maximum size of a database that etcd created but never used. etcd preallocates 16 MiB and writes very little data."""
SAMPLE_COUNT = 3
"""The number of attempts to read files that appear corrupt while another process is writing to them."""
MOST_STORES = 20

_DATABASE = "member/snap/db"
_OLD_FIELDS = (b"\x08", b"\x12")
"""The possible first bytes of a v2 API request. Only WAL entries that start with one of them are decoded."""
_OF_CLUSTER = re.compile(r"/0/(version|members/[0-9a-f]+/attributes)")
"""The only paths for which etcd 3.6 still applies v2 requests."""
_USUAL_PARENTS = ("/var/lib", "/data", "/srv", "/mnt")
_OF_RECOVERIES = (".before-recover-", ".recovered-", ".recover-")
"""Name fragments of the directories in which `recover` keeps old or incomplete data. etcd must not use these directories."""


def of_snapshot(path: Path, unpacking: Unpacking | None = None) -> StoredFacts:
    """Inspect a snapshot file, which may be compressed or encrypted, and verify its SHA-256.

    A `FormatError` is returned as the `problem` of the result. Other errors are raised, for example if the file cannot
    be opened or is recognised as another type of file.
    """
    try:
        with open_store(path, refuse_in_use=False, unpacking=unpacking) as store:
            return _judged(path, store, with_trailer=True)
    except FormatError as problem:
        return StoredFacts(path, None, problem=problem)


def of_member(
    data_dir: Path, log_dir: Path | None, progress: Progress, silent_mounts: Sequence[Mount] = ()
) -> StoredFacts:
    """Inspect a data directory and determine what can be restored from it. Pass `log_dir` if the WAL is outside `data_dir`."""
    stored = of_directory(data_dir, log_dir)
    log = end_of_log(log_dir or data_dir / "member" / "wal")
    source = _restorable(data_dir, log_dir, stored, progress) if stored.is_damaged else None
    if not stored.is_damaged and stored.revision:
        source = RestoreSource(data_dir, stored.revision)
    return replace(stored, log=log, source=source, other_log=newer_log(data_dir, log_dir, silent_mounts))


def of_directory(data_dir: Path, log_dir: Path | None = None) -> StoredFacts:
    """Inspect a data directory: its file names, database, WAL and Raft snapshots.

    Pass `log_dir` if the WAL is outside `data_dir`. Writes by a running but unresponsive etcd can look like corruption,
    so files that appear corrupt are reread, and corruption is not reported while etcd is writing to them.
    """
    database = data_dir / "member" / "snap" / "db"
    for _ in range(SAMPLE_COUNT):
        before = _last_write(database)
        stored = _of_files(data_dir, log_dir or data_dir / "member" / "wal")
        if not stored.is_damaged or _last_write(database) == before:
            return stored
    if not is_locked(database):  # The database changed but is not locked now, so etcd is in a crash loop.
        return stored
    in_use = errors.DirectoryInUse(
        f"doctor cannot check the files because etcd is running and writing to `{data_dir}`", where=str(database)
    )
    return StoredFacts(database, None, problem=in_use)


def uncovered_entries(data_dir: Path, log_dir: Path | None) -> range:
    """Return the range of Raft entries that are in neither the latest Raft snapshot nor the WAL, based on the file
    names.

    The WAL is listed first because a running etcd writes a Raft snapshot before it deletes the segments that the
    snapshot replaces.
    """
    log = _names(log_dir or data_dir / "member" / "wal")
    snap = _names(data_dir / "member" / "snap")
    contents = check_directory(Listings((), (), snap, log))
    if snap is None or not contents.segments:
        return range(0)
    taken = max((name.index for name, _ in contents.raft_snapshots), default=0)
    return range(taken + 1, min(name.first_index for name, _ in contents.segments))


def history(data_dir: Path, log_dir: Path | None, *, whole: bool) -> History:
    """Find stored data that other etcd versions would reject. If `whole` is false, read only the Raft snapshots, which
    are immutable, and skip the WAL and the database.
    """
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
    """Find unused etcd data directories next to the current one and in common locations.

    They are sorted by revision, highest first. Directories whose revision was bumped by a restore come last.
    """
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
    """Yield possible etcd data directories. For k3s and RKE2, only their fixed etcd subdirectory is considered."""
    server = facts.server
    beside = [facts.data_dir.parent] if facts.data_dir is not None and server is None else []
    inside = ["."] if server is None else ["server/db/etcd", f"{server.program}/server/db/etcd"]
    for parent in dict.fromkeys([*beside, *map(host.path, _USUAL_PARENTS)]):
        with contextlib.suppress(OSError):
            children = [] if is_below(parent, facts.silent_mounts) else sorted(parent.iterdir())
            for child in (child for child in children if not is_below(child, facts.silent_mounts)):
                yield from (child / path for path in inside if os.path.isfile(child / path / _DATABASE))


def contents_of(store: OpenedStore) -> Contents:
    """Read the members, versions and applied index from a database, without reading its keys."""
    contents = Contents()
    for bucket in (schema.META, schema.CLUSTER, schema.MEMBERS):
        for key, value in store.bucket_items(bucket):
            contents.take(bucket, key, value)
    return contents


def _restorable(data_dir: Path, log_dir: Path | None, stored: StoredFacts, progress: Progress) -> RestoreSource | None:
    """Return the best restore source in a corrupt data directory: the whole directory if it is readable, otherwise the
    database or the WAL, whichever reaches the higher revision.
    """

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
    # Omit findings about file modes, because the `permissions` check reports them.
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
    """Check whether etcd created the database file but never used it. This can happen because etcd creates the file
    before it contacts the other members.
    """
    is_small = file_status.is_file(stored.path) and stored.path.stat().st_size <= NEW_DATABASE_BYTES
    return is_small and any(finding.code == NOT_ETCD.code for finding in stored.findings)


def _listings(data_dir: Path, log_dir: Path) -> Listings:
    member = data_dir / "member"
    return Listings(_names(data_dir) or (), _names(member), _names(member / "snap"), _names(log_dir))


def _names(directory: Path) -> list[ListedName] | None:
    """Return the entries of a directory, or None if it does not exist or cannot be read."""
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
    # Skip the checksum verification for a member's database, which has no SHA-256 trailer.
    judged = [check for check in checks if with_trailer or check.level is not Level.AUTHENTIC]
    return StoredFacts(path, inspection, tuple(finding for check in judged for finding in check.findings))


def _log_findings(
    snap: Path, log_dir: Path, inspection: Inspection | None, contents: DirectoryContents
) -> list[Finding]:
    """Check the WAL and Raft snapshots and their consistency with the database. Return an empty list if there is no WAL."""
    if not contents.segments:
        return []
    index = (inspection.contents.consistent_index or 0) if inspection is not None else 0
    # etcd reads only the WAL entries after its latest Raft snapshot, and deletes older segments.
    taken = max((name.index for name, _ in contents.raft_snapshots), default=0)
    try:
        # Read a private copy of the newest segment, because etcd may start and write to it concurrently.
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
    """Return the v2 API keys in the latest valid Raft snapshot, which etcd would normally load."""
    for path in sorted(file_status.glob(snap, "*.snap"), reverse=True):
        try:
            return History(v2_keys=raft_snapshot.custom_content(raft_snapshot.decode_file(path.read_bytes()).data))
        except PermissionError as problem:
            return History(unread=str(problem))
        except OSError, FormatError:
            continue
    return History()


def _with_old_entries(found: History, snap: Path, log_dir: Path) -> History:
    """Add the v2 requests after the latest Raft snapshot, which etcd replays at startup. Errors from reading the WAL
    are propagated.
    """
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
