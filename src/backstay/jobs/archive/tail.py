"""The tail of the archive, which is the changes that are not in a batch yet, and the cutter, which writes them as a batch."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from backstay.clock import Clock
from backstay.crypto.sealing import SALT_SIZE
from backstay.formats import mvcc
from backstay.jobs.archive.looking import OtherHistoryError
from backstay.jobs.archive.roots import End, Root, end_of, forget_roots_before, newest_root
from backstay.jobs.archive.sending import Sender
from backstay.jobs.archive.spool import Spool
from backstay.jobs.archive.store_keys import lacks_keys
from backstay.jobs.backup.state import WriterState
from backstay.repository.archive.batches import Sealing, write_batch
from backstay.repository.archive.notes import Notes, Pair
from backstay.repository.records import StoredRecord
from backstay.repository.repository import Entropy, Repository

_RECORD_COST = 20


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
    _asked: list[Pair] = field(default_factory=list)
    _seen: set[int] = field(default_factory=set)

    def ask(self, now: datetime, newest: int) -> None:
        """Record that `newest` was the newest revision at `now`. After `add` has reached that revision, `known` becomes `now`."""
        self._asked.append((int(now.timestamp()), newest))

    def add(self, records: Sequence[StoredRecord], granted: Callable[[Sequence[int]], Mapping[int, int]]) -> None:
        """Add the changes that were read. `granted` returns the time to live of each new lease."""
        if records:
            self.end = end_of(records[-1].main, records)
        self.records += records
        self.size += sum(len(each.value) + _RECORD_COST for each in records)
        leases = {mvcc.decode_key_value(each.value).lease for each in records if not each.tombstone} - {0}
        self.leases |= granted(sorted(leases - self._seen))
        self._seen |= leases
        self.seconds += [each for each in self._asked if each[1] <= self.end.revision]
        self._asked = [each for each in self._asked if each[1] > self.end.revision]
        if self.seconds:
            self.known = datetime.fromtimestamp(self.seconds[-1][0], UTC)


class Cutter:
    """Writes the batches of one cluster to the spool, and finds where they end."""

    def __init__(
        self,
        repository: Repository,
        state: WriterState,
        spool: Spool,
        sender: Sender,
        *,
        clock: Clock,
        entropy: Entropy,
        spill: Path,
    ) -> None:
        self._repository, self._state, self._spool, self._sender = repository, state, spool, sender
        self._clock, self._entropy, self._spill = clock, entropy, spill
        self._chain: set[str] = set()
        self.last_revision = 0
        """The revision at which the last batch ends."""
        self.last_second: datetime | None = None
        """The batches have every change up to this second. None until this process has written a batch."""

    def last(self) -> Tail | None:
        """An empty tail after the last batch, or after the last backup if it has no batches. None if this host has no backup."""
        root = newest_root(self._spool.directory)
        if root is None:
            return None
        chain = self._spool.chain(root.lineage, root.sequence, root.end.revision)
        self._chain = {each.reader.name for each in chain.batches}
        self.last_revision = chain.end
        end, before = root.end, chain.batches[-1].sha256 if chain.batches else ""
        for each in reversed(chain.batches):
            if each.reader.footer.count:
                end = end_of(chain.end, each.reader.records())
                break
        return Tail(root, end, chain.end, before, len(chain.batches))

    def cut(self, tail: Tail) -> None:
        """Write everything in the tail as a batch. A batch without records shows that nothing has changed."""
        if not tail.records and not tail.seconds:
            return
        now, key = self._clock.now(), self._state.signing_key()
        epoch = self._state.epoch(self._repository, now, self._entropy)
        notes = Notes(
            tail.root.lineage, tail.cut, tail.end.revision, tail.before, tail.root.sequence, len(tail.records),
            tuple(tail.seconds), dict(tail.leases),
        )  # fmt: skip
        salt = self._entropy(SALT_SIZE)
        sealing = Sealing(self._repository.id, epoch, key)
        with write_batch(sorted(tail.records), notes, sealing, salt=salt, spill=self._spill) as written:
            name = notes.batch_name(tail.batches + 1, written.sha256)
            self._spool.add(name, written, epoch)
            tail.before, tail.cut, tail.batches = written.sha256, tail.end.revision, tail.batches + 1
        tail.records, tail.seconds, tail.leases, tail.size = [], [], {}, 0
        self._chain.add(name)
        self.last_revision, self.last_second = tail.cut, tail.known
        self._forget(tail.root)

    def has_newer_root(self, tail: Tail) -> bool:
        """Whether this host has made another backup since the one that the tail follows."""
        return newest_root(self._spool.directory) not in (None, tail.root)

    def rebased(self, tail: Tail) -> Tail:
        """Make the tail follow the newest backup of this host. Returns `tail` itself until it has reached that backup.

        Records that are newer than the new backup are written again, as the first batch after it. If the spool no longer has all of
        them, or if the backup does not name a key that has encrypted one of them, the new tail begins at the backup. Then they are
        read from etcd and checked again. Raises `OtherHistoryError` if the new backup has another history.
        """
        root = newest_root(self._spool.directory)
        if root is None or root == tail.root or tail.end.revision < root.end.revision:
            return tail
        if root.lineage != tail.root.lineage:
            self._chain = set()
            return Tail(root, root.end, root.end.revision)
        self.cut(tail)  # then the batches after the old backup have all changes up to now
        at, old = root.end.revision, tail.root
        chain = self._spool.chain(old.lineage, old.sequence, old.end.revision)
        if at < old.end.revision or chain.end < tail.cut:
            self._chain = set()
            return Tail(root, root.end, at)
        batches = [each for each in chain.batches if each.notes.end >= at]
        records = [record for each in batches for record in each.reader.records()]
        own = end_of(at, records)
        if own.hashes and not own.hashes.issuperset(root.end.hashes):
            raise OtherHistoryError(
                f"revision {at} has different content in the last backup than in the archive of changes"
            )
        new = Tail(root, tail.end, at, known=tail.known)
        new.records = [each for each in records if each.main > at]
        if lacks_keys(root, tail.root, new.records):
            self._chain = set()
            return Tail(root, root.end, at)
        new.seconds = [pair for each in batches for pair in each.notes.seconds if pair[1] >= at]
        new.leases = {lease: ttl for each in batches for lease, ttl in each.notes.leases.items()}
        needed, self._chain = self._chain, set()
        try:
            self.cut(new)
        except BaseException:
            self._chain |= needed  # the caller keeps `tail`, and the next attempt reads these batches again
            raise
        return new

    def _forget(self, root: Root) -> None:
        """Remove the batches that the repository already has, except those that continue `root`."""
        old = [each.name for each in self._spool.stored() if each.name not in self._chain]
        self._spool.remove([each for each in old if self._sender.is_sent(each)])
        forget_roots_before(self._spool.directory, root)
