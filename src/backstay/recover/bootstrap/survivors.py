"""Summarises a member's data in a single line that the user passes to another host with `--seen`.

    cp2 member=1f3a cluster=9c01 last=3,13 revision=12 hash=2718 compacted=-1 data=whole state=bound for=cp1 at=20261124T184827Z

A host on standby votes for the host that should start the recovered cluster (see `first_member`). `for` is the host
that it voted for, and `at` is the time of the vote. If the database is corrupt but the WAL is intact, the line contains
`data=damaged log=whole`.
"""

import re
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from backstay import errors
from backstay.errors import BackstayError
from backstay.formats.wal import SEGMENT_SIZE, parse_segment_name
from backstay.formats.wal.layout import Metadata
from backstay.history.fingerprint import raft_index_of
from backstay.host.control_plane import is_locked
from backstay.recover.sources.candidate import MemberFiles
from backstay.runtime import file_status
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.hash import hash_kv_of
from backstay.snapshot.opened import OpenedStore, open_file
from backstay.store.durable.wal_replay import copied, read_segments
from backstay.telemetry import Progress
from backstay.text.values import NO_COMPACTION, ClusterId, MemberId, Revision, hex_id
from backstay.verdict.state import NO_ENTRY, Data, EntryId, MemberState, RaftLog, Status

WHOLE, DAMAGED, NONE, IN_USE = "whole", "damaged", "none", "in-use"
RUNNING, STOPPED, STANDING_BY = "running", "stopped", "standing-by"
RECOVERING = "recovering"
"""The state of a host that is on standby but has an unfinished bootstrap of its own, which it could still complete."""
BOUND = "bound"
"""The state of a standby host that has agreed to let a specific host bootstrap the new cluster."""

_BEHIND_ALL = 1 << 62
"""A value greater than any Raft index. Reading a WAL from this index finds its last entry even if earlier entries are missing."""
_WORD = re.compile(r"([a-z]+)=(\S+)")


class HasData(Protocol):
    """An object that provides a host's member name and data paths, such as the gathered host information or a recovery plan."""

    @property
    def cluster_name(self) -> str: ...
    @property
    def data_directory(self) -> Path: ...
    @property
    def log_directory(self) -> Path | None: ...


@dataclass(frozen=True, slots=True)
class LogEnd:
    """The member and cluster that a WAL belongs to, and its last entry. All values are 0 if there is no WAL."""

    owner: Metadata
    last: EntryId


NO_LOG = LogEnd(Metadata(MemberId(0), ClusterId(0)), NO_ENTRY)


@dataclass(frozen=True, slots=True)
class Survivor:
    """A summary of the etcd member on one host. If the member's data is intact (`data` is `whole`), then `revision`,
    `hash` and `compact_revision` describe that data with all committed WAL entries applied.
    """

    name: str
    log: LogEnd
    revision: Revision
    hash: int
    compact_revision: Revision
    data: str
    state: str
    founder: str = ""
    at: str = ""
    """The time of the vote, in the same format as a recovery plan ID."""
    has_whole_log: bool = False
    """Whether the WAL is known to be complete. This is checked in only two cases: if the member's data is corrupt, and
    if a remote inspection finds a running etcd that has stored writes.
    """
    lacks_preallocation: bool = False
    """Whether the last WAL segment is known to be missing the space that etcd preallocates at its end. This is normal
    only in a restored cluster.
    """

    def __str__(self) -> str:
        vote = (f" for={self.founder}" if self.founder else "") + (f" at={self.at}" if self.at else "")
        log = (f" log={WHOLE}" if self.has_whole_log else "") + (f" reserve={NONE}" if self.lacks_preallocation else "")
        return (
            f"{self.name} member={hex_id(self.log.owner.node_id)} cluster={hex_id(self.log.owner.cluster_id)} "
            f"last={self.log.last.term},{self.log.last.index} revision={self.revision} hash={self.hash} "
            f"compacted={self.compact_revision} data={self.data}{log} state={self.state}{vote}"
        )

    @property
    def stands_by(self) -> bool:
        """Whether this member's control plane is stopped and waiting for another host to bootstrap the cluster."""
        return self.state in (BOUND, STANDING_BY) and self.founder != self.name

    @property
    def is_whole(self) -> bool:
        """Whether this member's data is intact and could be used to bootstrap a cluster."""
        return self.data == WHOLE

    @property
    def member(self) -> MemberState:
        """This summary converted to a `MemberState`."""
        return MemberState(
            host=self.name,
            name=self.name,
            status=Status.RUNS if self.data == IN_USE else Status.STOPPED,
            is_examined=True,
            id=self.log.owner.node_id,
            cluster_id=self.log.owner.cluster_id,
            data={WHOLE: Data.WHOLE, DAMAGED: Data.DAMAGED, NONE: Data.NONE}.get(self.data, Data.UNKNOWN),
            revision=self.revision,
            compact_revision=self.compact_revision,
            log=RaftLog(self.log.last, has_its_end=self.has_whole_log, lacks_preallocation=self.lacks_preallocation),
        )


