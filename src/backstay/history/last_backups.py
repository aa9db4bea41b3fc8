"""This host's local record of its last backups (docs/formats/history.md). Each file contains the cluster's members and
the backup's fingerprint: the revisions and hashes that are compared to detect data loss.

    STATE/history/<cluster>/<destination>/<number>
    STATE/history/<cluster>/<destination>/pending      the backup being stored; identifies an interrupted run

The highest-numbered file describes the latest backup. An older file is normally kept if no later backup continues its
revision history, or if it describes the regular backup before an extra (unscheduled) one.

The files can be read without a decryption key or access to backup storage, and survive the loss of etcd's disk.
"""

import contextlib
import hashlib
import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import asdict, dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Any, BinaryIO, NamedTuple

from backstay import errors
from backstay.durable import Disk, durable_file, make_directories, translated
from backstay.durable.state_directory import StateDirectory
from backstay.formats.comparison import NOT_COMPARED, Comparison, ComparisonResult, series_of
from backstay.history.fingerprint_file import decoding_json, encode_fingerprint, read_fingerprint, read_header
from backstay.runtime import file_status
from backstay.text.values import MemberId
lazy from backstay.blobs.location import as_argument
lazy from backstay.formats.deletion import MassDeletion
lazy from backstay.formats.membership import Member
lazy from backstay.history.breaks import Break, find_break
lazy from backstay.history.deletion_files import DeletionFiles
lazy from backstay.history.deletions import FollowedDeletion, count_missing, find_deletion
lazy from backstay.history.fingerprint import Fingerprint
lazy from backstay.history.key_loss import CountsSince, KeyCount, has_lost_keys, with_count
lazy from backstay.history.proof import StoredBackup
lazy from backstay.history.relation import compare, may_continue
lazy from backstay.host.discovery.urls import host_of, port_of
lazy from backstay.https.loopback import is_loopback

_MOST_KEPT = 8
_PENDING = "pending"
_LOOPBACK = "localhost"
_UNREADABLE = (OSError, ValueError)
_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class LastBackup:
    """A backup, normally taken by this host. `id` has the format that `RecoveryRecord.covers` expects, and `name` is
    shown to users.
    """

    id: str
    name: str
    cluster: str
    location: str
    time: datetime
    """The time at which the backup completed."""
    members: tuple[Member, ...]
    state: Fingerprint
    """The backup's fingerprint: its revisions and the hashes of its records and keys. If it was loaded from `path`, the
    records and keys are omitted. Call `fingerprint` to read them.
    """
    path: Path | None = None
    compared_since: int | None = None
    """The lowest revision of this host's backups in this destination. The host's data loss checks start at this
    revision, so they have not protected any backup from before an earlier loss of keys.
    """
    cluster_id: str = ""
    """The etcd cluster ID in hex, or empty if unknown."""
    series: str = ""
    number: int = 0
    """The backup's series and its position in that series. A series consists of the backups taken with the same state
    directory (see `Comparison`). Both fields may be unset if an older release or another host took the backup.
    """
    endpoint: str = ""
    """The client URL from which the backup was taken, or empty if unknown. It distinguishes etcd instances that are
    otherwise identical.
    """
    key_counts: tuple[KeyCount, ...] = ()
    """A sample of the key counts of this host's backups at the same destination. Another destination that was
    unavailable for a while has no counts for that period, so its data loss check uses these instead.
    """
    is_extra: bool = False
    """Whether this is an extra (unscheduled) backup. If it found no evidence of data loss, the host's record of it does
    not replace the record of the preceding regular backup; both are kept.
    """

    def recorded_keys(self, *, is_break: bool) -> int | None:
        """Return the key count to share with other hosts for their data loss checks, or None if no count should be
        shared.

        An extra (unscheduled) backup shares its count only if it detected data loss (`is_break`). An additional count
        between two regular backups could otherwise make a mass deletion look like a gradual decline.
        """
        return None if self.is_extra and not is_break else self.state.counted_keys

    @property
    def next_series(self) -> str:
        """The series ID for the next backup. A series consists of the backups taken with the same state directory. The
        ID is deterministic, so a host whose state is rolled back to this backup derives the same ID again.
        """
        return self.series or series_of(self.id)

    @property
    def address(self) -> str:
        """The value to pass to `--from` to select this backup. In a repository, a backup's name is its ID."""
        return (
            f"{as_argument(self.location)}@{self.id}" if self.name == self.id else as_argument(self.location, self.name)
        )

    def is_of_same_etcd(self, earlier: LastBackup) -> bool:
        """Check whether this backup was taken from the same etcd as `earlier`, even if that etcd has since lost its
        data.

        No single property is always enough to tell. Every etcd with the default configuration has the same IDs. Several
        containers may all advertise localhost:2379 while being reached on different ports. The endpoint from which a
        backup was taken is unknown for backups from older releases.
        """
        if self.endpoint and earlier.endpoint and _socket_of(self.endpoint) == _socket_of(earlier.endpoint):
            return True
        if {member.id for member in self.members}.isdisjoint(member.id for member in earlier.members):
            return False
        if self._advertises(earlier.endpoint or self.endpoint) and earlier._advertises(self.endpoint):
            return True
        if not may_continue(self.state, earlier.state):
            return False
        before = earlier.fingerprint()
        return not before.is_empty and compare(self.fingerprint(), before).contains

    def _advertises(self, endpoint: str) -> bool:
        """Check whether `endpoint` is a member's client address, or the same port on the loopback interface."""
        advertised = [_socket_of(url) for member in self.members for url in member.client_urls]
        return any(_socket_of(endpoint) in ((host, port), (_LOOPBACK, port)) for host, port in advertised)

    def fingerprint(self) -> Fingerprint:
        """Load the backup's complete fingerprint, including the hashes of its records and keys. If the fingerprint file
        is corrupt, return a fingerprint that contains only the revisions.
        """
        if self.path is None:
            return self.state
        try:
            with self.path.open("rb") as file:
                return read_fingerprint(file)
        except _UNREADABLE as problem:
            _log.info("only the revisions in %s can be used: %s", self.path, problem)
            return self.state


