"""Detect whether etcd has lost recent changes. The changes that this host has archived since its last backup are
compared with a new backup.

The archived changes are stored in batch files. These are read from the repository as well as from the local spool
directory, because the spool may have been reverted along with etcd.

Comparing the last batch is normally sufficient. If etcd has already compacted that batch's revisions, all batches are
compared with the keys in the snapshot. If changes are missing, `history.break_check` puts the last backup on hold to
protect it from deletion.
"""

import logging
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.archive.spool import Entry, Spool
from backstay.backups.archive.storage_requests import batches_from
from backstay.backups.create.host_state import WriterState
from backstay.blobs.interface import Blob
from backstay.blobs.wrappers.prefetch import ahead
from backstay.crypto.object_encryption import EpochId, EpochKey
from backstay.formats.mvcc import decode_key_value
from backstay.history.archived_changes import ArchiveComparison
from backstay.history.fingerprint import Fingerprint, KeyKind, kind_of
from backstay.repository import object_names
from backstay.repository.archive.batches import Batch, open_batch
from backstay.repository.lineage.lineage_ids import lineage_of, sequence_of
from backstay.repository.records import StoredRecord
from backstay.repository.repository import Repository
from backstay.telemetry.log import describe_failure

_log = logging.getLogger(__name__)

_MOST_AT_ONCE = 2
"""The maximum number of archive batches to read in parallel. Twice as many are held in memory, and each can contain 8
MiB of records or more.
"""


class Changes(NamedTuple):
    """The key-value records of one archive batch, covering the revisions after `start` up to and including `end`."""

    start: int
    end: int
    records: list[StoredRecord]


class OwnBatches:
    """The archive batches that this host wrote after the backup with ID `backup`. `directory` is the spool directory.

    The constructor lists the batches and propagates storage errors.
    """

    def __init__(self, directory: Path, repository: Repository, state: WriterState, backup: str) -> None:
        self._repository = repository
        self._state = state
        self._root = (lineage_of(backup), sequence_of(backup))
        self._spool: Spool | None = None
        self._openers: dict[str, Callable[[], Batch | None]] = {
            blob.name: partial(self._open_stored, blob) for blob in batches_from(repository.store, *self._root, 0)
        }
        with suppress(errors.BackstayError):  # A corrupt spool must not prevent the backup.
            self._spool = spool = Spool(directory, repository)
            for entry in spool.entries():
                if (entry.lineage, entry.root) == self._root:
                    stored = self._openers.get(entry.name, lambda: None)
                    self._openers[entry.name] = partial(_open_spooled, spool, entry, stored)
        state.lend_epochs(repository)
        numbers = [number for number in map(_number_of, self._openers) if number]
        self.is_forked = len(set(numbers)) < len(numbers)
        """Whether the archive batches form more than one chain."""

    def newest_first(self) -> Iterator[Changes]:
        """Yield the changes in each non-empty archive batch, newest first. Unreadable batches are skipped because they
        are not evidence of data loss, and a transient storage error ends the iteration.
        """
        reads = [partial(self._read, name) for name in sorted(self._openers, key=_number_of, reverse=True)]
        at_once = min(self._repository.store.features().reads_at_once, _MOST_AT_ONCE)
        # The newest batch is usually enough to tell whether changes were lost, so read it before prefetching the
        # others.
        for calls in (reads[:1], ahead(reads[1:], at_once)):
            for call in calls:
                try:
                    changes = call()
                except errors.BackstayError as problem:
                    _log.info("an archive batch was not compared with etcd: %s", describe_failure(problem))
                    if problem.kind.retryable:
                        return  # Stop here, because every remaining batch would hit the same timeout.
                    continue
                if changes is not None:
                    yield changes

    def _read(self, name: str) -> Changes | None:
        batch = self._openers[name]()
        if batch is None or batch.notes.start == batch.notes.end:
            return None
        return Changes(batch.notes.start, batch.notes.end, list(batch.reader.records()))

    def _open_stored(self, blob: Blob) -> Batch | None:
        """Open an archive batch in the repository. Returns None if it was written by another host or is based on a
        different backup.
        """
        batch = open_batch(self._repository, blob.name, blob.size, keys=self._key_of)
        trust = self._repository.trust
        writer = trust.writer(batch.notes.writer)
        own = trust.writer(self._state.signing_key().public)
        # Identify this host by its label instead of its signing key, because the key may have been rotated.
        is_own = writer is not None and own is not None and writer.label == own.label
        return batch if is_own and batch.notes.root == self._root[1] else None

    def _key_of(self, epoch: EpochId, where: str) -> EpochKey | None:
        if self._spool is not None:
            with suppress(errors.KeyUnavailable):
                return self._spool.key_of(epoch, where)
        return self._repository.key_of(epoch, where)


def find_lost_changes(
    batches: OwnBatches,
    snapshot: Fingerprint,
    newest_revision: Callable[[], int | None],
    *,
    differs: str,
    needs_user_keys: bool,
) -> str:
    """Check whether etcd has lost changes that were already archived, by comparing its `snapshot` with the archive
    `batches`. Return a description of the loss, or an empty string if none was found.

    `differs` describes any mismatch that was already found during archiving. Set `needs_user_keys` to ignore an archive
    that contains only keys written by the control plane.
    """
    if needs_user_keys and not any(_has_user_keys(changes.records) for changes in batches.newest_first()):
        return ""
    comparison = ArchiveComparison(snapshot)
    reached = snapshot.revision
    for changes in batches.newest_first():
        if evidence := differs or comparison.contradiction(*changes):
            return evidence
        if changes.end > reached:
            # The archive can be ahead of the snapshot without any data loss, because archiving may have continued after
            # the snapshot was taken. Compare with the running etcd's revision instead.
            if (newest := newest_revision()) is not None and newest < changes.end:
                return f"the change archive contains changes up to revision {changes.end}, but etcd is only at revision {newest}"
            reached = changes.end
        if comparison.is_conclusive(changes.end) and not batches.is_forked:
            break
    return ""


def _open_spooled(spool: Spool, entry: Entry, open_stored: Callable[[], Batch | None]) -> Batch | None:
    return spool.open(entry) if spool.is_intact(entry) else open_stored()


def _has_user_keys(records: Iterable[StoredRecord]) -> bool:
    puts = (decode_key_value(record.value) for record in records if not record.tombstone)
    return any(kind_of(item.key, item.lease) is KeyKind.USER for item in puts)


def _number_of(name: str) -> int:
    """Return the position of a batch in its chain, or 0 for batches written by version 0.2, whose names do not include it."""
    parts = object_names.parse_batch(name)
    return 0 if parts is None else parts.number
