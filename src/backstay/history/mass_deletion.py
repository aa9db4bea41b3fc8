"""Finds the last revision before a mass deletion in the history of a store or of an archive."""

from __future__ import annotations

import re
from bisect import bisect_right
from collections import Counter

from backstay.formats.deletion_timestamp import is_terminating
from backstay.formats.kubernetes_storage import is_of_pod
from backstay.history.fingerprint import Fingerprint, KeyKind, is_counted, keys_of_pods, seek_counted
from backstay.sources.repository.source import RepositorySource
from backstay.sources.selection import Selection
from backstay.sources.source import Source
from backstay.text.values import Revision

_CASCADING = re.compile(rb"/(namespaces|customresourcedefinitions)/[^/]+$")


def revision_before_deletion(source: Source, state: Fingerprint, since: int, max_key_loss: float) -> int | None:
    """The last revision from `since` on that had the most of the keys which are deleted now; None if these are too few.

    `state` is the fingerprint of `source`. The deletion may have taken many revisions. Raises the errors of reading.
    """
    start = Revision(max(since, source.compact_revision, 1))
    if not may_have_mass_deletion(state, start, max_key_loss):
        return None
    if isinstance(source, RepositorySource):  # a day of an archive has millions of records
        deleted_keys = source.deleted_keys(Revision(start + 1), seek_counted)
        if sum(is_counted(key, 0) for key in deleted_keys) <= _allowed_loss(state, max_key_loss):
            return None
    changes: Counter[int] = Counter()
    for created, deleted in _lives_of_deleted_keys(source, start):
        changes[created] += 1
        changes[deleted] -= 1
    existing = most = best = 0
    for revision in sorted(changes):
        if existing >= most:
            most = existing
            best = revision - 1
        existing += changes[revision]
    return best if most > _allowed_loss(state, max_key_loss) else None


def may_have_mass_deletion(state: Fingerprint, since: int, max_key_loss: float) -> bool:
    """Whether a mass deletion after the revision `since` is possible. False if the fingerprint shows too few deletions."""
    assert state.records is not None
    if since >= state.revision:
        return False
    deletions = sum(mark & 1 for mark in state.records.marks[bisect_right(state.records.mains, since) :])
    return since < state.compact_revision or deletions > _allowed_loss(state, max_key_loss)


def _allowed_loss(state: Fingerprint, max_key_loss: float) -> float:
    """How many keys may be deleted. A few that came and went while the store was young are not a mass deletion."""
    assert state.keys is not None
    if state.counted_keys is None:
        return max_key_loss * state.keys.count(KeyKind.USER)
    return max_key_loss * sum(state.keys.resources_without_pods().values())


def _lives_of_deleted_keys(source: Source, start: Revision) -> list[tuple[int, int]]:
    """The revisions at which each counted key that no longer exists was last created, and deleted."""
    counted = Selection(seek=seek_counted)
    of_pods = keys_of_pods(source, start)
    existing: dict[bytes, int] = {
        entry.key: entry.create_revision
        for entry in source.keys(counted, start, sizes=False)
        if is_counted(entry.key, entry.lease) and entry.key not in of_pods
    }
    deleted: dict[bytes, tuple[int, int]] = {}
    for revision, item in source.records(counted, Revision(start + 1)):
        created = existing.pop(item.key, None)
        # From a state in which a namespace is Terminating, Kubernetes would delete its objects again.
        if revision.tombstone or (_CASCADING.search(item.key) and is_terminating(item)):
            if created is not None:
                deleted[item.key] = (created, revision.main)
            continue
        deleted.pop(item.key, None)
        if is_counted(item.key, item.lease) and not is_of_pod(item.value):
            existing[item.key] = item.create_revision
    return list(deleted.values())
