"""Apply object locks to the files of a new backup, and extend the locks if the backup must be kept longer than planned.
The locks protect the backup even from an attacker whose credentials allow deletion.

A lock's expiry depends on the object type and the retention policy (see `policy.retention.lock_expiry`). A backup also
stays locked for as long as it is on hold or has not been compared with a later backup to check for data loss. The hold
itself stays locked too.

If the storage does not support locks (docs/decisions/0051), this is reported and nothing is locked. `lock` and `extend`
report failures as findings, so a backup succeeds even if it cannot be locked.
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
"""An object lock is extended when less than this fraction of its duration remains."""

NOT_BEFORE = timedelta(seconds=60)
"""The minimum age of an object before its lock is extended, because some storage services apply their own lock a short
time after the upload.
"""


@dataclass(frozen=True, slots=True)
class Locked:
    """The number of object locks that were set or extended. `is_supported` is false if the storage does not support
    object locks.
    """

    count: int = 0
    is_supported: bool = True


class _Span(NamedTuple):
    """The period for which a repository object must be locked against deletion.

    * `start`: the time of the first backup that needs the object.
    * `given`: the lock expiry time that this first backup requires.
    * `until`: the latest lock expiry time that any backup requires.
    """

    start: datetime
    given: datetime
    until: datetime


def lock_point(
    repository: Repository, point: Manifest, policy: Policy, new_runs: Collection[str] | None = None
) -> Locked:
    """Apply object locks to a new backup's files and manifest, and to the repository's description and lists of trusted
    keys.

    If `new_runs` is given, it lists the data files that this backup added, and other data files are skipped. Those
    files were locked with earlier backups, and `extend_locks` extends their locks before they expire.
    """
    wanted = dict.fromkeys(_root_documents(repository), lock_until("manifest", point.time, policy))
    for name, span in _spans([point], policy).items():
        if new_runs is None or name in new_runs or not name.startswith(object_names.RUNS):
            wanted[name] = span.until
    return _lock(repository.store, wanted)


def extend_locks(repository: Repository, points: Iterable[Manifest], policy: Policy, *, now: datetime) -> Locked:
    """Extend the object locks of the retained backups if less than a quarter of the lock period remains.

    A file that several backups share stays locked for as long as any of them requires, however old the file is.

    To save requests, each lock's initial expiry is computed from the backup manifests. The storage is queried for the
    actual expiry only when that time is near or has passed.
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
    """Set or renew the object locks on each active retention hold and on the backups that it protects.

    The hold's file is locked last, so its lock alone shows whether the backups need to be locked again. Set `renew_all`
    to lock everything regardless, which is necessary after files have been replaced.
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
    """Extend the object locks of expired backups that must be kept until a later backup is compared with them to check
    for data loss. The first extensions are short, because the check may only be delayed.
    """
    old = [point for point in points[:-1] if lock_until("manifest", point.time, policy) <= now]
    waiting = uncompared_points(repository, read_catalogue(repository)) if old else frozenset()
    for point in (point for point in old if point.id in waiting):
        length = min(HOLD_LOCK, max(MARGIN, now - point.time))
        if until := renewed_lock(repository.store.locked_until(point.where), now, length):
            _lock_whole(repository, [point], until)


def carry_locks(source: Repository, copy: Repository, now: datetime) -> Locked:
    """Lock the backups and holds in the replica `copy` for as long as in `source`. Most storage errors are propagated."""

    def is_behind(name: str) -> bool:
        until = source.store.locked_until(name)
        return (
            until is not None and until > now and (copy.store.locked_until(name) or now) < until.replace(microsecond=0)
        )

    catalogue = read_catalogue(copy)
    try:
        if not catalogue.points or (source.store.locked_until(object_names.DESCRIPTION) or now) <= now:
            return Locked()
    except errors.LockUnsupported, errors.StorageDenied:
        # If these credentials cannot read object locks, they will not have set any, so there are none to copy.
        return Locked()
    active = _active_holds(copy, now)
    kept = uncompared_points(copy, catalogue).union(*(hold.points for hold in active))
    # Lock the oldest backups first, and each backup's manifest after its data files. If this is interrupted, the next
    # run can then still detect which backups remain to be locked.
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
    with suppress(*DAMAGE):  # Retention stops and reports a corrupt hold.
        return [hold for hold in holds.read_holds(repository) if hold.is_active(now)]
    return []


def _root_documents(repository: Repository) -> tuple[str, ...]:
    return (object_names.DESCRIPTION, *map(object_names.trust, range(1, repository.trust.number + 1)))


def _present_slots(repository: Repository, listed: str) -> list[str]:
    """Return the names of the key slots that the current recipients need for one data key. A key slot is a copy of a
    data key, encrypted to one recipient.

    A manifest lists only the slots that existed when it was written, and recipients may have been added since. `listed`
    is an object name from a manifest and identifies the data key. If it is not the name of a key slot, the result is
    empty.
    """
    if (epoch := object_names.slot_epoch(listed)) is None:
        return []
    return [object_names.slot(epoch, recipient.id, recipient.type) for recipient in repository.trust.recipients]


def _lock_whole(repository: Repository, points: Sequence[Manifest], until: datetime) -> int:
    """Lock every object needed to restore the backups in `points`. Missing objects are skipped because verification
    reports them.
    """
    files = [file.name for point in points for file in point.objects]
    files += [name for listed in files for name in _present_slots(repository, listed)]
    count = 0
    for name in dict.fromkeys((*_root_documents(repository), *files, *(point.where for point in points))):
        with suppress(errors.BlobNotFound):
            repository.store.lock(name, until)
            count += 1
    return count


def _spans(points: Iterable[Manifest], policy: Policy) -> dict[str, _Span]:
    """Return the required lock period for each object of the backups in `points`."""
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
    """Apply the object locks in `wanted`. If a lock is refused or an object is missing, lock the remaining objects and
    then raise the first error. If the storage does not support object locks, the result reports this and no error is
    raised.

    Manifests are locked last because `lock_earlier` relies on their locks.
    """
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
    """Apply object locks to the files that a new backup added to the repository. If the backup caused a retention hold,
    lock that too. Failures are returned as findings instead of being raised.
    """
    return _finding(repository, lambda: lock_point(repository, point, policy, new_runs)) or lock_held(
        repository, point.time
    )


def lock_held(repository: Repository, now: datetime, *, renew_all: bool = False) -> tuple[Finding, ...]:
    """Apply object locks to the active retention holds and to the backups that they protect. Failures are returned as
    findings instead of being raised.
    """
    return _finding(repository, lambda: lock_holds(repository, now, renew_all=renew_all))


def lock_again(repository: Repository, point: Manifest, policy: Policy, *, now: datetime) -> tuple[Finding, ...]:
    """Lock all objects of an existing backup for the remainder of their lock period. Failures are returned as findings."""
    wanted = dict.fromkeys(_root_documents(repository), lock_until("manifest", point.time, policy))
    wanted |= {name: span.until for name, span in _spans([point], policy).items()}
    return _finding(
        repository, lambda: _lock(repository.store, {name: end for name, end in wanted.items() if end > now})
    )


def lock_copy(source: Repository, copy: Repository, now: datetime) -> tuple[Finding, ...]:
    """Apply the object locks of `source` to the replica `copy`. Failures are returned as findings."""
    return _finding(copy, lambda: carry_locks(source, copy, now))


def extend(repository: Repository, points: Sequence[Manifest], policy: Policy, *, now: datetime) -> tuple[Finding, ...]:
    """Extend any object locks on the retained backups that expire soon. Failures are returned as findings."""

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
    """Apply object locks to the new data files that were created by merging older files. `points` and `earlier` are the
    same backups after and before the merge. Failures are returned as findings.
    """
    known = _spans(earlier, policy)
    wanted = {
        name: span.until for name, span in _spans(points, policy).items() if name not in known and span.until > now
    }
    return _finding(repository, lambda: _lock(repository.store, wanted))


def lock_earlier(
    repository: Repository, points: Sequence[Manifest], policy: Policy, *, now: datetime
) -> tuple[Finding, ...]:
    """Lock earlier backups that were taken while locking was failing. Failures are returned as findings."""

    def lock_missed() -> Locked:
        for point in reversed(points[:-1]):
            wanted = lock_until("manifest", point.time, policy).replace(microsecond=0)
            if wanted <= now or (repository.store.locked_until(point.where) or now) >= wanted:
                break
            spans = _spans([point], policy)
            # The key slot of a removed recipient may be missing. Other missing files are reported by verification.
            with suppress(errors.BlobNotFound):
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
