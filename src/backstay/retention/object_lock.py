"""Locks the objects of a new point against deletion, and extends the locks if the point has to stay longer than planned.

The end of a lock depends on the class of the object and on the policy (`policy.retention.locks`). A lock also stops a thief whose
credentials allow deletion. If a storage cannot lock (docs/decisions/0051), nothing is done and the report mentions it. For `lock`
and `extend`, a failure is only a finding, so a backup succeeds without its lock.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from typing import NamedTuple

from backstay import errors
from backstay.blobs.interface import Answer, BlobStore
from backstay.errors.findings import Finding, Severity, declare
from backstay.policy.retention.lock_expiry import lock_until
from backstay.policy.retention.policy import Policy
from backstay.repository import object_names
from backstay.repository.lineage.manifest import Manifest, RunReference
from backstay.repository.repository import Repository
from backstay.runtime.quick_dataclass import dataclass

NOT_LOCKED = declare(
    "objects-not-locked",
    Severity.WARNING,
    "backstay.toml requires that the storage protects backups against deletion (object lock), but backstay could not lock them.",
    "turn on Object Lock for the S3 bucket. Or remove `lock` from backstay.toml, and protect the backups in another way "
    "(docs/reference/storages.md)",
)

LEAST_LEFT = 0.25
"""A lock is extended when less than this part of its time is left."""

NOT_BEFORE = timedelta(seconds=60)
"""How old an object must be before its lock is extended: some storages set their own lock only a while after the upload."""


@dataclass(frozen=True, slots=True)
class Locked:
    """How many locks were set or extended. `is_supported` is false if the storage cannot lock."""

    count: int = 0
    is_supported: bool = True


class _Span(NamedTuple):
    """The time of the first point that needs an object, the end of the lock for that point, and the latest end for any point."""

    start: datetime
    given: datetime
    until: datetime


def lock_point(
    repository: Repository, point: Manifest, policy: Policy, new_runs: Collection[str] | None = None
) -> Locked:
    """Lock the objects of a new point, its manifest and the public documents.

    If `new_runs` is given, only these runs are locked. Runs of earlier points are locked already, and `extend_locks` extends their
    locks before they end.
    """
    documents = (
        object_names.DESCRIPTION,
        *(object_names.trust(number) for number in range(1, repository.trust.number + 1)),
    )
    wanted = dict.fromkeys(documents, lock_until("manifest", point.time, policy))
    for name, span in _spans([point], policy).items():
        if new_runs is None or name in new_runs or not name.startswith(object_names.RUNS):
            wanted[name] = span.until
    return _lock(repository.store, wanted)


def extend_locks(repository: Repository, points: Iterable[Manifest], policy: Policy, *, now: datetime) -> Locked:
    """Extend the locks of the remaining `points` if less than a quarter of the lock time is left.

    An object stays locked as long as the last point that needs it, however old the object is. The manifests show when the first
    lock of an object ends. Only shortly before that time, the storage is asked for the current lock.
    """
    store = repository.store
    if store.features().locks is Answer.NO:
        return Locked(is_supported=False)
    due: dict[str, datetime] = {}
    for name, (start, given, until) in _spans(points, policy).items():
        if until <= now or given - now >= LEAST_LEFT * (until - start):
            continue
        try:
            blob, before = store.stat(name), store.locked_until(name)
        except errors.LockUnsupported:
            return Locked(is_supported=False)
        except errors.BlobNotFound:
            continue
        if now - blob.modified < NOT_BEFORE or (before is not None and before >= until):
            continue
        if before is None or before - now < LEAST_LEFT * (until - blob.modified):
            due[name] = until
    return _lock(store, due)


def _spans(points: Iterable[Manifest], policy: Policy) -> dict[str, _Span]:
    """How long each object of `points` must be locked."""
    found: dict[str, _Span] = {}
    for point in points:
        objects = [
            (reference.name, reference.kind.label if isinstance(reference, RunReference) else "slot")
            for reference in point.objects
        ]
        for name, kind in (*objects, (point.where, "manifest")):
            until = lock_until(kind, point.time, policy)
            known = found.get(name, _Span(point.time, until, until))
            first = min(known, _Span(point.time, until, until))
            found[name] = _Span(first.start, first.given, max(known.until, until))
    return found


def _lock(store: BlobStore, wanted: Mapping[str, datetime]) -> Locked:
    """Lock as many objects as possible, and then raise the first refusal. Manifests come last (see `lock_earlier`)."""
    count = 0
    refusals = []
    for name in sorted(wanted, key=lambda name: (name.startswith(object_names.MANIFESTS), name)):
        try:
            store.lock(name, wanted[name])
            count += 1
        except (errors.LockUnsupported, errors.StorageDenied, errors.BlobNotFound) as problem:
            refusals.append(problem)
    if refusals and not count and isinstance(refusals[0], errors.LockUnsupported):
        return Locked(is_supported=False)
    if refusals:
        raise refusals[0]
    return Locked(count)


def lock(repository: Repository, point: Manifest, new_runs: Collection[str], policy: Policy) -> tuple[Finding, ...]:
    """Lock the objects that a new point added. A failure is only a finding."""
    return _finding(repository, lambda: lock_point(repository, point, policy, new_runs))


def extend(repository: Repository, points: Sequence[Manifest], policy: Policy, *, now: datetime) -> tuple[Finding, ...]:
    """Extend those locks of the remaining `points` that end soon. A failure is only a finding."""
    return _finding(repository, lambda: extend_locks(repository, points, policy, now=now))


def lock_merged(
    repository: Repository, points: Sequence[Manifest], earlier: Sequence[Manifest], policy: Policy, *, now: datetime
) -> tuple[Finding, ...]:
    """Lock the runs that a merge has added to `points` since they were read as `earlier`. A failure is only a finding."""
    known = _spans(earlier, policy)
    wanted = {
        name: span.until for name, span in _spans(points, policy).items() if name not in known and span.until > now
    }
    return _finding(repository, lambda: _lock(repository.store, wanted))


def lock_earlier(
    repository: Repository, points: Sequence[Manifest], policy: Policy, *, now: datetime
) -> tuple[Finding, ...]:
    """Lock the points before the newest one that were made while locking failed. A failure is only a finding."""

    def lock_missed() -> Locked:
        for point in reversed(points[:-1]):
            wanted = lock_until("manifest", point.time, policy).replace(microsecond=0)
            if wanted <= now or (repository.store.locked_until(point.where) or now) >= wanted:
                break
            spans = _spans([point], policy)
            with suppress(errors.BlobNotFound):  # the slot of a removed recipient; verification reports other losses
                _lock(repository.store, {name: span.until for name, span in spans.items() if span.until > now})
        return Locked()

    return _finding(repository, lock_missed)


def _finding(repository: Repository, step: Callable[[], Locked]) -> tuple[Finding, ...]:
    try:
        done = step()
    except errors.BackstayError as problem:
        return (NOT_LOCKED.at(repository.store.location, str(problem)),)
    return () if done.is_supported else (NOT_LOCKED.at(repository.store.location, "this storage cannot lock objects"),)
