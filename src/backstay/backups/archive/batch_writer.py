"""The tail of the archive, which is the changes that are not in a batch yet, and the cutter, which writes them as a batch."""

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
    """Records above revision `cut`, at which the last batch ends. `before` is the SHA-256 in the name of that batch."""

    root: Root
    end: End
    cut: int
    before: str = ""
    batches: int = 0
    """How many batches follow the root. The name of the next batch has the next number."""
    records: list[StoredRecord] = field(default_factory=list)
    seconds: list[Pair] = field(default_factory=list)
    leases: dict[int, int] = field(default_factory=dict)
    size: int = 0
    known: datetime | None = None
    """Every revision up to this second is known."""
    _seen: set[int] = field(default_factory=set)

    def add(
        self,
        records: Sequence[StoredRecord],
        seconds: Sequence[Pair],
        granted: Callable[[Sequence[int]], Mapping[int, int]],
    ) -> None:
        """Add whole revisions in any order, and the notes of their seconds. `granted` returns the time to live of new leases."""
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
    """Writes the batches of one cluster to the spool, and finds where they end."""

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
        """The revision at which the last batch ends."""
        self.last_second: datetime | None = None
        """The batches have every change up to this second. None until this process has written a batch."""

    def last(self) -> Tail | None:
        """An empty tail after the last batch, or after the last backup if it has no batches. None if this host has no backup."""
        roots = read_roots(self._spool.directory)
        if not roots:
            return None
        tail = self._after(roots[-1])
        # The last process may have ended before it moved its newest batches to the newest backup. If it has moved some of
        # them, moving them again would begin a second chain, so the rest is read from etcd.
        unmoved = [] if tail.batches else roots[:-1]
        for older in (self._after(root) for root in unmoved if root.lineage == tail.root.lineage):
            if older.cut > tail.cut:
                with contextlib.suppress(OtherHistoryError):
                    tail = max(tail, self.rebased(older), key=lambda found: found.cut)
        self.last_revision = tail.cut
        return tail

    def cut(self, tail: Tail) -> None:
        """Write everything in the tail as a batch. A batch without records shows that nothing has changed."""
        if tail.records or tail.seconds:
            self._cut(tail)
            self.last_revision, self.last_second = tail.cut, tail.known
            self._forget(tail.root)

    def prune(self, tail: Tail) -> None:
        """Remove the sent batches from the spool, except the last few. On etcd's disk, they would take the room of a backup."""
        self._forget(tail.root)
        sent = [entry for entry in self._spool.entries() if self._sender.is_sent(entry.name)]
        self._spool.remove(sent[:-_LEFT_BY_PRUNING])

    def has_newer_root(self, tail: Tail) -> bool:
        """Whether this host has made another backup since the one that the tail follows."""
        return newest_root(self._spool.directory) not in (None, tail.root)

    def forget_overtaken(self, tail: Tail) -> None:
        """Remove the sent batches of `tail` from the spool, if a newer backup has overtaken all of them."""
        root = newest_root(self._spool.directory)
        if root is not None and root != tail.root and tail.cut <= root.end.revision:
            self._forget(root)

    def rebased(self, tail: Tail) -> Tail:
        """Make the tail follow the newest backup of this host. Returns `tail` itself until it has reached that backup.

        Records that are newer than the new backup are written again, as the first batches after it. If the spool no longer has all
        of them, or if the backup does not name a key that has encrypted one of them, the new tail begins at the backup. Then they
        are read from etcd and checked again. Raises `OtherHistoryError` if the new backup has another history.
        """
        root = newest_root(self._spool.directory)
        if root is None or root == tail.root or tail.end.revision < root.end.revision:
            return tail
        self.cut(tail)  # then the batches after the old backup have all changes up to now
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
        """After a change of trust, write the unsent batches again with the present keys.

        Raises `WriterRevoked` or `SigningKeyInvalid` if the repository does not trust the key of this host.
        """
        if self._sender.held is None and self._repository.trust.number == self._trust:
            return
        self._repository.refresh_trust()  # this host may have got its new key a moment ago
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
        """Replace each unsent batch that has outdated keys or continues a replaced one. The old ones go when all new ones exist."""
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
        """An empty tail after the last readable batch that follows `root`."""
        chain = list(self._spool.chain(root.lineage, root.sequence, root.end.revision))
        while (last := next((entry for entry in reversed(chain) if entry.start < entry.end), None)) is not None:
            if self._spool.is_intact(last):
                break
            del chain[chain.index(last) :]
        end = root.end if last is None else end_of(last.end, self._spool.open(last).reader.records())
        if not chain or (
            last is None and chain[0].start != end.revision
        ):  # a pruned chain may have lost all its records
            return Tail(root, end, end.revision)
        return Tail(root, end, end.revision, chain[-1].sha256, _number_of(chain[0], {}) - 1 + len(chain))

    def _moved(self, entries: Iterable[Entry], old: Root, root: Root) -> Tail | None:
        """A tail after `root` with the newer records of `entries`, which are read one at a time. None if a key is not named."""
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
        """Add a batch to the spool, as the `number`th of its chain. Returns its SHA-256."""
        (sealing, trust), salt = self._sealing(), self._entropy(SALT_SIZE)
        with write_batch(records, notes, sealing, salt=salt, spill=self._spill) as written:
            self._spool.add(notes.batch_name(number, written.sha256), written, sealing.epoch, trust)
            return written.sha256

    def _sealing(self) -> tuple[Sealing, int]:
        """The present keys, and the number of the trust document under which the epoch was made."""
        while True:  # the sender may find a new document meanwhile
            trust = self._repository.trust.number
            epoch = self._state.archive_epoch(self._repository, self._cluster, self._clock.now(), self._entropy)
            if trust == self._repository.trust.number:
                return Sealing(self._repository.id, epoch, self._state.signing_key()), trust

    def _forget(self, root: Root) -> None:
        """Remove the files of older backups than `root`, and the batches of other backups that need no upload any more."""
        old = (entry for entry in self._spool.entries() if (entry.lineage, entry.root) != (root.lineage, root.sequence))
        waiting = {entry.name for entry in self._sender.waiting()}
        self._spool.remove([entry for entry in old if entry.name not in waiting])
        forget_roots_before(self._spool.directory, root)


def _number_of(entry: Entry, numbers: Mapping[str, int]) -> int:
    """The position of a batch in its chain. `numbers` has those of the batches before it, by their SHA-256."""
    parts = object_names.parse_batch(entry.name)
    return numbers.get(entry.before, 0) + 1 if parts is None else parts.number
