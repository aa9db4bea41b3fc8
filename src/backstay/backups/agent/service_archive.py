"""Ensure that the archive service has saved etcd's revision history to the repositories before a command compacts it."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from datetime import datetime
from functools import partial

from backstay import errors
from backstay.backups.agent.repository_destination import RepositoryCopy
from backstay.backups.archive.storage_requests import batches_from
from backstay.backups.create.live_snapshot import ReadCluster
from backstay.blobs.interface import BlobStore
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.object_names import BatchName, parse_batch
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll
from backstay.runtime.workers import Workers, outcome

_FOLLOWED_BACKUPS = 3
"""The number of recent backups whose archive batches are checked. Checking only the newest is not enough, because each
host archives from its own last backup, and another host may have taken a newer one.
"""
_STOPPED_AFTER_SECONDS = 60
_WAITING_SECONDS = 20.0
"""How long to wait for a new archive batch. A running archive service stores one every eight seconds, even if nothing
has changed.
"""
_POLL_SECONDS = 2.0
_STORAGE_SECONDS = 30.0


def save_service_history(
    copies: Sequence[RepositoryCopy],
    open_source: Callable[[], AbstractContextManager[ReadCluster]],
    *,
    clock: Clock,
    workers: Workers,
    backup_seconds: float,
) -> Mapping[str, str]:
    """Wait until the archive service has saved all changes up to the current time. Take an extra backup in each
    repository where the service does not catch up.

    Return the repositories that are still missing changes, with the reason for each. No backup is attempted in a
    repository that does not respond, because the attempt could take an hour and delay the repair of an etcd that has
    run out of space.
    """
    began = clock.now()
    jobs = {copy.name: partial(_await_batch, copy, began, clock) for copy in copies}
    archived = workers.work(jobs, _WAITING_SECONDS + _STORAGE_SECONDS)
    reasons = {name: str(result) for name, result in archived.items() if isinstance(result, errors.BackstayError)}
    behind = [copy for copy in copies if archived[copy.name] is False]

    def store(copy: RepositoryCopy, source: ReadCluster, taken: datetime) -> None:
        with copy.open() as opened:
            opened.store(source, taken, is_extra=True)

    def back_up() -> Mapping[str, errors.BackstayError | None]:
        taken = clock.now()
        with open_source() as source:
            return workers.work({copy.name: partial(store, copy, source, taken) for copy in behind}, backup_seconds)

    results = outcome(back_up) if behind else {}
    for copy in behind:
        if (problem := results if isinstance(results, errors.BackstayError) else results[copy.name]) is not None:
            reasons[copy.name] = (
                f"continuous archiving has fallen behind, and an extra backup to save the latest changes failed: {problem}"
            )
    return reasons


def _await_batch(copy: RepositoryCopy, began: datetime, clock: Clock) -> bool:
    """Wait for a new archive batch that ends after `began`, and return whether one arrived. The archive service may be
    running on any host.
    """
    with copy.opened() as repository:
        points = [point for point in read_catalogue(repository).points if point.cluster == copy.cluster]
        last = [BatchName(point.lineage, point.sequence, 0, 0) for point in points[-_FOLLOWED_BACKUPS:]]
        last = [_last_batch(repository.store, name) for name in last]
        first = max((name.second for name in last), default=0)
        if began.timestamp() - first > _STOPPED_AFTER_SECONDS:
            return False
        for _ in poll(clock, timeout=_WAITING_SECONDS, interval=_POLL_SECONDS):
            last = [_last_batch(repository.store, name) for name in last]
            if any(name.second > max(began.timestamp(), first) for name in last):
                return True
    return False


def _last_batch(store: BlobStore, known: BatchName) -> BatchName:
    """Return the name of the last batch in the change archive that belongs to the same chain as the given batch. Only
    file names are listed, so no decryption key is needed.
    """
    stored = batches_from(store, known.lineage, known.root, known.number)
    return max(filter(None, (parse_batch(blob.name) for blob in stored)), default=known)
