"""What this host remembers of its last backups: their fingerprints, and the members of their cluster (docs/formats/history.md).

    STATE/history/<cluster>/<destination>/<number>
    STATE/history/<cluster>/<destination>/pending      the backup that is being stored; it explains a run that was killed

The file with the highest number belongs to the newest backup. The others belong to backups that no later one continues, and to the
regular backup before an extra one. Reading them needs no key and no storage, and they survive the loss of etcd's disk.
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
    """A backup that this host has made. `id` is as `RecoveryRecord.covers` takes it, and `name` as people know it."""

    id: str
    name: str
    cluster: str
    location: str
    time: datetime
    """When the backup was complete."""
    members: tuple[Member, ...]
    state: Fingerprint
    """If this was read from the file `path`, it has only the revisions: see `fingerprint`."""
    path: Path | None = None
    compared_since: int | None = None
    """The revision of this host's first backup in this destination. No hold reports a loss of keys before it."""
    cluster_id: str = ""
    """etcd's id of the cluster, in hex; empty if it is unknown."""
    series: str = ""
    number: int = 0
    """As in `Comparison`. Both are missing if an earlier release or another host has made the backup."""
    endpoint: str = ""
    """The client URL from which the backup was taken; empty if it is unknown. Two etcds can agree in everything else."""
    key_counts: tuple[KeyCount, ...] = ()
    """The counts of this backup and the earlier ones in its destination, for another destination that was away meanwhile."""
    is_extra: bool = False
    """Whether it is an extra backup that has found no break. Then the host also remembers the regular backup before it."""

    def recorded_keys(self, *, is_break: bool) -> int | None:
        """The count of keys for other hosts. That of an extra backup must not make a deletion look gradual to them."""
        return None if self.is_extra and not is_break else self.state.counted_keys

    @property
    def next_series(self) -> str:
        """The series of the backup after this one. A host that is reverted to this one must arrive at the same id."""
        return self.series or series_of(self.id)

    @property
    def address(self) -> str:
        """This backup as --from takes it. In a repository, a backup has no other name than its id."""
        return f"{self.location}@{self.id}" if self.name == self.id else f"{self.location.rstrip('/')}/{self.name}"

    def is_of_same_etcd(self, earlier: LastBackup) -> bool:
        """Whether this backup was taken from the same etcd as an `earlier` one, which may have lost its data since.

        Equal ids alone prove nothing, because every etcd without settings has the same. Nor do the advertised addresses: all
        containers may advertise localhost:2379, and be reached at other ports. Earlier releases noted no `endpoint`.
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
        """Whether `endpoint` is the address of a member, or the same port on the loopback interface."""
        advertised = [_socket_of(url) for member in self.members for url in member.client_urls]
        return any(_socket_of(endpoint) in ((host, port), (_LOOPBACK, port)) for host, port in advertised)

    def fingerprint(self) -> Fingerprint:
        """The whole fingerprint: `state` with its records and keys. They stay unknown if the file is damaged."""
        if self.path is None:
            return self.state
        try:
            with self.path.open("rb") as file:
                return read_fingerprint(file)
        except _UNREADABLE as problem:
            _log.info("only the revisions in %s can be used: %s", self.path, problem)
            return self.state


class Memory(NamedTuple):
    """What a host remembers, oldest first. `later` is the newest of its own backups, if the host does not remember that one.

    If a killed run explains it, `interrupted` has its fingerprint. Otherwise the host was reverted.
    """

    remembered: Sequence[LastBackup] = ()
    later: StoredBackup | None = None
    interrupted: LastBackup | None = None
    is_outdated: bool = False
    """Whether a newer backup was made without a fingerprint, as on a filling disk. Only its number of keys is known."""

    @property
    def forgotten(self) -> StoredBackup | None:
        """The backup that proves that the host was reverted."""
        return self.later if self.interrupted is None else None

    def comparison(self, previous: str, *, is_break: bool, seed: str) -> Comparison:
        """What the next backup says about the `previous` one, which may be empty. `seed` is for a host's first series."""
        outcome = ComparisonResult.CONTINUES if previous else ComparisonResult.NOT_COMPARED
        if is_break:
            outcome = ComparisonResult.BREAK if self.forgotten is None else ComparisonResult.REVERTED
        if self.later is not None and self.later.comparison is not None:
            return Comparison(outcome, previous, self.later.comparison.series, self.later.comparison.number + 1)
        if self.remembered:
            return Comparison(outcome, previous, self.remembered[-1].next_series, self.remembered[-1].number + 1)
        return Comparison(outcome, previous, series_of(seed), 1)


def last_regular(remembered: Sequence[LastBackup]) -> LastBackup:
    """The last scheduled or manual one of the `remembered` backups; without such a backup, the last one."""
    return next((backup for backup in reversed(remembered) if not backup.is_extra), remembered[-1])


def break_after_last(
    state: Fingerprint,
    remembered: Sequence[LastBackup],
    before: Fingerprint,
    max_key_loss: float,
    counts_since: CountsSince,
) -> tuple[LastBackup, Break | None]:
    """The break in `state`, if any, and the backup that it follows. `before` is the fingerprint of the last `remembered` one.

    Keys are counted from the last regular backup. An extra one may lie in the middle of a mass deletion, and split it into two
    small ones. It may also have the many keys of a pipeline, which are gone by night.
    """
    last = remembered[-1]
    regular = last_regular(remembered)
    if regular is last or not may_continue(state, before):
        return last, find_break(state, before, last.id, max_key_loss, counts_since(last.time))
    broken = find_break(state, regular.fingerprint(), regular.id, max_key_loss, counts_since(regular.time))
    return (last, None) if broken is None else (regular, broken)


