"""The last change of each key in the first batches after a backup. That is all that a later state needs of them.

A day has millions of records, but few keys. So each batch is read once, and hashed on the way. The result stands in for hundreds
of batches, and also tells which keys they delete. If there is none, callers merge the batches. `changes_cache.py` keeps
results on the host, and then only the batches after a cached result are unpacked.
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
"""The keys with their last values may take the memory that can be spared, within these limits."""
_FRAME_BYTES = 128 << 10
_LEAST_READERS = 2
_MOST_READERS = 6
"""So many threads read and unpack batches. Each keeps two of them in memory."""
_LEFT_OUT = 8
"""So many of the last batches are left out. Then the state just before a recent accident can use the same result."""
_MOST_MERGED = 24
"""Up to so many batches are merged one by one."""
_MOST_KEPT = 2
_WORTH_CACHING_BYTES = 128 << 20
"""A result is cached if at least this many bytes had to be unpacked for it."""


@dataclass(frozen=True, eq=False)
class LastChanges:
    """`run` has the last record of each key in the `batches`. `deleted` has the keys that they delete, with the last revision."""

    batches: Sequence[str]
    run: RunReader
    deleted: Sequence[tuple[bytes, int]]


_known: WeakKeyDictionary[RunReader, deque[LastChanges | None]] = WeakKeyDictionary()
"""The last results for each opened chain, by its first batch. None is a reading that has given up."""
_in_use: WeakValueDictionary[str, LastChanges] = WeakValueDictionary()
"""The same results by their last batch, whose name has the hash of the whole chain. A command may open a repository twice."""


def are_few(batches: Sequence[Batch]) -> bool:
    """Whether `batches` are best merged one by one."""
    return len(batches) <= _MOST_MERGED


def known_changes(window: Window, revision: int) -> LastChanges | None:
    """An earlier result of `last_changes` that suits the state at `revision`. This reads nothing."""
    newest_first = reversed(_up_to(window, revision)[-_MOST_MERGED - 1 :])
    return next(filter(None, (_in_use.get(batch.reader.name) for batch in newest_first)), None)


def last_changes(repository: Repository, window: Window, revision: int) -> LastChanges | None:
    """Those of most batches of `window` up to `revision`. Raises `ObjectDamaged`, and the errors of the storage.

    None for a few batches, without the Rust extension, if the keys need too much memory, or if a record is unusual. Only the name
    of each batch is proven; the caller must prove the chain (`require_chain_content`).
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
    """The batches that have no record after `revision`."""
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
    cached.frames.clear()  # frees their memory before the result is built
    contents, deleted = changes.finish(_FRAME_BYTES)
    # The cached frames do not show the deletion of a key that was created again.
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