def parse(line: str) -> Survivor:
    """Parse a `--seen` line. Raises `Usage` if it is incomplete or malformed."""
    name, _, rest = line.strip().partition(" ")
    fields = dict(_WORD.findall(rest))
    try:
        term, _, index = fields["last"].partition(",")
        return Survivor(
            name=name,
            log=LogEnd(
                Metadata(MemberId(int(fields["member"], 16)), ClusterId(int(fields["cluster"], 16))),
                EntryId(int(term), int(index)),
            ),
            revision=Revision(int(fields["revision"])),
            hash=int(fields["hash"]),
            compact_revision=Revision(int(fields["compacted"])),
            data=fields["data"],
            state=fields["state"],
            founder=fields.get("for", ""),
            at=fields.get("at", ""),
            has_whole_log=fields.get("log") == WHOLE,
            lacks_preallocation=fields.get("reserve") == NONE,
        )
    except (KeyError, ValueError) as problem:
        raise errors.Usage(
            f"`{line}` is not a complete --seen line from `backstay recover` on another host",
            where="--seen",
            why=f"the field {problem} is missing" if isinstance(problem, KeyError) else str(problem),
            next_step="paste the entire line printed by `backstay recover --look` or `--stand-by`, in quotes",
        ) from problem


def inspect_member(host: HasData, *, stands_by: bool, progress: Progress) -> Survivor:
    """Inspect this host's member without modifying it. Corruption is reported in the result instead of being raised as
    an error.
    """
    log = end_of_log(wal_directory_of(host))
    is_running = is_locked(host.data_directory / "member" / "snap" / "db")
    state = RUNNING if is_running else STANDING_BY if stands_by else STOPPED
    data, revision, hashed, compacted = IN_USE if is_running else NONE, Revision(0), 0, NO_COMPACTION
    if not is_running and file_status.is_dir(host.data_directory / "member"):
        try:
            with snapshot_restore.open_source(
                host.data_directory, skip_hash_check=False, wal_directory=host.log_directory
            ) as store:
                snapshot_restore.examine(store, skip_hash_check=False, progress=progress)
                answer = hash_kv_of(store, Revision(0))
                data, revision, hashed, compacted = WHOLE, answer.revision, answer.hash, answer.compact_revision
        except BackstayError, OSError:
            data = DAMAGED
    has_whole_log = data == DAMAGED and not why_log_may_be_cut(wal_directory_of(host), may_be_restored=True)
    return Survivor(
        name=host.cluster_name,
        log=log,
        revision=revision,
        hash=hashed,
        compact_revision=compacted,
        data=data,
        state=state,
        has_whole_log=has_whole_log,
        lacks_preallocation=has_whole_log and bool(why_log_may_be_cut(wal_directory_of(host), may_be_restored=False)),
    )


def wal_directory_of(host: HasData) -> Path:
    """Return the WAL directory of this host's member."""
    return host.log_directory or host.data_directory / "member" / "wal"