def check_memory(remembered: Sequence[LastBackup], pending: LastBackup | None, own: Iterable[StoredBackup]) -> Memory:
    """Compare a host's memory with the stored backups that have its `own` signature. Pure.

    Only its own series counts: the pods of a CronJob share a signing key, but each node has its own memory.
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
    """The backups of one cluster in one destination. `destination` is the id of a repository, or the location of plain files.

    While it has none, the backup that `inherit` returns is the last one, and a new series follows it.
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
        """The backups, oldest first."""
        if (own := _read_directory(self._directory)) or (inherited := self._inherit()) is None:
            return own
        return [replace(inherited, series=series_of(f"{self._directory.name} {inherited.id}"), number=0)]

    def recall(self, find_own: Callable[[Sequence[LastBackup]], Iterable[StoredBackup]]) -> Memory:
        """What this host remembers, checked against the destination. Raises the errors of `find_own`.

        `find_own` gets the last backup and the pending one, as far as they exist, and returns this host's backups since then.
        """
        known = list(filter(None, (*self.read()[-1:], self._pending())))
        own = list(find_own(known)) if known else []
        # Another process of this host may have made one of these meanwhile. It is pending first, and then remembered.
        pending = self._pending()
        is_outdated = any(backup.comparison == NOT_COMPARED for backup in own)
        return check_memory(self.read(), pending, own)._replace(is_outdated=is_outdated)

    def counts_elsewhere(self, state: Fingerprint, since: datetime) -> Iterator[KeyCount]:
        """The counts of the backups that this host has made in other destinations after `since`, if `state` continues them."""
        for backups in all_last_backups(self._state_directory):
            last = backups[-1]
            is_sibling = last.path is not None and last.path.parent.parent == self._directory.parent
            if is_sibling and last.time > since and may_continue(state, last.fingerprint()):
                yield from (count for count in last.key_counts if count.time > since)

    def under_former_names(self, configured: Collection[str]) -> list[LastBackup]:
        """The last backup of the same etcd in this destination under each cluster name that is no longer `configured`."""
        own, cluster = self.read()[-1:], self._directory.parent
        with contextlib.suppress(OSError):
            others = (
                path for path in sorted(cluster.parent.iterdir()) if path != cluster and path.name not in configured
            )
            former = (last for path in others for last in _read_directory(path / self._directory.name)[-1:])
            return [last for last in former if any(last.time < new.time and new.is_of_same_etcd(last) for new in own)]
        return []

    def follow_deletions(self, held: Sequence[str], new: LastBackup, max_key_loss: float) -> list[MassDeletion]:
        """Count which deleted keys of the backups that are `held` for one break are back in `new`. Raises the errors of writing.

        Each host answers only for the backups that it remembers: those of the others may have keys that it has never seen.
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
        # A spare machine remembers another host's backup, and has its keys after a recovery. Production may still lack them.
        if backup is None or (not backup.series and state.recoveries_since(backup.state)):
            return None
        before = backup.fingerprint()
        if before.keys is None or state.keys is None:
            return None
        return find_deletion(
            name, before.keys, state.keys, is_reported=is_first or has_lost_keys(state, before, max_key_loss)
        )

    def begin(self, backup: LastBackup) -> None:
        """Note a backup before it is stored. Its `time` is that of the stored backup. Raises the errors of writing."""
        with translated(self._directory):
            make_directories(self._disk, self._directory, 0o700)
            with durable_file(self._disk, self._directory / _PENDING, replaces=True) as file:
                for piece in _encode(backup):
                    file.write([piece])

    def add(self, backup: LastBackup, continued: LastBackup | None) -> None:
        """Remember `backup`, and forget the backup that it has `continued`. Raises the errors of writing."""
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
            # If the name is taken, another process of this host has just remembered its own backup.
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
        """Forget a backup that `read` has returned, if its file can be removed."""
        if backup.path is not None:
            with contextlib.suppress(OSError):
                backup.path.unlink()

    def clear(self) -> None:
        """Forget all backups, as far as their files can be removed."""
        with contextlib.suppress(OSError):
            for path in _numbered(self._directory):
                path.unlink()

    def _pending(self) -> LastBackup | None:
        return _read_file(self._directory / _PENDING)


def all_last_backups(state_directory: Path) -> list[list[LastBackup]]:
    """The backups of each cluster in each destination, oldest first. The list with the newest backup comes first."""
    with contextlib.suppress(OSError):
        found = filter(
            None, map(_read_directory, sorted(file_status.glob(StateDirectory(state_directory).fingerprints, "*/*")))
        )
        return sorted(found, key=lambda backups: backups[-1].time, reverse=True)
    return []


def _socket_of(url: str) -> tuple[str, int]:
    """The host and the port of `url`, with one name for all loopback addresses. Without a host, the whole text stands for it."""
    host = host_of(url) or url
    return _LOOPBACK if is_loopback(host) else host, port_of(url)


def _numbered(directory: Path) -> list[Path]:
    return sorted(file_status.glob(directory, "[0-9]" * 16))


def _read_directory(directory: Path) -> list[LastBackup]:
    with contextlib.suppress(OSError):
        return list(filter(None, map(_read_file, _numbered(directory))))
    return []


def _read_file(path: Path) -> LastBackup | None:
    """The backup in a file; None if it cannot be read. That backup then gets no proof, so it stays, and `status` reports it."""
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
