"""The chain of batches that follow a backup: every revision after it, up to the newest in the archive.

    backup at 100    L(100,140]    L(140,140]    L(140,205]    ...

A chain ends where a batch is missing, damaged or forged, and `Chain.problem` has the reason. No later moment can be restored
from these batches.

Up to version 0.10.0, a host that had been reverted or had lost its spool added a second chain after the same backup. The two
branches of such a fork may hold different changes under the same revisions, so each of them is a chain that can be restored.

A batch of a revoked key counts if the root key has confirmed it at the revocation, or if a batch that counts continues it. A thief
with the key can produce neither.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from backstay import errors
from backstay.blobs.interface import Blob
from backstay.blobs.wrappers.prefetch import ahead
from backstay.crypto.object_encryption import damaged
from backstay.repository.archive.batches import Batch, open_batch
from backstay.repository.archive.index import UNREADABLE, BatchIndex
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Repository


class Chain(NamedTuple):
    """Batches in their order. `end` is the last revision, or the revision of the backup if there are no batches."""

    batches: tuple[Batch, ...]
    end: int
    problem: errors.BackstayError | None = None
    reach: int = 0
    """The newest revision in any readable batch after the backup. It is above `end` if changes lie behind a gap."""


def read_chains(
    repository: Repository,
    point: Manifest,
    revision: int,
    stored: Sequence[Blob],
    index: BatchIndex,
    is_trusted: Callable[[Batch], bool],
) -> list[Chain]:
    """Return the chains that the batches `stored` form after `point`, whose revision is `revision`, as `chains_of` does.

    Raises the errors of the storage.
    """
    found, problem, seen = list[Batch](), None, {blob.name for blob in stored}
    while stored:
        known = len(found)
        calls = (partial(checked_batch, repository, point, blob) for blob in stored)
        for call in ahead(calls, repository.store.features().reads_at_once):
            opened = call()
            if isinstance(opened, errors.BackstayError):
                problem = opened
            else:
                found.append(opened)
        # A wrong clock may have put earlier batches into the folder of another day.
        lacking = {batch.notes.before for batch in found[known:]} - {batch.sha256 for batch in found} - {""}
        stored = [blob for blob in map(index.dated, sorted(lacking)) if blob is not None and blob.name not in seen]
        seen.update(blob.name for blob in stored)
    counting = _counting(found, is_trusted)
    refused = [batch.reader.name for batch in found if batch.sha256 not in counting]
    if refused and problem is None:
        problem = errors.WriterRevoked(f"`{min(refused)}` is signed by a revoked key", where=min(refused))
    reach = max((batch.notes.end for batch in found), default=revision)
    chains = chains_of([batch for batch in found if batch.sha256 in counting], revision, problem)
    return [chain._replace(reach=reach) for chain in chains]


def checked_batch(repository: Repository, point: Manifest, blob: Blob) -> Batch | errors.BackstayError:
    """Open a batch that is stored as one of `point`, or return why that fails. Raises the errors of the storage."""
    try:
        batch = open_batch(repository, blob.name, blob.size)
        if batch.notes.root != point.sequence or batch.notes.is_complete:
            raise damaged(blob.name, f"it does not continue from backup {point.id}")
        writer = repository.trust.writer(batch.notes.writer)
        # Only the hash in its name proves the batch of a revoked key. For a small batch the check costs no request.
        if batch.reader.is_in_memory or writer is None or writer.revoked is not None:
            batch.reader.require_name()
    except UNREADABLE as problem:
        return problem
    return batch


def chains_of(batches: Sequence[Batch], revision: int, problem: errors.BackstayError | None = None) -> list[Chain]:
    """Return every chain that starts at `revision`, with the most recently written one last, or else one empty chain.

    `problem` is the error of a batch that could not be opened. All chains get it, because that batch may belong to any of them.
    """
    by_hash = {batch.sha256: batch for batch in batches}
    problem = problem or _swapped(by_hash)
    paths: dict[str, list[Batch]] = {}
    for last in sorted(by_hash.keys() - {batch.notes.before for batch in batches}):
        path, before = list[Batch](), last
        while before in by_hash and len(path) < len(by_hash):  # a batch that was copied over another may follow itself
            path.append(by_hash[before])
            before = path[-1].notes.before
        path.reverse()
        if before:
            problem = problem or errors.ObjectMissing(
                f"the change archive has a gap: the file ending in `-{before}` is missing",
                where=path[0].reader.name,
            )
        elif path := _continuous(path, revision):
            paths[path[-1].sha256] = path
    continued = {batch.notes.before for path in paths.values() for batch in path}
    branches = sorted((path for last, path in paths.items() if last not in continued), key=_recency)
    return [Chain(tuple(path), path[-1].notes.end, problem) for path in branches] or [Chain((), revision, problem)]


def _recency(path: Sequence[Batch]) -> tuple[int, int, int]:
    """Order the branches of a fork by time first, because a reverted etcd may not have reached its old revision yet."""
    last_second = next((batch.notes.seconds[-1][0] for batch in reversed(path) if batch.notes.seconds), 0)
    return last_second, path[-1].notes.end, len(path)


def _counting(batches: Sequence[Batch], is_trusted: Callable[[Batch], bool]) -> set[str]:
    """The hashes of the trusted batches, and of the batches before them."""
    before = {batch.sha256: batch.notes.before for batch in batches}
    found = set[str]()
    for batch in filter(is_trusted, batches):
        sha256 = batch.sha256
        while sha256 in before and sha256 not in found:
            found.add(sha256)
            sha256 = before[sha256]
    return found


def _continuous(path: Sequence[Batch], revision: int) -> list[Batch]:
    """The first batches of `path`, as long as each begins where the one before it ends."""
    found = list[Batch]()
    for batch in path:
        if batch.notes.start != revision or batch.notes.end < revision:
            break
        revision = batch.notes.end
        found.append(batch)
    return found


def _swapped(by_hash: Mapping[str, Batch]) -> errors.BackstayError | None:
    """The error of a batch that has the content of another batch; None if there is none.

    The SHA-256 in a name would prove this too, but then every large batch would have to be read completely.
    """
    for batch in by_hash.values():
        previous = by_hash.get(batch.notes.before)
        if previous is not None and (previous is batch or previous.notes.end != batch.notes.start):
            names_of_both = " or ".join(sorted({f"`{previous.reader.name}`", f"`{batch.reader.name}`"}))
            return errors.ChainBroken(
                f"the change archive is inconsistent because the content of {names_of_both} has been replaced",
                where=batch.reader.name,
            )
    return None
