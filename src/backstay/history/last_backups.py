"""This host's local record of its last backups: their fingerprints and the cluster's members (docs/formats/history.md).

    STATE/history/<cluster>/<destination>/<number>
    STATE/history/<cluster>/<destination>/pending      the backup being stored; identifies an interrupted run

The highest-numbered file is for the latest backup. The others are for backups that no later backup continues, and for
the regular backup that precedes an extra backup. The files can be read without a decryption key or access to backup
storage, and they survive the loss of etcd's disk.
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
    """A backup taken by this host. `id` has the format that `RecoveryRecord.covers` expects, and `name` is the name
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
    """The backup's fingerprint. If it was loaded from `path`, it excludes the records and keys; call `fingerprint` to
    read them.
    """
    path: Path | None = None
    compared_since: int | None = None
    """The revision of this host's first backup in this destination. Keys lost before that revision did not trigger a
    retention hold.
    """
    cluster_id: str = ""
    """The etcd cluster ID in hex, or empty if unknown."""
    series: str = ""
    number: int = 0
    """The backup's series and its position in it (see `Comparison`). Both are unset if an older release or another host
    took the backup.
    """
    endpoint: str = ""
    """The client URL from which the backup was taken, or empty if unknown. It distinguishes etcd instances that are
    otherwise identical.
    """
    key_counts: tuple[KeyCount, ...] = ()
    """The key counts of this backup and earlier backups in the same destination. If another destination was unavailable
    for a while, its data loss check uses these counts for the period that it missed.
    """
    is_extra: bool = False
    """Whether this is an extra (unscheduled) backup that found no history break. If so, the host also keeps its record
    of the preceding regular backup.
    """

    def recorded_keys(self, *, is_break: bool) -> int | None:
        """Return the key count to publish for other hosts. It is omitted for an extra backup without a history break,
        because it could make a mass deletion look gradual.
        """
        return None if self.is_extra and not is_break else self.state.counted_keys

    @property
    def next_series(self) -> str:
        """The series ID for the next backup. It is deterministic so that a host rolled back to this backup derives the same ID."""
        return self.series or series_of(self.id)

    @property
    def address(self) -> str:
        """The value to pass to `--from` to select this backup. In a repository, a backup's name is its ID."""
        return f"{self.location}@{self.id}" if self.name == self.id else f"{self.location.rstrip('/')}/{self.name}"

    def is_of_same_etcd(self, earlier: LastBackup) -> bool:
        """Check whether this backup was taken from the same etcd as `earlier`, even if that etcd has since lost its
        data.

        Matching IDs are not sufficient, because every etcd with the default configuration has the same IDs. Neither are
        advertised addresses, because several containers may advertise localhost:2379 while being reached on different
        ports. Older releases did not record `endpoint`.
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
        """Load the complete fingerprint, including records and keys. If the file is corrupt, return the fingerprint
        without them.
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

    `later` is the host's latest stored backup, if it is missing from the record. If the backup run was killed,
    `interrupted` holds its fingerprint. Otherwise the host was rolled back.
    """

    remembered: Sequence[LastBackup] = ()
    later: StoredBackup | None = None
    interrupted: LastBackup | None = None
    is_outdated: bool = False
    """Whether a newer backup was taken without saving a fingerprint, for example because the disk was full. Only its
    key count is known.
    """

    @property
    def forgotten(self) -> StoredBackup | None:
        """This host's stored backup that is missing from its local record, which shows that the host was rolled back."""
        return self.later if self.interrupted is None else None

    def comparison(self, previous: str, *, is_break: bool, seed: str) -> Comparison:
        """Build the comparison result to store in the next backup. `previous` may be empty. `seed` is used to derive
        the ID of the host's first series.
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
    """Return the last regular (scheduled or manual) backup in `remembered`, or the last backup if all are extra backups."""
    return next((backup for backup in reversed(remembered) if not backup.is_extra), remembered[-1])


def break_after_last(
    state: Fingerprint,
    remembered: Sequence[LastBackup],
    before: Fingerprint,
    max_key_loss: float,
    counts_since: CountsSince,
) -> tuple[LastBackup, Break | None]:
    """Return the baseline backup and the history break between it and `state`, if any. `before` is the fingerprint of
    the last backup in `remembered`.

    Key loss is measured from the last regular backup. An extra backup may fall in the middle of a mass deletion and
    split it into two small ones, or it may include many temporary keys created by a pipeline.
    """
    last = remembered[-1]
    regular = last_regular(remembered)
    if regular is last or not may_continue(state, before):
        return last, find_break(state, before, last.id, max_key_loss, counts_since(last.time))
    broken = find_break(state, regular.fingerprint(), regular.id, max_key_loss, counts_since(regular.time))
    return (last, None) if broken is None else (regular, broken)


def check_memory(remembered: Sequence[LastBackup], pending: LastBackup | None, own: Iterable[StoredBackup]) -> Memory:
    """Compare a host's local record of its backups with `own`, the stored backups that it signed. This function does no
    I/O.

    Only the host's own series is considered, because the pods of a CronJob share a signing key but each node keeps a
    separate record.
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
    location of plain files.

    If the record is empty, the backup returned by `inherit` is treated as the last one, and a new series starts after
    it.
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
        """Load this host's record of its backups and check it against the destination. Errors from `find_own` are
        propagated.

        `find_own` receives the last backup and the pending backup, if they exist, and returns the backups that this
        host has stored since.
        """
        known = list(filter(None, (*self.read()[-1:], self._pending())))
        own = list(find_own(known)) if known else []
        # Read the local files again, because another process on this host may have just taken one of these backups.
        # Read the pending file first, because it is written first.
        pending = self._pending()
        is_outdated = any(backup.comparison == NOT_COMPARED for backup in own)
        return check_memory(self.read(), pending, own)._replace(is_outdated=is_outdated)

    def counts_elsewhere(self, state: Fingerprint, since: datetime) -> Iterator[KeyCount]:
        """Yield the key counts of this host's backups in other destinations after `since`, if `state` follows on from
        those backups.
        """
        for backups in all_last_backups(self._state_directory):
            last = backups[-1]
            is_sibling = last.path is not None and last.path.parent.parent == self._directory.parent
            if is_sibling and last.time > since and may_continue(state, last.fingerprint()):
                yield from (count for count in last.key_counts if count.time > since)

    def under_former_names(self, configured: Collection[str]) -> list[LastBackup]:
        """Return the last backup of this etcd in this destination under each of the cluster's former names. A former
        name is one that is no longer in `configured`.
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
        """Count how many deleted keys have been restored in `new`, and return the updated deletion records. `held`
        lists the backups on hold for one history break. Write errors are propagated.

        A host evaluates only the backups that it has a record of, because other hosts' backups may contain keys that it
        has never seen.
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
        # A spare machine may have inherited another host's backup and recovered its keys, while production is still
        # missing them.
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
        """Record `backup` and drop the record of `continued`, the backup that it supersedes. The record of the last
        regular backup is kept if `backup` is an extra backup. Write errors are propagated.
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
        """Remove the record of a backup returned by `read`, ignoring errors."""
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

    A backup with an unreadable record is never compared, so it does not expire and `status` reports it.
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
