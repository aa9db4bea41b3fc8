"""Finds the archive batches that follow a backup, using their file names. Modification times are not used because
copying and incorrect clocks change them.

A batch's name normally identifies the preceding backup. Version 0.2 named batches by date instead, so these *dated*
batches must be opened to find their backup. There may be hundreds of thousands of them, so all batches are normally
opened only for the days between the backup and the next one. For other days, a few are sampled in case the archiver's
clock was wrong.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from functools import cached_property, partial
from heapq import nlargest
from itertools import pairwise
from typing import NamedTuple

from backstay import errors
from backstay.blobs.interface import Blob, BlobStore
from backstay.blobs.wrappers.prefetch import ahead
from backstay.crypto.object_encryption import TRAILER_SIZE, ObjectClass, decode_trailer
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import DAMAGE
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Repository, sha256_text
lazy from backstay.repository.archive.notes import Link, peek_link
lazy from backstay.repository.run.reader import RunReader

UNREADABLE = (*DAMAGE, errors.KeyUnavailable)
"""The errors that affect a single archive batch, as opposed to the connection to the storage."""
_SAMPLE = 16
_SMALL_BYTES = 64 << 10
_FOLLOWERS = 3
"""The number of archivers that are assumed to be writing at the same time, each to its own chain of archive batches."""
_LOG = f"/{ObjectClass.LOG.label}/"


class IntactEnd(NamedTuple):
    """The end of the intact part of the change archive after a backup.

    `second` is the last timestamp in that part. `broken` is the number of the first missing or corrupt batch. Each is 0
    if there is none.
    """

    second: int
    broken: int


def batches_in(stored: Iterable[Blob], named: frozenset[str]) -> Sequence[Blob]:
    """Return the archive batches among the `stored` objects. Data files listed in a manifest (`named`) are not batches."""
    return [blob for blob in stored if is_log(blob.name) and blob.name not in named]


def is_log(name: str) -> bool:
    """Check whether `name` is the name of a data file of class `log`."""
    return _LOG in name and object_names.is_run(name)


class BatchIndex:
    """An index of the stored archive batches of one backup lineage. Its methods propagate storage errors."""

    def __init__(self, repository: Repository, batches: Iterable[Blob]) -> None:
        self._repository = repository
        self._numbered = defaultdict[int, list[tuple[object_names.BatchName, Blob]]](list)
        self._days = defaultdict[str, list[Blob]](list)
        self._links: dict[str, Link | None] = {}
        self._roots = dict[str, dict[int | None, list[Blob]]]()
        for blob in batches:
            if parts := object_names.parse_batch(blob.name):
                self._numbered[parts.root].append((parts, blob))
            else:
                self._days[object_names.run_day(blob.name)].append(blob)

    @property
    def is_empty(self) -> bool:
        """Whether the backup lineage has no archive batches."""
        return not self._numbered and not self._days

    def may_follow(self, point: Manifest) -> bool:
        """Check whether any archive batches may follow the backup `point`. This does not require a private key."""
        return point.sequence in self._numbered or bool(self._days)

    def following(self, point: Manifest, until: datetime) -> list[Blob]:
        """Return the archive batches that follow the backup `point`. `until` is the time at which they are expected to
        end.

        An old-style batch has only a date in its name, so its backup is unknown if the batch cannot be read. Such a
        batch is included if its date falls between the backup and `until`.
        """
        found = [blob for _, blob in self._numbered.get(point.sequence, ())]
        first, last = _day(point.time), _day(until)
        for day in self._days:
            if min(first, last) <= day <= max(first, last):
                roots = self._roots_of(day)
                found += (*roots.get(point.sequence, ()), *roots.get(None, ()))
            elif Link(point.sequence) in self._samples[day]:
                found += self._roots_of(day)[point.sequence]
        return found

    def dated(self, sha256: str) -> Blob | None:
        """Look up an old-style archive batch (one named by date) by the hash in its name. All dates are searched.
        Return None if there is no such batch.
        """
        return self._by_hash.get(sha256)

    def last_of(self, point: Manifest) -> list[Blob]:
        """Return the highest-numbered archive batch that follows the backup `point`. The result is a list because
        several batches can have the same number. Old-style batches, which are named by date, are ignored.
        """
        own = self._numbered.get(point.sequence, ())
        highest = max((parts.number for parts, _ in own), default=0)
        return [blob for parts, blob in own if parts.number == highest]

    def last_second(self, point: Manifest) -> int | None:
        """Return the time of the last archive batch that follows the backup `point`, taken from the batch's file name.
        Batches after a gap in the archive count too. Return None if no file name refers to that backup and contains a
        time.
        """
        seconds = {parts.number: parts.second for parts, _ in self._numbered.get(point.sequence, ()) if parts.second}
        if not seconds:
            return None
        return max(seconds.values()) if self.is_forked(point) else seconds[max(seconds)]

    def is_forked(self, point: Manifest) -> bool:
        """Check whether two batches after the backup `point` have the same number, which means that the chain has forked."""
        own = self._numbered.get(point.sequence, ())
        return len({parts.number for parts, _ in own}) < len(own)

    def abandoned_second(self, point: Manifest) -> int | None:
        """Return the last timestamp in the most recently abandoned branch of the archive batches after the backup
        `point`. Return None if the chain of batches has not forked into branches.
        """
        if not self.is_forked(point):
            return None
        by_time = sorted((parts.second, parts.number) for parts, _ in self._numbered[point.sequence] if parts.second)
        return max((second for (second, number), (_, later) in pairwise(by_time) if later <= number), default=None)

    def busy_roots(self) -> set[int]:
        """Return the sequence numbers of the backups after which changes may still be being archived.

        Checking only the newest backup is not enough. One host may still be archiving after its own backup from a day
        ago while other hosts have taken newer ones, even with the same signing key.
        """
        seconds = {root: max(parts.second for parts, _ in own) for root, own in self._numbered.items()}
        found = {*nlargest(_FOLLOWERS, seconds), *nlargest(_FOLLOWERS, seconds, key=seconds.__getitem__)}
        last_day = self.links_of(self._days[max(self._days)][:_SAMPLE]).values() if self._days else ()
        return found | set(nlargest(_FOLLOWERS, {link.root for link in last_day if link is not None}))

    def intact_end(self, point: Manifest) -> IntactEnd | None:
        """Find the point up to which the archive batches after the backup `point` are intact. This does not need a
        private key. Returns None if no batch is named after that backup.
        """
        own = self._numbered.get(point.sequence, ())
        if not own:
            return None
        calls = ahead(
            (partial(self._is_intact, blob) for _, blob in own), self._repository.store.features().reads_at_once
        )
        seconds = {parts.number: parts.second for (parts, _), call in zip(own, calls, strict=True) if call()}
        numbers = [parts.number for parts, _ in own]
        # Version 0.2 named batches by date instead of by number. If backstay was upgraded in the middle of a chain, the
        # numbered batches may therefore not start at 1.
        number, second = min(numbers) if self._days and point.sequence == min(self._numbered) else 1, 0
        is_forked = self.is_forked(point)
        while number in seconds:
            second = max(second, seconds[number]) if is_forked else seconds[number] or second
            number += 1
        return IntactEnd(second, number if number <= max(numbers) else 0)

    @property
    def dated_arrival(self) -> datetime | None:
        """The latest upload time among the archive batches that are named by date, as reported by the storage. This
        time is not authenticated, but no other is available without a private key.
        """
        return max((blob.modified for blobs in self._days.values() for blob in blobs), default=None)

    def links_of(self, batches: Sequence[Blob]) -> dict[str, Link | None]:
        """Return the backup that each archive batch follows, as a `Link` keyed by batch name. A batch that is named by
        date has to be read to find this out, and its value is None if it cannot be read.
        """
        found = {blob.name: Link(parts.root) for blob in batches if (parts := object_names.parse_batch(blob.name))}
        unread = [blob for blob in batches if blob.name not in found and blob.name not in self._links]
        calls = ahead((partial(self._peek, blob) for blob in unread), self._repository.store.features().reads_at_once)
        self._links.update({blob.name: call() for blob, call in zip(unread, calls, strict=True)})
        return {blob.name: found.get(blob.name) or self._links[blob.name] for blob in batches}

    def _roots_of(self, day: str) -> dict[int | None, list[Blob]]:
        if day not in self._roots:
            links, roots = self.links_of(self._days[day]), self._roots.setdefault(day, {})
            for blob in self._days[day]:
                link = links[blob.name]
                if link is None or not link.is_complete:
                    roots.setdefault(None if link is None else link.root, []).append(blob)
        return self._roots[day]

    @cached_property
    def _samples(self) -> dict[str, set[Link | None]]:
        """Maps each day to the backups that its archive batches follow, based on a sample. Batch names start with
        random digits, so the first few batches of a day are representative.
        """
        return {day: set(self.links_of(blobs[:_SAMPLE]).values()) for day, blobs in self._days.items()}

    @cached_property
    def _by_hash(self) -> dict[str, Blob]:
        return {blob.name.rpartition("-")[2]: blob for blobs in self._days.values() for blob in blobs}

    def _is_intact(self, blob: Blob) -> bool:
        """Check a batch using one request and no private key: a small batch against the hash in its name, and a large
        batch by its trailer.
        """
        offset = 0 if blob.size <= _SMALL_BYTES else blob.size - TRAILER_SIZE
        try:
            data = b"".join(self._repository.store.get(blob.name, offset=offset))
            decode_trailer(data[-TRAILER_SIZE:], blob.size, blob.name)
        except errors.BlobNotFound, errors.ObjectDamaged:
            return False
        return offset > 0 or sha256_text(data) == object_names.run_sha256(blob.name)

    def _peek(self, blob: Blob) -> Link | None:
        repository = self._repository
        try:
            reader = RunReader(
                repository.store,
                blob.name,
                blob.size,
                ObjectClass.LOG,
                repository=repository.id,
                keys=repository.key_of,
            )
            return peek_link(reader.notes(), blob.name)
        except UNREADABLE:
            return None


def _day(time: datetime) -> str:
    return f"{time.astimezone(UTC):%Y/%m/%d}"


def batch_chains(store: BlobStore, named_runs: frozenset[str]) -> dict[str, dict[str, int]]:
    """Return the names and numbers of the archive batches that follow each backup, keyed by backup ID. Batches that are
    named by date are omitted.
    """
    chains: dict[str, dict[str, int]] = {}
    for blob in batches_in(store.list(object_names.RUNS), named_runs):
        if (batch := object_names.parse_batch(blob.name)) is not None:
            chains.setdefault(f"{batch.lineage}-{batch.root}", {})[blob.name] = batch.number
    return chains