class Memory(NamedTuple):
    """A host's local record of its backups, oldest first.

    If the host has stored a newer backup that is missing from this record, that backup is in `later`. Either the backup
    run was killed before it could update the record, or the host was rolled back to an earlier state. `interrupted` is
    set only in the first case, and holds the backup's fingerprint.
    """

    remembered: Sequence[LastBackup] = ()
    later: StoredBackup | None = None
    interrupted: LastBackup | None = None
    is_outdated: bool = False
    """Whether the host's local record of its backups is out of date. This happens if the host took a newer backup but
    did not save its fingerprint (revisions and hashes), for example because the disk was full. Only the key count of
    that backup is known.
    """

    @property
    def forgotten(self) -> StoredBackup | None:
        """A backup that this host stored but has no local record of, or None. Such a backup shows that the host was
        rolled back to an earlier state.
        """
        return self.later if self.interrupted is None else None

    def comparison(self, previous: str, *, is_break: bool, seed: str) -> Comparison:
        """Build the data loss check result that is stored in the next backup. `previous` identifies the backup that it
        was compared with, and may be empty.

        Backups taken with the same state directory form a numbered series. The ID of this host's first series is
        derived from `seed`.
        """
        outcome = ComparisonResult.CONTINUES if previous else ComparisonResult.NOT_COMPARED
        if is_break:
            outcome = ComparisonResult.BREAK if self.forgotten is None else ComparisonResult.REVERTED
        if self.later is not None and self.later.comparison is not None:
            return Comparison(outcome, previous, self.later.comparison.series, self.later.comparison.number + 1)
        if self.remembered:
            return Comparison(outcome, previous, self.remembered[-1].next_series, self.remembered[-1].number + 1)
        return Comparison(outcome, previous, series_of(seed), 1)


def last_regular(remembered: Sequence[LastBackup]) -> LastBackup:
    """Return the last scheduled or manual backup in `remembered`. If the list contains only extra (unscheduled)
    backups, return the last of those.
    """
    return next((backup for backup in reversed(remembered) if not backup.is_extra), remembered[-1])


