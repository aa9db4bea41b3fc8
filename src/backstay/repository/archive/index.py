"""Finds the batches that follow a backup, by their names. Modification times are never used: copies and wrong clocks change them.

The name of a batch tells its backup. Version 0.2 put a day there instead, and only the notes of such a *dated* batch tell its
backup. A repository can have hundreds of thousands of them, so only the days from the backup to the next one are read. A few
batches of every other day are read as a sample, because the clock of the follower may have been wrong.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from functools import cached_property, partial
from typing import NamedTuple

from backstay import errors
from backstay.blobs.interface import Blob
from backstay.blobs.wrappers.prefetch import ahead
from backstay.crypto.object_encryption import ObjectClass
from backstay.repository import object_names
from backstay.repository.archive.notes import Link, peek_link
from backstay.repository.lineage.catalogue import DAMAGE
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Repository
from backstay.repository.run.reader import RunReader

UNREADABLE = (*DAMAGE, errors.KeyUnavailable)
"""Errors that concern one batch, and not the connection to the storage."""
_SAMPLE = 16
_LOG = f"/{ObjectClass.LOG.label}/"


class NamedEnd(NamedTuple):
    """How far the batches of a backup reach according to their names. `missing` is the number of the first missing batch, or 0."""

    second: int
    missing: int


def batches_in(stored: Iterable[Blob], named: frozenset[str]) -> Sequence[Blob]:
    """The batches among `stored` objects. `named` are the runs that manifests name; these are not batches."""
    return [blob for blob in stored if is_log(blob.name) and blob.name not in named]


def is_log(name: str) -> bool:
    """Whether `name` is the name of a run of class `log`."""
    return _LOG in name and object_names.is_run(name)


class BatchIndex:
    """The stored `batches` of one lineage. The methods raise the errors of the storage."""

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
        """Whether the lineage has no batches."""
        return not self._numbered and not self._days

    def may_follow(self, point: Manifest) -> bool:
        """Whether `following` may find a batch. Needs no identity."""
        return point.sequence in self._numbered or bool(self._days)

    def following(self, point: Manifest, until: datetime) -> list[Blob]:
        """The batches that follow `point`. `until` is the time at which they presumably end.

        Unreadable dated batches of these days are included, because they may follow it.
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
        """The dated batch with this hash in its name, whatever its day is."""
        return self._by_hash.get(sha256)

    def last_of(self, point: Manifest) -> list[Blob]:
        """The batches with the highest number after `point`. Dated batches have no number."""
        own = self._numbered.get(point.sequence, ())
        highest = max((parts.number for parts, _ in own), default=0)
        return [blob for parts, blob in own if parts.number == highest]

    def named_end(self, point: Manifest) -> NamedEnd | None:
        """The end of the chain after `point`, for a reader without a key; None if no name refers to `point`."""
        seconds = {parts.number: parts.second for parts, _ in self._numbered.get(point.sequence, ())}
        if not seconds:
            return None
        number, second = min(seconds) if self._days else 1, 0  # the chain may begin with dated batches
        while number in seconds:
            number, second = number + 1, seconds[number] or second
        return NamedEnd(second, number if number < max(seconds) else 0)

    @property
    def dated_arrival(self) -> datetime | None:
        """When the storage received the last dated batch. It proves nothing, but a reader without a key can learn no more."""
        return max((blob.modified for blobs in self._days.values() for blob in blobs), default=None)

    def links_of(self, batches: Sequence[Blob]) -> dict[str, Link | None]:
        """The link of each of `batches` to its backup, by name; None for a dated batch that cannot be read."""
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
        """The links of some batches of each day. Their names begin with random digits, so the first ones are a fair sample."""
        return {day: set(self.links_of(blobs[:_SAMPLE]).values()) for day, blobs in self._days.items()}

    @cached_property
    def _by_hash(self) -> dict[str, Blob]:
        return {blob.name.rpartition("-")[2]: blob for blobs in self._days.values() for blob in blobs}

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
