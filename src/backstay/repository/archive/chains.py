"""Links the files (batches) of the change archive into a chain of consecutive revisions that starts at a backup.

    backup at 100    L(100,140]    L(140,140]    L(140,205]    ...

A chain ends at the first missing, corrupt or forged batch, and `Chain.problem` gives the reason. Later points in time
cannot be restored from these batches.

Up to version 0.10.0, a host started a second chain after the same backup if it had been reverted or had lost the
batches waiting for upload. The two chains may contain different changes at the same revisions, so each can be restored
separately.

A batch signed with a revoked key is accepted in only two cases: the root key confirmed it at the time of revocation, or
an accepted batch follows it. An attacker with the revoked key cannot forge either.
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
    """A sequence of consecutive archive batches. `end` is the last revision, or the backup's revision if there are no batches."""

    batches: tuple[Batch, ...]
    end: int
    problem: errors.BackstayError | None = None
    reach: int = 0
    """The highest revision in any readable batch after the backup. It exceeds `end` if there are changes beyond a gap."""


def read_chains(
    repository: Repository,
    point: Manifest,
    revision: int,
    stored: Sequence[Blob],
    index: BatchIndex,
    is_trusted: Callable[[Batch], bool],
) -> list[Chain]:
    """Open the archive batches in `stored` and link them into chains of consecutive batches. The chains start from the
    backup `point`, whose revision is `revision`.

    See `chains_of` for the order of the result. Storage errors are propagated.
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
        # An incorrect clock may have placed earlier batches in another day's directory.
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
    """Open an archive batch that should follow the backup `point`, or return the error if it is invalid. Storage errors
    are raised.
    """
    try:
        batch = open_batch(repository, blob.name, blob.size)
        if batch.notes.root != point.sequence or batch.notes.is_complete:
            raise damaged(blob.name, f"it does not continue from backup {point.id}")
        writer = repository.trust.writer(batch.notes.writer)
        # Check the batch against the hash in its name if its signing key has been revoked, because that hash is then
        # the only way to authenticate it. Small batches are already in memory, so they are always checked.
        if batch.reader.is_in_memory or writer is None or writer.revoked is not None:
            batch.reader.require_name()
    except UNREADABLE as problem:
        return problem
    return batch


def chains_of(batches: Sequence[Batch], revision: int, problem: errors.BackstayError | None = None) -> list[Chain]:
    """Return every chain of archive batches that starts at `revision`. The most recently written chain is last. If
    there are no chains, return a single empty chain.

    `problem` is the error from a batch that could not be opened. That batch could belong to any chain, so the error is
    attached to all of them.
    """
    by_hash = {batch.sha256: batch for batch in batches}
    problem = problem or _swapped(by_hash)
    paths: dict[str, list[Batch]] = {}
    for last in sorted(by_hash.keys() - {batch.notes.before for batch in batches}):
        path, before = list[Batch](), last
        # Guard against cycles: a batch that was copied over another may refer to itself.
        while before in by_hash and len(path) < len(by_hash):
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
    """Return a sort key that orders the branches of a forked change archive from oldest to newest.

    Time takes priority over revision. After etcd has been reverted, the newer branch may still have a lower revision
    than the older one.
    """
    last_second = next((batch.notes.seconds[-1][0] for batch in reversed(path) if batch.notes.seconds), 0)
    return last_second, path[-1].notes.end, len(path)


def _counting(batches: Sequence[Batch], is_trusted: Callable[[Batch], bool]) -> set[str]:
    """Return the hashes of the trusted batches and of all their predecessors."""
    before = {batch.sha256: batch.notes.before for batch in batches}
    found = set[str]()
    for batch in filter(is_trusted, batches):
        sha256 = batch.sha256
        while sha256 in before and sha256 not in found:
            found.add(sha256)
            sha256 = before[sha256]
    return found


def _continuous(path: Sequence[Batch], revision: int) -> list[Batch]:
    """Return the longest prefix of `path` in which each batch starts where the previous one ends."""
    found = list[Batch]()
    for batch in path:
        if batch.notes.start != revision or batch.notes.end < revision:
            break
        revision = batch.notes.end
        found.append(batch)
    return found


def _swapped(by_hash: Mapping[str, Batch]) -> errors.BackstayError | None:
    """Detect whether one batch has been overwritten with another batch's content, by checking that linked batches have
    consecutive revisions. Return the error, or None.

    Verifying the SHA-256 in each name would also detect this, but would require reading every large batch in full.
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
