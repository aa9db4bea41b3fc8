"""Finds the last revision before a mass deletion, using the history in a database or change archive."""

import re
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice, pairwise

from backstay.formats.deletion_timestamp import is_terminating
from backstay.formats.kubernetes_storage import is_of_pod
from backstay.history.fingerprint import Fingerprint, KeyKind, is_counted, keys_of_pods, seek_counted
from backstay.history.key_loss import has_fallen
from backstay.policy.key_loss import PAUSE_SECONDS
from backstay.sources.repository.source import RepositorySource
from backstay.sources.selection import Selection
from backstay.sources.source import Source
from backstay.text.values import Revision

_CASCADING = re.compile(rb"/(namespaces|customresourcedefinitions)/[^/]+$")
_NEARLY_ALL = 0.9

Life = tuple[int, int]
"""The lifetime of a key, as the revisions at which it was created and deleted."""


def revision_before_deletion(source: Source, state: Fingerprint, since: int, max_key_loss: float) -> int | None:
    """Return the last revision before a mass deletion, searching from revision `since`. The deletion may span many
    revisions. Return None if too few keys were deleted to count as a mass deletion.

    `state` is the fingerprint (revisions and hashes) of `source`. Read errors are propagated.
    """
    start = Revision(max(since, source.compact_revision, 1))
    if not may_have_mass_deletion(state, start, max_key_loss):
        return None
    allowed = _allowed_loss(state, max_key_loss)
    if isinstance(source, RepositorySource) and _count_deleted(source, start) <= allowed:
        return None
    seconds = source.point.seconds if isinstance(source, RepositorySource) else {}
    revision, most = last_state(_lives_of_deleted_keys(source, start), seconds)
    return revision if most > allowed else None


def revision_before_fall(archive: RepositorySource, since: Revision, max_key_loss: float) -> int | None:
    """Find a mass deletion in the change archive and return the last revision before it. This reads the archive itself
    and does not need a stored summary of the data (fingerprint).

    Return None unless the key count dropped by more than `max_key_loss` after revision `since`.
    """
    deleted = _count_deleted(archive, since)
    if not deleted:
        return None
    # Stop counting once there are so many keys that the deleted fraction must be below `max_key_loss`.
    enough = int(deleted / max_key_loss) + 1
    backed_up = set(islice(_counted_keys(archive, since), enough))
    if len(backed_up) == enough:
        return None
    before = backed_up - keys_of_pods(archive, since)
    after = set(_counted_keys(archive, archive.revision)) - keys_of_pods(archive)
    if not has_fallen(len(before), len(after), max_key_loss):
        return None
    revision, most = last_state(_lives_of_deleted_keys(archive, since), archive.point.seconds)
    return revision if most else None


def last_state(lives: Sequence[Life], seconds: Mapping[int, int]) -> tuple[int, int]:
    """Return the revision just before a mass deletion, and the largest number of the deleted keys (`lives`) that
    existed at the same time. `seconds` maps times to archived revisions.

    If nearly all of the keys were deleted in one burst, the revision before that burst is returned. Deletions outside
    the burst are treated as routine, because going back far enough to undo them would discard hours of writes.
    """
    revision, most = _revision_with_most(lives)
    for fall in _split_at_pauses(lives, seconds):
        beginning, keys = _revision_with_most(fall)
        if keys >= _NEARLY_ALL * most and beginning >= revision:
            return beginning, most
    return revision, most


def _split_at_pauses(lives: Sequence[Life], seconds: Mapping[int, int]) -> Iterator[list[Life]]:
    """Split the deleted keys into bursts, in deletion order. A new burst starts when more than `PAUSE_SECONDS` pass
    between two deletions.

    Each item in `lives` holds the revisions at which a key was written and deleted. `seconds` maps times to revisions.
    """
    times = sorted(seconds, key=lambda second: (seconds[second], second))
    revisions = [seconds[second] for second in times]
    ordered = sorted(lives, key=lambda life: life[1])
    fall = ordered[:1]
    for (_, previous), (written, deleted) in pairwise(ordered):
        between = times[bisect_left(revisions, previous) : bisect_left(revisions, deleted)]
        if between and between[-1] - between[0] > PAUSE_SECONDS:
            yield fall
            fall = []
        fall.append((written, deleted))
    yield fall


def _revision_with_most(lives: Iterable[Life]) -> tuple[int, int]:
    """Find the revision at which the largest number of the keys in `lives` existed at once, and return that revision
    and the number. If several revisions tie, the last one is used.
    """
    changes: Counter[int] = Counter()
    for created, deleted in lives:
        changes[created] += 1
        changes[deleted] -= 1
    existing = most = best = 0
    for revision in sorted(changes):
        if existing >= most:
            most = existing
            best = revision - 1
        existing += changes[revision]
    return best, most


def may_have_mass_deletion(state: Fingerprint, since: int, max_key_loss: float) -> bool:
    """Check whether a mass deletion may have occurred after revision `since`. Return False if the summary of etcd's
    data (`state`) shows that too few keys were deleted.
    """
    assert state.records is not None
    if since >= state.revision:
        return False
    deletions = sum(mark & 1 for mark in state.records.marks[bisect_right(state.records.mains, since) :])
    return since < state.compact_revision or deletions > _allowed_loss(state, max_key_loss)


def _count_deleted(archive: RepositorySource, start: Revision) -> int:
    """Return an upper bound on the number of keys deleted after revision `start`. Only keys that count towards the
    `max_key_loss` limit are included. This is fast even for a day's change archive with millions of records.
    """
    return sum(is_counted(key, 0) for key in archive.deleted_keys(Revision(start + 1), seek_counted))


def _counted_keys(source: Source, revision: Revision) -> Iterator[bytes]:
    entries = source.keys(Selection(seek=seek_counted), revision, sizes=False)
    return (entry.key for entry in entries if is_counted(entry.key, entry.lease))


def _allowed_loss(state: Fingerprint, max_key_loss: float) -> float:
    """Return the number of keys that can be deleted without counting as a mass deletion.

    The threshold is based on the current key count, so that a few short-lived keys in a new database are not reported.
    """
    assert state.keys is not None
    if state.counted_keys is None:
        return max_key_loss * state.keys.count(KeyKind.USER)
    return max_key_loss * sum(state.keys.resources_without_pods().values())


def _lives_of_deleted_keys(source: Source, start: Revision) -> list[Life]:
    """Return, for each deleted key, the revisions at which it was last created and deleted. Only keys that count
    towards the `max_key_loss` limit are included.
    """
    counted = Selection(seek=seek_counted)
    of_pods = keys_of_pods(source, start)
    existing: dict[bytes, int] = {
        entry.key: entry.create_revision
        for entry in source.keys(counted, start, sizes=False)
        if is_counted(entry.key, entry.lease) and entry.key not in of_pods
    }
    deleted: dict[bytes, Life] = {}
    for revision, item in source.records(counted, Revision(start + 1)):
        created = existing.pop(item.key, None)
        # Treat a Terminating namespace or CRD as deleted, because Kubernetes would delete its objects again after a
        # restore.
        if revision.tombstone or (_CASCADING.search(item.key) and is_terminating(item)):
            if created is not None:
                deleted[item.key] = (created, revision.main)
            continue
        deleted.pop(item.key, None)
        if is_counted(item.key, item.lease) and not is_of_pod(item.value):
            existing[item.key] = item.create_revision
    return list(deleted.values())
