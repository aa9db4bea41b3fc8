"""Condenses the archive batches after a backup into the last change to each key and a list of the deleted keys. This is
all that a restore to a later point in time needs from those batches.

A day of changes may have millions of records but few distinct keys, so the condensed form can replace hundreds of
batches. Each batch is read only once and is hashed in the same pass.

If the batches cannot be condensed, callers merge them instead. `changes_cache.py` may cache the result on the host, so
that only newer batches have to be decoded next time.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from weakref import WeakKeyDictionary, WeakValueDictionary

from backstay.blobs.wrappers.prefetch import ahead
from backstay.durable.room import spare_memory
from backstay.repository.archive.batches import Batch
from backstay.repository.archive.windows import Window
from backstay.repository.repository import Repository
from backstay.repository.run.reader import MemoryRun, RunReader
from backstay.runtime import native
lazy from backstay.repository.archive.changes_cache import CachedChanges, ChangesCache

_LEAST_BYTES = 48 << 20
_MOST_BYTES = 256 << 20
"""The maximum memory for the keys and their latest values. The actual limit is the host's spare memory, clamped between
`_LEAST_BYTES` and this value.
"""
_FRAME_BYTES = 128 << 10
_LEAST_READERS = 2
_MOST_READERS = 6
"""The maximum number of threads that read and decode archive batches. Each thread keeps two batches in memory."""
_LEFT_OUT = 8
"""The number of most recent archive batches that are left out when the last change to each key is computed. Leaving
them out lets the result be reused for a restore to just before a recent incident.
"""
_MOST_MERGED = 24
"""The maximum number of archive batches that are merged one by one. With more batches, the last change to each key is
computed first if possible.
"""
_MOST_KEPT = 2
_WORTH_CACHING_BYTES = 128 << 20
"""A result is cached if at least this many bytes had to be unpacked for it."""


@dataclass(frozen=True, eq=False)
class LastChanges:
    """The net result of several consecutive files (batches) of the change archive.

    `run` contains the latest record of each key. `deleted` lists each deleted key with the revision at which it was
    last deleted.
    """

    batches: Sequence[str]
    run: RunReader
    deleted: Sequence[tuple[bytes, int]]


_known: WeakKeyDictionary[RunReader, deque[LastChanges | None]] = WeakKeyDictionary()
"""The most recent results of `last_changes` for each open chain of archive batches, keyed by the chain's first batch. A
None entry records a failed attempt, so that it is not repeated.
"""
_in_use: WeakValueDictionary[str, LastChanges] = WeakValueDictionary()
"""The cached results, keyed by the name of the last batch that each one includes. That name contains a hash that
identifies the whole chain of batches, so a result can be reused when a command opens a repository twice.
"""


def are_few(batches: Sequence[Batch]) -> bool:
    """Check whether there are few enough `batches` to merge them individually."""
    return len(batches) <= _MOST_MERGED


def known_changes(window: Window, revision: int) -> LastChanges | None:
    """Return a cached result of `last_changes` that can be reused to restore `revision`, or None if there is none. This
    does not read from storage.
    """
    newest_first = reversed(_up_to(window, revision)[-_MOST_MERGED - 1 :])
    return next(filter(None, (_in_use.get(batch.reader.name) for batch in newest_first)), None)


def last_changes(repository: Repository, window: Window, revision: int) -> LastChanges | None:
    """Return the last change to each key in the archive batches of `window`, up to `revision`. The last few batches may
    be left out. Raises `ObjectDamaged` or a storage error.

    Returns None if there are only a few batches, the Rust extension is unavailable, the keys need too much memory or a
    record is unsupported.

    Each batch is verified only against the hash in its name. The caller must verify the whole chain with
    `require_chain_content`.
    """
    batches = _up_to(window, revision)
    if native.absent is not None or are_few(batches):
        return None
    results = _known.setdefault(batches[0].reader, deque(maxlen=_MOST_KEPT))
    found = known_changes(window, revision)
    if found is None and None not in results:
        found = _read(repository, batches[:-_LEFT_OUT])
    if found is not None:
        _in_use[found.batches[-1]] = found
    if found not in results:
        results.append(found)
    return found


def _up_to(window: Window, revision: int) -> Sequence[Batch]:
    """Return the batches in `window` that end at or before `revision`."""
    return window.batches[: bisect_right(window.batches, revision, key=lambda batch: batch.notes.end)]


def _read(repository: Repository, batches: Sequence[Batch]) -> LastChanges | None:
    cache = None if repository.changes_cache is None else ChangesCache(repository.changes_cache)
    cached = (cache and cache.longest(batches)) or CachedChanges(0, [], [])
    covered = batches[: cached.batches]
    later = batches[cached.batches :]
    reads_at_once = repository.store.features().reads_at_once
    for authenticate in ahead((batch.reader.authenticate for batch in covered), reads_at_once):
        authenticate()
    changes = native.extension.LastChanges(min(max(spare_memory(), _LEAST_BYTES), _MOST_BYTES))
    calls = (partial(_frames_of, batch) for batch in reversed(later))
    for call in ahead(calls, min(max(reads_at_once, _LEAST_READERS), _MOST_READERS)):
        batch, frames = call()
        if batch.reader.footer.vanished or not changes.add_run(frames, batch.notes.start, batch.notes.end):
            return None
    first = batches[0].notes
    if covered and not changes.add_run(cached.frames, first.start, covered[-1].notes.end):
        return None
    cached.frames.clear()  # Free the cached frames before the result is built.
    contents, deleted = changes.finish(_FRAME_BYTES)
    # Add the deletions from the cache. They cannot be derived from the cached records, which do not show that a key was
    # deleted if it was later recreated.
    deleted = sorted((dict(cached.deleted) | dict(deleted)).items())
    if cache is not None and _unpacked_bytes(later) >= _WORTH_CACHING_BYTES:
        cache.add(batches, CachedChanges(len(batches), [(content, items) for content, items, *_ in contents], deleted))
    name = f"the changes up to {batches[-1].reader.name}"
    run = MemoryRun(name, first.lineage, first.start, batches[-1].notes.end, contents)
    return LastChanges([batch.reader.name for batch in batches], run, deleted)


def _unpacked_bytes(batches: Sequence[Batch]) -> int:
    return sum(frame.unpacked for batch in batches for frame in batch.reader.footer.frames)


def _frames_of(batch: Batch) -> tuple[Batch, list[tuple[bytes, int]]]:
    return batch, batch.reader.proven_frames()