def break_after_last(
    state: Fingerprint,
    remembered: Sequence[LastBackup],
    before: Fingerprint,
    max_key_loss: float,
    counts_since: CountsSince,
) -> tuple[LastBackup, Break | None]:
    """Check whether etcd has lost data since an earlier backup. Returns the backup that `state` was compared with, and
    the evidence of loss (the history break) or None. `before` is the fingerprint of the last backup in `remembered`.

    Lost keys are counted from the last regular (scheduled or manual) backup, because an extra backup is a poor
    baseline. It may have been taken in the middle of a mass deletion, which would then look like two small ones. It may
    also contain many temporary keys created by a pipeline.
    """
    last = remembered[-1]
    regular = last_regular(remembered)
    if regular is last or not may_continue(state, before):
        return last, find_break(state, before, last.id, max_key_loss, counts_since(last.time))
    broken = find_break(state, regular.fingerprint(), regular.id, max_key_loss, counts_since(regular.time))
    return (last, None) if broken is None else (regular, broken)


def check_memory(remembered: Sequence[LastBackup], pending: LastBackup | None, own: Iterable[StoredBackup]) -> Memory:
    """Check whether a host's local record of its backups is up to date, by comparing it with the stored backups that
    the host signed (`own`). This function does no I/O.

    The signature is not enough to identify the host, because the pods of a CronJob share a signing key while each node
    keeps a separate record. Only backups with the same series ID as the local record are therefore considered.
    """
    if remembered:
        series, highest = remembered[-1].next_series, remembered[-1].number
    elif pending is not None:
        series, highest = pending.series, 0
    else:
        return Memory()
    later = None
    for backup in own:
        if backup.comparison is not None and backup.comparison.series == series and backup.comparison.number > highest:
            later, highest = backup, backup.comparison.number
    if later is None or pending is None or (pending.number, pending.time) != (highest, later.time):
        return Memory(remembered, later)
    return Memory(remembered, later, replace(pending, id=pending.id or later.id, name=later.id))


