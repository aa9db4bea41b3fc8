"""The chain of batches that follow a backup: every revision after it, up to the newest in the archive.

    backup at 100    L(100,140]    L(140,140]    L(140,205]    ...

Several hosts may follow the same backup, each with batches of its own; the longest chain counts. A chain ends where a
batch is missing, damaged or forged. No moment between the end of the chain and the next backup can be restored.
`Chain.problem` has the reason.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from functools import partial
from typing import NamedTuple

from backstay import errors
from backstay.blobs.contract import Blob
from backstay.blobs.wrappers.ahead import ahead
from backstay.crypto.sealing import ObjectClass
from backstay.repository import names
from backstay.repository.archive.batches import Batch, open_batch
from backstay.repository.lineage.catalogue import BROKEN
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Repository

_SLACK = timedelta(minutes=10)
"""The clocks of the storage and of the host may differ by this much."""


class Chain(NamedTuple):
    """Batches in their order. `end` is the last revision, or the revision of the backup if there are no batches."""

    batches: tuple[Batch, ...]
    end: int
    problem: errors.BackstayError | None = None


def read_chain(
    repository: Repository, point: Manifest, revision: int, stored: Iterable[Blob], until: datetime | None = None
) -> Chain:
    """The batches that follow `point`, whose revision is `revision`. `stored` are the objects that `batches_in` returns.

    Batches stored after `until` are not read. Raises `KEY_UNAVAILABLE` and the errors of the storage.
    """
    begin, end = point.time - _SLACK, None if until is None else until + _SLACK
    wanted = [each for each in stored if each.modified >= begin and (end is None or each.modified <= end)]
    calls = (partial(_opened, repository, each) for each in wanted if each.name.split("/")[1] == point.lineage)
    found, problem = list[Batch](), None
    for call in ahead(calls, repository.store.features().reads_at_once):
        opened = call()
        if isinstance(opened, errors.BackstayError):
            problem = opened
        elif opened.notes.root == point.sequence and not opened.notes.is_complete:
            found.append(opened)
    return longest(found, revision, problem)


def batches_in(stored: Iterable[Blob], named: frozenset[str]) -> Sequence[Blob]:
    """The batches among `stored` objects. `named` are the runs that manifests name; these are not batches."""
    return [each for each in stored if is_log(each.name) and each.name not in named]


def is_log(name: str) -> bool:
    """Whether `name` is the name of a run of class `log`."""
    return f"/{ObjectClass.LOG.label}/" in name and names.is_run(name)


def newest_batch(repository: Repository, points: Sequence[Manifest]) -> datetime | None:
    """When the newest batch after `points` was stored, by the clock of the storage; None without a batch. Needs no identity."""
    if not points:
        return None
    named = frozenset(run.name for point in points for run in point.runs)
    stored = repository.store.list(f"{names.RUNS}{points[-1].lineage}/{ObjectClass.LOG.label}/")
    return max((each.modified for each in batches_in(stored, named)), default=None)


def longest(batches: Sequence[Batch], revision: int, problem: errors.BackstayError | None = None) -> Chain:
    """The chain from `revision` with the highest end. `problem` is the error of a batch that could not be opened."""
    by_hash = {each.sha256: each for each in batches}
    best = Chain((), revision, problem or _swapped(by_hash))
    for last in by_hash.keys() - {each.notes.before for each in batches}:
        path, before = list[Batch](), last
        while before in by_hash and len(path) < len(
            by_hash
        ):  # a batch that was copied over another one may follow itself
            path.append(by_hash[before])
            before = path[-1].notes.before
        path.reverse()
        if before:
            missing = errors.OBJECT_MISSING.error(
                f"the archive has a gap: the file whose name ends with `-{before}` is missing",
                where=path[0].reader.name,
            )
            best = best._replace(problem=best.problem or missing)
            continue
        path = _continuous(path, revision)
        if path and (path[-1].notes.end, len(path)) > (best.end, len(best.batches)):
            best = Chain(tuple(path), path[-1].notes.end, best.problem)
    return best


def _continuous(path: Sequence[Batch], revision: int) -> list[Batch]:
    """The first batches of `path`, as long as each begins where the one before it ends."""
    found = list[Batch]()
    for each in path:
        if each.notes.start != revision or each.notes.end < revision:
            break
        revision = each.notes.end
        found.append(each)
    return found


def _swapped(by_hash: Mapping[str, Batch]) -> errors.BackstayError | None:
    """The error of a batch that has the content of another batch; None if there is none.

    The SHA-256 in a name would prove this too, but then every batch would have to be read completely.
    """
    for each in by_hash.values():
        previous = by_hash.get(each.notes.before)
        if previous is not None and (previous is each or previous.notes.end != each.notes.start):
            names_of_both = " or ".join(sorted({f"`{previous.reader.name}`", f"`{each.reader.name}`"}))
            return errors.CHAIN_BROKEN.error(
                f"the archive has a gap: somebody replaced {names_of_both} with another file", where=each.reader.name
            )
    return None


def _opened(repository: Repository, blob: Blob) -> Batch | errors.BackstayError:
    try:
        batch = open_batch(repository, blob.name, blob.size)
        writer = repository.trust.writer(batch.notes.writer)
        if writer is None or writer.revoked is not None:
            return errors.SIGNATURE_WRONG.error(f"`{blob.name}` is signed by a revoked key", where=blob.name)
        return batch
    except errors.BackstayError as problem:
        if problem.kind not in (*BROKEN, errors.OBJECT_MISSING):
            raise
        return problem
