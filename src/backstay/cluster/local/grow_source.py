"""Inspects a single member's data directory before other members join it. The result includes the member's name and the
HashKV that all members must report.

A directory from a multi-member cluster is rejected, because one member may not have all of the data. A directory that
is in use, is corrupt or requires a newer etcd release is also rejected. Only `close_gaps` modifies the directory.
"""

from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.cluster.etcd_binary import EtcdProgram, version_numbers
from backstay.cluster.hash_check import HashPromise
from backstay.errors import FormatError
from backstay.errors.findings import Severity
from backstay.errors.suggest import OWN, suggest
from backstay.formats import membership, schema
from backstay.formats.bbolt import Database
from backstay.formats.data_directory import MEMBER, WAL
from backstay.formats.hashkv import rule_of
from backstay.formats.requests import V2Request
from backstay.formats.wal.logged_requests import logged_requests
from backstay.snapshot.hash import hash_kv_of
from backstay.snapshot.opened import open_directory
from backstay.store.durable.disk import LocalStoreDisk
from backstay.store.durable.open import repair_directory
from backstay.store.durable.version_gaps import is_miscounted, last_version_gap
from backstay.store.durable.wal_replay import read_segments
from backstay.text.values import Revision

DEFAULT_NAME = "default"
FIRST_WITHOUT_OLD_REQUESTS = (3, 7)
_RESTORE = "backstay snapshot restore {} --data-dir NEW"


@dataclass(frozen=True, slots=True)
class GrownDirectory:
    """The properties of a single member's data directory. If `has_users` is set, authentication is enabled and
    membership changes require a user with the root role.
    """

    name: str
    peer_urls: tuple[str, ...]
    has_users: bool
    promise: HashPromise
    has_version_gaps: bool = False


def read_directory(directory: Path, program: EtcdProgram) -> GrownDirectory:
    """Inspect a single member's data directory and check that the given etcd binary can use it.

    Raise `DirectorySeveralMembers`, `SnapshotInvalid`, `EtcdProgramOld` or `EtcdProgramNew` if it cannot. Errors from
    `open_directory` are propagated.
    """
    try:
        with open_directory(directory) as store:
            damage = [str(finding) for finding in store.findings if finding.severity is Severity.ERROR]
            if damage:
                raise _damaged(directory, "\n".join(damage[:5]))
            members = [membership.decode_member(value) for _, value in store.bucket_items(schema.MEMBERS)]
            _refuse_newer(directory, store.cluster_version or store.version, program)
            if len(members) != 1:
                names = ", ".join(member.name or f"{member.id:x}" for member in members) or "not listed"
                raise errors.DirectorySeveralMembers(
                    f"cannot start a local cluster from `{directory}`: it belongs to a cluster of {len(members)} members",
                    where=str(directory),
                    why=f"the cluster's members are {names}, and the data directory of a single member may not "
                    "contain all of the cluster's data",
                    next_step="save a snapshot of the cluster and specify that file with --from. If this is the only "
                    "remaining member, restore its data into a new directory with "
                    f"`{suggest(OWN, _RESTORE, directory)}`, then start the cluster with --from NEW",
                )
            _refuse_old_requests(directory, program)
            hashed = hash_kv_of(store, Revision(0), rule_of(program.version))
            return GrownDirectory(
                members[0].name or DEFAULT_NAME,
                members[0].peer_urls,
                store.item(schema.AUTH, schema.AUTH_ENABLED) == b"\1",
                HashPromise(hashed.revision, hashed.hash),
                _has_version_gaps(directory, store.database),
            )
    except FormatError as problem:
        raise _damaged(directory, str(problem)) from problem


def promise_of(directory: Path, program: EtcdProgram) -> HashPromise:
    """Return the HashKV that the given etcd binary is expected to report when started on `directory`."""
    with open_directory(directory) as store:
        hashed = hash_kv_of(store, Revision(0), rule_of(program.version))
    return HashPromise(hashed.revision, hashed.hash)


def close_gaps(directory: Path) -> None:
    """Repair any gaps in the version numbers of the etcd keys in a data directory.

    Raise `SnapshotInvalid` if the repair would delete revision history that is still readable. Errors from opening or
    repairing the directory are propagated.
    """
    with open_directory(directory) as store:
        has_gaps = _has_version_gaps(directory, store.database)
    if has_gaps:
        repair_directory(directory, LocalStoreDisk())


def _has_version_gaps(directory: Path, database: Database) -> bool:
    """Check whether the database has a gap in any key's version numbers. Raise `SnapshotInvalid` if etcd has already
    stored an incorrect version, because the repair would then delete revision history that is still readable.
    """
    gap = last_version_gap(database)
    if is_miscounted(database, gap):
        raise errors.SnapshotInvalid(
            f"cannot start a local cluster from `{directory}` because its members could diverge",
            where=str(directory),
            why=f"at revision {gap}, etcd stored an incorrect value in a key's version counter (version-gap). If etcd "
            "were started on this data, it would store more incorrect versions",
            next_step="remove the affected history, then start the cluster again. To do so, run "
            f"`{suggest(OWN, 'backstay serve --data-dir {}', directory)}`, compact to the current revision and run "
            "`backstay ctl defrag`. This deletes old revisions but keeps all current keys",
        )
    return bool(gap)


def _refuse_newer(directory: Path, version: str, program: EtcdProgram) -> None:
    if version and version_numbers(version)[:2] > version_numbers(program.version)[:2]:
        raise errors.EtcdProgramOld(
            f"`{directory}` was written by etcd {version}, but {program.path} is etcd {program.version}",
            where=str(directory),
            next_step=f"use --etcd FILE to specify an etcd binary of version {version.rpartition('.')[0]} or later",
        )


def _refuse_old_requests(directory: Path, program: EtcdProgram) -> None:
    """Reject a WAL that would make etcd 3.7 panic on startup.

    etcd 3.4 and 3.5 write v2 requests to the WAL on every start, and etcd 3.7 panics when it reads them. Requests from
    before the last Raft snapshot are harmless, because etcd 3.7 does not read them (etcd-files 5.6).
    """
    if version_numbers(program.version)[:2] < FIRST_WITHOUT_OLD_REQUESTS:
        return
    log_directory = directory / MEMBER / WAL
    snapshots = read_segments(log_directory, from_index=0).usable_snapshots
    log = read_segments(log_directory, from_index=snapshots[-1].index if snapshots else 0)
    if any(isinstance(body, V2Request) for body in logged_requests(log.entries)):
        raise errors.EtcdProgramNew(
            f"etcd {program.version} cannot start on the data in `{directory}`",
            where=str(log_directory),
            why="the WAL contains entries written by etcd 3.5 or earlier, which this version does not support",
            next_step="specify an etcd 3.6 binary with --etcd FILE. Alternatively, copy the data with a new WAL by "
            f"running `{suggest(OWN, _RESTORE, directory)}`, where NEW is a directory to create, then start the "
            "cluster with --from NEW",
        )


def _damaged(directory: Path, why: str) -> errors.BackstayError:
    return errors.SnapshotInvalid(
        f"cannot start a local cluster from `{directory}` because the data directory is corrupt",
        where=str(directory),
        why=why,
        next_step="specify an intact copy or a snapshot with --from; "
        f"`{suggest(OWN, 'backstay snapshot verify {}', directory)}` lists all errors",
    )