class LastBackups:
    """This host's local record of one cluster's backups in one destination. `destination` is a repository ID or the
    location of plain snapshot files.

    If the record is empty, the `inherit` callback can supply an existing backup to treat as the last one. The host's
    own backups then form a new numbered series that follows it.
    """

    def __init__(
        self,
        state_directory: Path,
        cluster: str,
        destination: str,
        disk: Disk,
        *,
        inherit: Callable[[], LastBackup | None] = lambda: None,
    ) -> None:
        self._inherit = inherit
        self._state_directory = state_directory
        digest = hashlib.sha256(ascii(destination).encode()).hexdigest()[:16]
        self._directory = StateDirectory(state_directory).fingerprints / cluster / digest
        self._disk = disk
        self.deletions = DeletionFiles(self._directory, disk)

    def read(self) -> list[LastBackup]:
        """Return the recorded backups, oldest first."""
        if (own := _read_directory(self._directory)) or (inherited := self._inherit()) is None:
            return own
        return [replace(inherited, series=series_of(f"{self._directory.name} {inherited.id}"), number=0)]

    def recall(self, find_own: Callable[[Sequence[LastBackup]], Iterable[StoredBackup]]) -> Memory:
        """Load this host's local record of its backups, and check whether the destination has newer backups from this
        host.

        The `find_own` callback returns those newer backups. It receives the last recorded backup and the backup that
        was still being stored (pending), if they exist. Its errors are propagated.
        """
        known = list(filter(None, (*self.read()[-1:], self._pending())))
        own = list(find_own(known)) if known else []
        # Another process on this host may have just taken one of these backups, so read the local records of backups
        # again. Start with the file for the pending backup, because that process writes it first.
        pending = self._pending()
        is_outdated = any(backup.comparison == NOT_COMPARED for backup in own)
        return check_memory(self.read(), pending, own)._replace(is_outdated=is_outdated)

    def counts_elsewhere(self, state: Fingerprint, since: datetime) -> Iterator[KeyCount]:
        """Yield the key counts that this host recorded after `since` when backing up to other destinations. A
        destination is skipped if etcd's current data (`state`) cannot have developed from the last backup there.
        """
        for backups in all_last_backups(self._state_directory):
            last = backups[-1]
            is_sibling = last.path is not None and last.path.parent.parent == self._directory.parent
            if is_sibling and last.time > since and may_continue(state, last.fingerprint()):
                yield from (count for count in last.key_counts if count.time > since)

    def under_former_names(self, configured: Collection[str]) -> list[LastBackup]:
        """Find backups of this etcd that were stored in this destination before the cluster was renamed. Return the
        last backup under each former name, meaning a name that is no longer in `configured`.
        """
        own, cluster = self.read()[-1:], self._directory.parent
        with contextlib.suppress(OSError):
            others = (
                path for path in sorted(cluster.parent.iterdir()) if path != cluster and path.name not in configured
            )
            former = (last for path in others for last in _read_directory(path / self._directory.name)[-1:])
            return [last for last in former if any(last.time < new.time and new.is_of_same_etcd(last) for new in own)]
        return []

    def follow_deletions(self, held: Sequence[str], new: LastBackup, max_key_loss: float) -> list[MassDeletion]:
        """Track the recovery from a mass deletion: count how many of the deleted keys exist again in the `new` backup,
        and return the updated deletion records. Write errors are propagated.

        `held` lists the backups that are on hold because of one data loss (history break). A host evaluates only those
        that it has a record of, because other hosts' backups may contain keys that it has never seen.
        """
        assert new.state.keys is not None
        found = []
        for name in held:
            stored = self.deletions.read(name)
            if followed := stored or self._deletion_after(name, new.state, max_key_loss, is_first=name == held[0]):
                followed = count_missing(followed, new.state.keys, new.time)
                if followed != stored:
                    self.deletions.write(followed)
                found.append(followed.deletion)
        return found

    def _deletion_after(
        self, name: str, state: Fingerprint, max_key_loss: float, *, is_first: bool
    ) -> FollowedDeletion | None:
        backup = next((backup for backup in self.read() if backup.name == name), None)
        # After a recovery, ignore backups that were taken by another host or an older backstay release. This host may
        # be a spare machine on which the deleted keys were recovered, while production is still missing them.
        if backup is None or (not backup.series and state.recoveries_since(backup.state)):
            return None
        before = backup.fingerprint()
        if before.keys is None or state.keys is None:
            return None
        return find_deletion(
            name, before.keys, state.keys, is_reported=is_first or has_lost_keys(state, before, max_key_loss)
        )

    def begin(self, backup: LastBackup) -> None:
        """Record a backup as pending before it is stored. Its `time` must match the stored backup's time. Write errors
        are propagated.
        """
        with translated(self._directory):
            make_directories(self._disk, self._directory, 0o700)
            with durable_file(self._disk, self._directory / _PENDING, replaces=True) as file:
                for piece in _encode(backup):
                    file.write([piece])

    def add(self, backup: LastBackup, continued: LastBackup | None) -> None:
        """Add `backup` to this host's local record, replacing the earlier backup that it follows on from (`continued`).
        If the new backup is an extra (unscheduled) one, the last regular backup stays in the record too. Write errors
        are propagated.
        """
        counts: Sequence[KeyCount] = ()
        remembered = self.read()
        replaced = [] if continued is None else [continued]
        if continued is None or continued.id not in (last.id for last in remembered[-1:]):
            backup = replace(backup, is_extra=False)
        elif backup.is_extra:
            replaced = [continued] if continued.is_extra else []
        else:
            replaced.append(last_regular(remembered))
        for last in remembered[-1:]:
            counts = last.key_counts
            number = max(backup.number, last.number) if last.series == backup.series else backup.number
            backup = replace(backup, compared_since=last.compared_since, number=number)
        since = min(filter(None, (backup.compared_since, backup.state.revision)))
        if not backup.is_extra:
            counts = with_count(counts, backup.time, backup.state)
        backup = replace(backup, compared_since=since, key_counts=tuple(counts))
        with translated(self._directory):
            make_directories(self._disk, self._directory, 0o700)
            older = _numbered(self._directory)
            position = int(older[-1].name) + 1 if older else 1
            # If the file exists, another process on this host has just recorded its own backup.
            with (
                contextlib.suppress(errors.TargetExists),
                durable_file(self._disk, self._directory / f"{position:016d}") as file,
            ):
                for piece in _encode(backup):
                    file.write([piece])
            keep = [path for path in older if all(path != old.path for old in replaced)][1 - _MOST_KEPT :]
            for path in older:
                if path not in keep:
                    path.unlink(missing_ok=True)
            if (pending := self._pending()) is not None and pending.number <= backup.number:
                (self._directory / _PENDING).unlink(missing_ok=True)

    def forget(self, backup: LastBackup) -> None:
        """Remove a backup from this host's local list of backups, ignoring errors. `backup` must have been returned by `read`."""
        if backup.path is not None:
            with contextlib.suppress(OSError):
                backup.path.unlink()

    def clear(self) -> None:
        """Remove the records of all backups, ignoring errors."""
        with contextlib.suppress(OSError):
            for path in _numbered(self._directory):
                path.unlink()

    def _pending(self) -> LastBackup | None:
        return _read_file(self._directory / _PENDING)


