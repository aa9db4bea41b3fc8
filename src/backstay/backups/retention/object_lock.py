"""Locks the objects of a new point against deletion, and extends the locks if the point has to stay longer than planned.

The end of a lock depends on the class of the object and on the policy (`policy.retention.lock_expiry`). A backup that is
held, or that stays for lack of a proof, is locked for as long as that lasts, and so is its hold. A lock also stops a thief whose
credentials allow deletion. If a storage cannot lock (docs/decisions/0051), nothing is done and the report mentions it. For `lock`
and `extend`, a failure is only a finding, so a backup succeeds without its lock.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta
from itertools import takewhile
from typing import NamedTuple

from backstay import errors
from backstay.blobs.interface import Answer, BlobStore
from backstay.errors.findings import Finding
from backstay.findings.repositories import NOT_LOCKED
from backstay.history.retained import uncompared_points
from backstay.policy.retention.lock_expiry import HOLD_LOCK, MARGIN, lock_until, renewed_lock
from backstay.policy.retention.policy import EXTRA_KEPT, Policy
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import DAMAGE, read_catalogue
from backstay.repository.lineage.manifest import Manifest, RunReference
from backstay.repository.repository import Repository
from backstay.repository.retention import holds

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
    wanted = dict.fromkeys(_root_documents(repository), lock_until("manifest", point.time, policy))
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
    spans = _spans(points, policy)
    for listed, span in list(spans.items()):
        for name in _present_slots(repository, listed):
            spans.setdefault(name, span)
    for name, (start, given, until) in spans.items():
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


def lock_holds(repository: Repository, now: datetime, *, renew_all: bool = False) -> Locked:
    """Lock each active hold and its backups, or renew their locks.

    The hold comes last, so its lock tells whether that is due, unless files were replaced and must be locked `anew`.
    """
    store = repository.store
    if store.features().locks is Answer.NO:
        return Locked(is_supported=False)
    count = 0
    for hold in _active_holds(repository, now):
        name = holds.PREFIX + hold.id
        if until := renewed_lock(None if renew_all else store.locked_until(name), now, HOLD_LOCK, hold.until):
            catalogue = read_catalogue(repository)
            points = [point for point in (*catalogue.points, *catalogue.expired) if point.id in hold.points]
            count += _lock_whole(repository, points, until) + _lock(store, {name: until}).count
    return Locked(count)


def _lock_uncompared(repository: Repository, points: Sequence[Manifest], policy: Policy, now: datetime) -> None:
    """Lock the points that have outlived the policy for lack of a proof. A host may only be late, so the lock begins short."""
    old = [point for point in points[:-1] if lock_until("manifest", point.time, policy) <= now]
    waiting = uncompared_points(repository, read_catalogue(repository)) if old else frozenset()
    for point in (point for point in old if point.id in waiting):
        length = min(HOLD_LOCK, max(MARGIN, now - point.time))
        if until := renewed_lock(repository.store.locked_until(point.where), now, length):
            _lock_whole(repository, [point], until)


def carry_locks(source: Repository, copy: Repository, now: datetime) -> Locked:
    """Lock the backups and the holds of `copy` as long as those of its `source`. Raises the errors of the storages."""

    def is_behind(name: str) -> bool:
        until = source.store.locked_until(name)
        return (
            until is not None and until > now and (copy.store.locked_until(name) or now) < until.replace(microsecond=0)
        )

    catalogue = read_catalogue(copy)
    try:
        if not catalogue.points or (source.store.locked_until(object_names.DESCRIPTION) or now) <= now:
            return Locked()
    except errors.LockUnsupported, errors.StorageDenied:  # such credentials have set no lock either
        return Locked()
    active = _active_holds(copy, now)
    kept = uncompared_points(copy, catalogue).union(*(hold.points for hold in active))
    # Oldest first, and each manifest last: after an interruption, the newest backups are still behind.
    new = takewhile(lambda point: is_behind(point.where), reversed(catalogue.points))
    points = [
        *(point for point in catalogue.points if point.id in kept and is_behind(point.where)),
        *reversed(list(new)),
    ]
    names = [name for point in points for name in (*(file.name for file in point.objects), point.where)]
    count = 0
    for name in dict.fromkeys((*_root_documents(copy), *names, *(holds.PREFIX + hold.id for hold in active))):
        with suppress(errors.BlobNotFound):
            if (until := source.store.locked_until(name)) is not None and until > now:
                copy.store.lock(name, until)
                count += 1
    return Locked(count)


def _active_holds(repository: Repository, now: datetime) -> list[holds.Hold]:
    with suppress(*DAMAGE):  # retention stops, and reports it
        return [hold for hold in holds.read_holds(repository) if hold.is_active(now)]
    return []


def _root_documents(repository: Repository) -> tuple[str, ...]:
    return (object_names.DESCRIPTION, *map(object_names.trust, range(1, repository.trust.number + 1)))


def _present_slots(repository: Repository, listed: str) -> list[str]:
    """If `listed` is a slot: those of its epoch for today's recipients. A manifest lists only the slots of its own time."""
    if (epoch := object_names.slot_epoch(listed)) is None:
        return []
    return [object_names.slot(epoch, recipient.id, recipient.type) for recipient in repository.trust.recipients]


def _lock_whole(repository: Repository, points: Sequence[Manifest], until: datetime) -> int:
    """Lock everything that a restore of `points` needs. A missing object is left to verification."""
    files = [file.name for point in points for file in point.objects]
    files += [name for listed in files for name in _present_slots(repository, listed)]
    count = 0
    for name in dict.fromkeys((*_root_documents(repository), *files, *(point.where for point in points))):
        with suppress(errors.BlobNotFound):
            repository.store.lock(name, until)
            count += 1
    return count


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
            if point.public.extra:
                until = max(until, point.time + EXTRA_KEPT)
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
    """Lock the objects that a new point added, and the hold that it may have caused. A failure is only a finding."""
    return _finding(repository, lambda: lock_point(repository, point, policy, new_runs)) or lock_held(
        repository, point.time
    )


def lock_held(repository: Repository, now: datetime, *, renew_all: bool = False) -> tuple[Finding, ...]:
    """Lock the active holds and their backups. A failure is only a finding."""
    return _finding(repository, lambda: lock_holds(repository, now, renew_all=renew_all))


def lock_again(repository: Repository, point: Manifest, policy: Policy, *, now: datetime) -> tuple[Finding, ...]:
    """Lock all objects of a point of any age, for the time that is left. A failure is only a finding."""
    wanted = dict.fromkeys(_root_documents(repository), lock_until("manifest", point.time, policy))
    wanted |= {name: span.until for name, span in _spans([point], policy).items()}
    return _finding(
        repository, lambda: _lock(repository.store, {name: end for name, end in wanted.items() if end > now})
    )


def lock_copy(source: Repository, copy: Repository, now: datetime) -> tuple[Finding, ...]:
    """Give `copy` the locks of its `source`. A failure is only a finding."""
    return _finding(copy, lambda: carry_locks(source, copy, now))


def extend(repository: Repository, points: Sequence[Manifest], policy: Policy, *, now: datetime) -> tuple[Finding, ...]:
    """Extend those locks of the remaining `points` that end soon. A failure is only a finding."""

    def extend_all() -> Locked:
        extended = extend_locks(repository, points, policy, now=now)
        if extended.is_supported:
            lock_holds(repository, now)
            _lock_uncompared(repository, points, policy, now)
        return extended

    return _finding(repository, extend_all)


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
    return (
        ()
        if done.is_supported
        else (NOT_LOCKED.at(repository.store.location, "this storage does not support object locks"),)
    )
