"""Buffer the changes that have not been archived yet (`Tail`) and write them to the spool as archive batches (`Cutter`)."""

import contextlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path

from backstay import errors
from backstay.backups.archive.continuity import OtherHistoryError
from backstay.backups.archive.root_backup import End, Root, end_of, forget_roots_before, newest_root, read_roots
from backstay.backups.archive.spool import Entry, Spool
from backstay.backups.archive.store_keys import lacks_keys
from backstay.backups.archive.uploader import Sender
from backstay.backups.create.host_state import WriterState
from backstay.backups.create.trusted_key import trusted_key
from backstay.crypto.object_encryption import SALT_SIZE
from backstay.repository import object_names
from backstay.repository.records import StoredRecord
from backstay.repository.repository import Entropy, Repository
from backstay.runtime.clock import Clock
lazy from backstay.backups.archive.intervals import Intervals
lazy from backstay.formats import mvcc
lazy from backstay.repository.archive.batches import Sealing, write_batch
lazy from backstay.repository.archive.notes import Notes, Pair, as_samples

_RECORD_COST = 20
_LEFT_BY_PRUNING = 3


@dataclass(slots=True)
class Tail:
    """The buffered key-value records that have not been written to an archive batch yet. `cut` is the revision at which
    the previous batch ends, and `before` is that batch's SHA-256.
    """

    root: Root
    end: End
    cut: int
    before: str = ""
    batches: int = 0
    """The number of archive batches written since the backup from which archiving started (`root`). It determines the
    number in the next batch's name.
    """
    records: list[StoredRecord] = field(default_factory=list)
    seconds: list[Pair] = field(default_factory=list)
    leases: dict[int, int] = field(default_factory=dict)
    size: int = 0
    known: datetime | None = None
    """The time up to which all revisions have been read, to the second."""
    _seen: set[int] = field(default_factory=set)

    def add(
        self,
        records: Sequence[StoredRecord],
        seconds: Sequence[Pair],
        granted: Callable[[Sequence[int]], Mapping[int, int]],
    ) -> None:
        """Buffer the `records` of one or more complete revisions, which can be in any order. `seconds` contains samples
        of etcd's revision as (second, revision) pairs. The callback `granted` looks up the TTLs of new leases.
        """
        if records:
            self.end = end_of(max(record.main for record in records), records)
        self.records += records
        self.size += sum(len(record.value) + _RECORD_COST for record in records)
        leases = {mvcc.decode_key_value(record.value).lease for record in records if not record.tombstone} - {0}
        self.leases |= granted(sorted(leases - self._seen))
        self._seen |= leases
        self.seconds += seconds
        if seconds:
            self.known = datetime.fromtimestamp(seconds[-1][0], UTC)