def all_last_backups(state_directory: Path) -> list[list[LastBackup]]:
    """Return one list of recorded backups per cluster and destination, each oldest first. The list with the most recent
    backup comes first.
    """
    with contextlib.suppress(OSError):
        found = filter(
            None, map(_read_directory, sorted(file_status.glob(StateDirectory(state_directory).fingerprints, "*/*")))
        )
        return sorted(found, key=lambda backups: backups[-1].time, reverse=True)
    return []


def _socket_of(url: str) -> tuple[str, int]:
    """Return the host and port of `url`, normalising loopback addresses to `localhost`. If `url` has no host part, the
    whole string is used as the host.
    """
    host = host_of(url) or url
    return _LOOPBACK if is_loopback(host) else host, port_of(url)


def _numbered(directory: Path) -> list[Path]:
    return sorted(file_status.glob(directory, "[0-9]" * 16))


def _read_directory(directory: Path) -> list[LastBackup]:
    with contextlib.suppress(OSError):
        return list(filter(None, map(_read_file, _numbered(directory))))
    return []


def _read_file(path: Path) -> LastBackup | None:
    """Read a backup record, or return None if the file is unreadable.

    A backup with an unreadable record cannot be compared, so it is normally retained and reported.
    """
    try:
        with path.open("rb") as file:
            return _read_backup(file, path)
    except FileNotFoundError:
        return None
    except _UNREADABLE as problem:
        _log.info("%s cannot be used: %s", path, problem)
        return None


def _encode(backup: LastBackup) -> Iterator[bytes]:
    return encode_fingerprint(
        backup.state,
        id=backup.id,
        name=backup.name,
        cluster=backup.cluster,
        location=backup.location,
        time=backup.time.isoformat(),
        members=[asdict(member) for member in backup.members],
        compared_since=backup.compared_since,
        **({"cluster_id": backup.cluster_id} if backup.cluster_id else {}),
        **({"endpoint": backup.endpoint} if backup.endpoint else {}),
        **({"key_counts": [(time.isoformat(), keys) for time, keys in backup.key_counts]} if backup.key_counts else {}),
        **({"series": backup.series, "number": backup.number} if backup.series else {}),
        **({"extra": True} if backup.is_extra else {}),
    )


def _read_backup(file: BinaryIO, path: Path) -> LastBackup:
    header, state = read_header(file)
    with decoding_json():
        counts = header.get("key_counts", ())
        return LastBackup(
            id=header["id"],
            name=header["name"],
            cluster=header["cluster"],
            location=header["location"],
            time=datetime.fromisoformat(header["time"]),
            members=tuple(map(_member_of, header["members"])),
            state=state,
            path=path,
            compared_since=header.get("compared_since"),
            cluster_id=header.get("cluster_id", ""),
            series=header.get("series", ""),
            number=int(header.get("number", 0)),
            endpoint=header.get("endpoint", ""),
            key_counts=tuple(KeyCount(datetime.fromisoformat(time), int(keys)) for time, keys in counts),
            is_extra=bool(header.get("extra")),
        )


def _member_of(fields: dict[str, Any]) -> Member:
    return Member(
        id=MemberId(fields["id"]),
        peer_urls=tuple(fields["peer_urls"]),
        name=fields["name"],
        client_urls=tuple(fields["client_urls"]),
        is_learner=fields["is_learner"],
    )