def end_of_log(directory: Path) -> LogEnd:
    """Return the owner and the last readable entry of the WAL in `directory`."""
    try:
        names = sorted(path.name for path in directory.iterdir() if parse_segment_name(path.name) is not None)
        log = read_segments(directory, _BEHIND_ALL, newest=copied)
        if not log.last_term and len(names) > 1:  # The newest segment does not contain any entries yet.
            newest = parse_segment_name(names[-1])
            assert newest is not None
            log = read_segments(directory, max(0, newest.first_index - 1), newest=copied)
    except BackstayError, OSError:
        return NO_LOG
    # The WAL of a member that joined later starts with a snapshot from the leader instead of the older entries.
    ends = [EntryId(log.last_term, log.last_index)] if log.last_term else []
    ends += [EntryId(snapshot.term, snapshot.index) for snapshot in log.usable_snapshots]
    return LogEnd(log.metadata or NO_LOG.owner, max(ends, default=NO_ENTRY))


def read_raft_log(files: MemberFiles) -> RaftLog:
    """Return the last entry and the number of uncommitted entries in a member's WAL, for use in the health assessment."""
    return RaftLog(end_of_log(files.log).last, uncommitted_entries(files))


def uncommitted_entries(files: MemberFiles) -> int:
    """Return the number of entries at the end of a member's WAL that are not known to be committed, or 0 if the WAL
    cannot be read.

    etcd saves a new commit index to the WAL only with the next write. The saved index can therefore be out of date even
    if the member was idle for an hour before it crashed. For this reason, entries that were applied to the database
    also count as committed: etcd applies only committed entries, and a later term cannot discard them.
    """
    try:
        log = read_segments(files.log, _BEHIND_ALL, newest=copied)
    except BackstayError, OSError:
        return 0
    if log.hard_state is None or log.last_index <= log.hard_state.commit:
        return 0
    committed = log.hard_state.commit
    with suppress(BackstayError, OSError), open_file(files.database) as store:
        committed = max(committed, raft_index_of(store))
    return max(0, log.last_index - committed)


def why_log_may_be_cut(directory: Path, *, may_be_restored: bool, last_index: int | None = None) -> str:
    """Return the reason why a WAL may be truncated, or an empty string if its last readable entry is the last one that
    etcd wrote.

    Pass `last_index` if it is already known, to avoid reading it again.
    """
    last = end_of_log(directory).last.index if last_index is None else last_index
    try:
        log = read_segments(directory, last, newest=copied)
        size = (directory / log.end.segment).stat().st_size if log.end is not None else 0
    except (BackstayError, OSError) as problem:
        return f"the WAL cannot be read: {problem}"
    if log.torn is not None:
        return (
            "the WAL ends with an incomplete record; if this was caused by a crash, etcd never acknowledged that write"
        )
    if log.findings or log.end is None:
        return "the WAL is corrupt" + "".join(f": {finding.evidence}" for finding in log.findings[:1])
    # etcd preallocates space after the last record and releases it only when it starts the next segment, so a WAL
    # without that space may be truncated. The first segment of a restored data directory is an exception. A restored
    # directory can be recognised because it has more revisions than Raft entries.
    name = parse_segment_name(log.end.segment)
    is_restored = may_be_restored and name is not None and not name.sequence and size < SEGMENT_SIZE
    if log.end.offset >= size and not is_restored:
        return (
            f"the WAL stops at the very end of segment {log.end.segment}: either etcd ran out of disk space for the "
            "next segment or the WAL was truncated"
        )
    return ""


def agrees(survivor: Survivor, store: OpenedStore) -> bool | None:
    """Check whether the database `store` has the same HashKV as another member (`survivor`), at that member's revision.
    Returns None if they cannot be compared.
    """
    is_comparable = (
        survivor.is_whole
        and survivor.compact_revision == store.compact_revision
        and max(survivor.compact_revision, 1) < survivor.revision <= store.revision
    )
    return hash_kv_of(store, survivor.revision).hash == survivor.hash if is_comparable else None