class Cutter:
    """Writes one cluster's archive batches to the local spool, and tracks where the last batch ends."""

    def __init__(
        self,
        repository: Repository,
        state: WriterState,
        cluster: str,
        spool: Spool,
        sender: Sender,
        *,
        clock: Clock,
        entropy: Entropy,
        spill: Path,
        cut_bytes: int = Intervals().batch_bytes,
        is_of_timer: bool = False,
    ) -> None:
        self._is_of_timer = is_of_timer
        self._cluster = cluster
        self._repository, self._state, self._spool, self._sender = repository, state, spool, sender
        self._clock, self._entropy, self._spill, self._cut_bytes = clock, entropy, spill, cut_bytes
        self._trust = repository.trust.number
        self.last_revision = 0
        """The revision at which the last archive batch ends."""
        self.last_second: datetime | None = None
        """The time up to which the archive batches contain every change, or None until this process has written a batch."""

    def last(self) -> Tail | None:
        """Return an empty record buffer (`Tail`) positioned where archiving should continue. This is after the last
        archive batch, or after the last backup if no batch follows it. Return None if this host has no backup.
        """
        roots = read_roots(self._spool.directory)
        if not roots:
            return None
        tail = self._after(roots[-1])
        # After a backup, the archive batches with later changes are rewritten so that they follow that backup. Do this
        # now in case the previous process exited before it could. If that process had already rewritten some of them,
        # repeating the step would fork the archive, so the remaining changes are read from etcd instead.
        unmoved = [] if tail.batches else roots[:-1]
        for older in (self._after(root) for root in unmoved if root.lineage == tail.root.lineage):
            if older.cut > tail.cut:
                with contextlib.suppress(OtherHistoryError):
                    tail = max(tail, self.rebased(older), key=lambda found: found.cut)
        self.last_revision = tail.cut
        return tail

    def cut(self, tail: Tail) -> None:
        """Write the buffered changes as an archive batch. A batch with no records indicates that nothing changed in
        that period.
        """
        if tail.records or tail.seconds:
            self._cut(tail)
            self.last_revision, self.last_second = tail.cut, tail.known
            self._forget(tail.root)

    def prune(self, tail: Tail) -> None:
        """Remove all but the last few uploaded batches from the spool. Without pruning, the spool would use as much
        space on etcd's disk as a backup.
        """
        self._forget(tail.root)
        sent = [entry for entry in self._spool.entries() if self._sender.is_sent(entry.name)]
        self._spool.remove(sent[:-_LEFT_BY_PRUNING])

    def has_newer_root(self, tail: Tail) -> bool:
        """Check whether this host has taken another backup since the one that the archived changes in `tail` build on."""
        return newest_root(self._spool.directory) not in (None, tail.root)

    def forget_overtaken(self, tail: Tail) -> None:
        """Remove the uploaded archive batches from the local spool if a newer backup contains all of their changes."""
        root = newest_root(self._spool.directory)
        if root is not None and root != tail.root and tail.cut <= root.end.revision:
            self._forget(root)

    def rebased(self, tail: Tail) -> Tail:
        """Make the archive continue from this host's newest backup, and return the new buffer of changes (`Tail`). If
        `tail` has not reached that backup's revision yet, it is returned unchanged.

        Changes that are newer than the backup are normally rewritten as the first batches after it. This is not
        possible if some are missing from the local spool, or if they use an encryption key that the backup no longer
        lists. They are then read from etcd and checked again.

        Raises `OtherHistoryError` if the spooled changes contradict the backup.
        """
        root = newest_root(self._spool.directory)
        if root is None or root == tail.root or tail.end.revision < root.end.revision:
            return tail
        self.cut(tail)  # Flush first, so that the old backup's batches contain all changes up to now.
        at, old = root.end.revision, tail.root
        chain = self._spool.chain(old.lineage, old.sequence, old.end.revision)
        new = None
        if root.lineage == old.lineage and chain and chain[0].start <= at and chain[-1].end == tail.cut:
            with contextlib.suppress(errors.ObjectMissing, errors.ObjectDamaged, errors.KeyUnavailable):
                new = self._moved((entry for entry in chain if entry.end >= at), old, root)
        if new is None:
            return Tail(root, root.end, at)
        new.end, new.known = tail.end, tail.known
        self.cut(new)
        return new

    def follow_trust(self, tail: Tail | None) -> None:
        """Switch to the current keys if the repository's list of trusted hosts and recipients (the trust document) has
        changed. Archive batches that cannot be uploaded because they use outdated keys are rewritten.

        Raises `WriterRevoked` or `SigningKeyInvalid` if this host's signing key is no longer trusted.
        """
        if self._sender.held is None and self._repository.trust.number == self._trust:
            return
        self._repository.refresh_trust()  # This host may have just been given a new signing key.
        number = self._repository.trust.number
        trusted_key(self._repository, self._state)
        self._state.see_trust(self._repository)
        self._trust = number
        with self._sender.sending:
            if self._sender.held is not None:
                self._replace_outdated(tail)
                self._sender.held = None
        self._sender.wake()

    def _replace_outdated(self, tail: Tail | None) -> None:
        """Rewrite each intact pending batch that uses outdated keys or follows a rewritten batch. The old batches are
        removed only after all replacements are written.
        """
        sealing, trust = self._sealing()
        self._spool.keep_key(sealing.epoch, trust)
        numbers, hashes, replaced = dict[str, int](), dict[str, str](), list[Entry]()
        for entry in self._spool.entries():
            number = numbers[entry.sha256] = _number_of(entry, numbers)
            if self._sender.is_sent(entry.name) or not (entry.before in hashes or self._spool.is_outdated(entry)):
                continue
            replaced.append(entry)
            if self._spool.is_intact(entry):
                batch = self._spool.open(entry)
                notes = replace(batch.notes, before=hashes.get(entry.before, entry.before))
                hashes[entry.sha256] = self._write(list(batch.reader.records()), notes, number)
        if tail is not None:
            tail.before = hashes.get(tail.before, tail.before)
        self._spool.remove(replaced[::-1])

    def _after(self, root: Root) -> Tail:
        """Return an empty buffer (`Tail`) from which archiving can continue. It starts after the last readable batch
        that was archived since the backup `root`.
        """
        chain = list(self._spool.chain(root.lineage, root.sequence, root.end.revision))
        while (last := next((entry for entry in reversed(chain) if entry.start < entry.end), None)) is not None:
            if self._spool.is_intact(last):
                break
            del chain[chain.index(last) :]
        end = root.end if last is None else end_of(last.end, self._spool.open(last).reader.records())
        if not chain or (
            last is None and chain[0].start != end.revision
        ):  # After pruning, the chain may contain only empty batches.
            return Tail(root, end, end.revision)
        return Tail(root, end, end.revision, chain[-1].sha256, _number_of(chain[0], {}) - 1 + len(chain))

    def _moved(self, entries: Iterable[Entry], old: Root, root: Root) -> Tail | None:
        """Copy the records that are newer than the backup `root` from the spooled batches `entries` into a new tail,
        and return that tail. The batches are read one at a time. Return None if a record uses an encryption key that
        `root` no longer lists.
        """
        at = root.end.revision
        new = Tail(root, root.end, at)
        for entry in entries:
            batch = self._spool.open(entry)
            records = [record for record in batch.reader.records() if record.main >= at]
            own = end_of(at, records)
            if own.hashes and not own.hashes.issuperset(root.end.hashes):
                raise OtherHistoryError(
                    f"the last backup and the change archive contain different data for revision {at}"
                )
            records = [record for record in records if record.main > at]
            if lacks_keys(root, old, records):
                return None
            if new.size >= self._cut_bytes:
                self._cut(new)
            new.add(records, [pair for pair in batch.notes.seconds if pair[1] >= at], lambda _: {})
            new.leases |= batch.notes.leases
        return new

    def _cut(self, tail: Tail) -> None:
        seconds = as_samples(tail.seconds) if self._is_of_timer else tuple(tail.seconds)
        notes = Notes(
            tail.root.lineage, tail.cut, tail.end.revision, tail.before, tail.root.sequence, len(tail.records),
            seconds, dict(tail.leases),
        )  # fmt: skip
        tail.before = self._write(sorted(tail.records), notes, tail.batches + 1)
        tail.cut, tail.batches = tail.end.revision, tail.batches + 1
        tail.records, tail.seconds, tail.leases, tail.size = [], [], {}, 0
        self._sender.wake()

    def _write(self, records: Sequence[StoredRecord], notes: Notes, number: int) -> str:
        """Write a batch to the spool at position `number` in its chain, and return its SHA-256."""
        (sealing, trust), salt = self._sealing(), self._entropy(SALT_SIZE)
        with write_batch(records, notes, sealing, salt=salt, spill=self._spill) as written:
            self._spool.add(notes.batch_name(number, written.sha256), written, sealing.epoch, trust)
            return written.sha256

    def _sealing(self) -> tuple[Sealing, int]:
        """Return the current encryption and signing keys. Also return the version number of the trust document (the
        list of trusted hosts and recipients) that was current when the encryption key was created.
        """
        while True:  # Retry if the uploader loads a new trust document while the key is being obtained.
            trust = self._repository.trust.number
            epoch = self._state.archive_epoch(self._repository, self._cluster, self._clock.now(), self._entropy)
            if trust == self._repository.trust.number:
                return Sealing(self._repository.id, epoch, self._state.signing_key()), trust

    def _forget(self, root: Root) -> None:
        """Clean up the local spool now that archiving continues from the backup `root`.

        This removes the state files of older backups, and the archive batches that are based on other backups. Batches
        that are queued for upload are kept.
        """
        old = (entry for entry in self._spool.entries() if (entry.lineage, entry.root) != (root.lineage, root.sequence))
        waiting = {entry.name for entry in self._sender.waiting()}
        self._spool.remove([entry for entry in old if entry.name not in waiting])
        forget_roots_before(self._spool.directory, root)


def _number_of(entry: Entry, numbers: Mapping[str, int]) -> int:
    """Return the position of a batch in its chain. `numbers` maps the SHA-256 of each earlier batch to its position."""
    parts = object_names.parse_batch(entry.name)
    return numbers.get(entry.before, 0) + 1 if parts is None else parts.number
