"""Upload spooled archive batches to the repository in a background thread, and check that they remain there.

Each uploaded batch is checked by its name and size. A failed upload is normally retried before moving on, so that
batches arrive in chain order. The uploader checks for a new trust document before each batch and never uploads a batch
with outdated keys; `Cutter` rewrites those batches.

The uploader avoids forking a chain. If it finds a different batch at the next position in the repository, all further
batches for that backup are rejected and the follower restarts archiving from a new backup.

Every few seconds, the repository is checked to detect spooled batches that the storage has lost or truncated, and these
are uploaded again.
"""

import threading
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from backstay import errors
from backstay.backups.archive.spool import Entry, Spool
from backstay.backups.archive.storage_requests import batches_from, size_in, sizes_in, store_again, store_new
from backstay.blobs.interface import read_all
from backstay.crypto.object_encryption import EpochId
from backstay.crypto.signatures import LARGEST_DOCUMENT
from backstay.errors.suggest import advice
from backstay.repository import object_names
from backstay.repository.lineage.commit import put_slots
from backstay.repository.repository import Repository
from backstay.runtime.closeable import Closing
from backstay.runtime.workers import unexpected

RETRY_SECONDS = 5.0
CHECK_SECONDS = 8.0
_FINISH_SECONDS = 10.0
_POLL_SECONDS = 0.01
_LISTED_AT_ONCE = 2000
"""The number of archive batches that two S3 list requests can return. With more batches than this, the check for lost
files runs less often to limit its cost.
"""
_LONGEST_CHECK_PAUSE = 6
"""The maximum factor by which the interval between storage checks can grow."""
_ATTEMPTS = 3
"""The number of failed attempts to replace a lost file after which the change archive needs a new backup."""
type _Backup = tuple[str, int]
"""A backup's lineage ID and sequence number."""


class Sender(Closing):
    """The background uploader for spooled archive batches. Call `wake` after adding a batch. Use it as a context
    manager to stop the thread.

    `require_room` is called with the next batch's lineage, and raises `TargetFull` if the upload must wait for disk
    space.
    """

    def __init__(
        self,
        repository: Repository,
        spool: Spool,
        *,
        retry_seconds: float = RETRY_SECONDS,
        check_seconds: float = CHECK_SECONDS,
        require_room: Callable[[str], None] = lambda _: None,
    ) -> None:
        self._require_room = require_room
        self._repository, self._spool = repository, spool
        self._retry_seconds, self._check_seconds = retry_seconds, check_seconds
        self._sent = set[str]()
        """The names of the batches that have been uploaded, even if the storage has since lost them."""
        self._lost: Mapping[str, errors.BackstayError] = {}
        """The uploaded batches that are currently not restorable, with the reason for each."""
        self._failures = Counter[str]()
        self._epochs = set[EpochId]()
        self._refused = set[_Backup]()
        """The backups whose archive batches are no longer uploaded, because the local batches have diverged from those
        in the repository.
        """
        self._continued = set[_Backup]()
        """The backups whose local archive batches have already been compared with the repository in the current round
        of uploads.
        """
        self._check_at = float("-inf")
        self._has_checked = False
        self._wake, self._is_closed = threading.Event(), threading.Event()
        self._problem: errors.BackstayError | None = None
        self.failing_since: float | None = None
        """The `time.monotonic` time at which uploads started failing, or None if the last attempt succeeded."""
        self.held: Entry | None = None
        """The next batch in the queue, if its upload is blocked because it was signed or encrypted with an outdated key."""
        self.resent = 0
        """The number of files that were uploaded again because the storage had lost or truncated them."""
        self.sending = threading.Lock()
        """A lock that prevents an archive batch from being selected for upload. The batch writer (`Cutter`) holds it
        while rewriting batches.
        """
        self._thread = threading.Thread(target=self._run, name="backstay-sending", daemon=True)
        self._thread.start()

    @property
    def problem(self) -> errors.BackstayError | None:
        """The current upload problem, such as a failed upload or an uploaded file that is still missing from the
        repository. None if there is no problem.
        """
        return self._problem or next(iter(self._lost.values()), None)

    def wake(self) -> None:
        """Wake the upload thread so that it uploads new batches immediately."""
        self._wake.set()

    def finish(self) -> None:
        """Wait a few seconds for the pending batches to be uploaded. If an upload fails, the remaining batches stay in
        the spool.
        """
        self.wake()
        for _ in range(int(_FINISH_SECONDS / _POLL_SECONDS)):
            waiting = self.waiting()
            if not waiting or self._problem is not None or self.held in waiting:
                return
            self._is_closed.wait(_POLL_SECONDS)

    def close(self) -> None:
        """Wait for any running upload to finish, then stop the thread. Safe to call more than once."""
        self._is_closed.set()
        self._wake.set()
        self._thread.join()

    def waiting(self) -> Sequence[Entry]:
        """Return the batches that have not been uploaded yet, in upload order."""
        unsent = (entry for entry in self._spool.entries() if entry.name not in self._sent)
        return [entry for entry in unsent if not self.is_refused(entry.lineage, entry.root)]

    def is_refused(self, lineage: str, root: int) -> bool:
        """Check whether uploads have been stopped for the archive batches that follow this backup. Uploads stop if the
        local batches conflict with the batches already in the repository.
        """
        return (lineage, root) in self._refused

    def check_chain(self, lineage: str, root: int, length: int, last: str) -> None:
        """Stop uploading a backup's archive batches if the repository has a different batch at or after the end of this
        host's chain.

        The local chain has `length` batches, and `last` is the SHA-256 of the last one. Storage errors are propagated.
        """
        is_pending = any((entry.lineage, entry.root) == (lineage, root) for entry in self.waiting())
        stored = batches_from(self._repository.store, lineage, root, length)
        if any(object_names.run_sha256(blob.name) != last for blob in stored):
            self._refused.add((lineage, root))
        elif not is_pending:
            self._continued.add((lineage, root))

    def is_sent(self, name: str) -> bool:
        """Check whether the named batch has been uploaded."""
        return name in self._sent

    def given_up(self) -> Sequence[Entry]:
        """Return the batches that are still missing from the repository after several attempts to upload them again."""
        lost = {name for name in self._lost if self._failures[name] >= _ATTEMPTS}
        return [entry for entry in self._spool.entries() if entry.name in lost] if lost else []

    def _run(self) -> None:
        while not self._is_closed.is_set():
            self._wake.clear()
            try:
                self._send_waiting()
                self._problem = self.failing_since = None
                pause = self._check_at - time.monotonic()
            except Exception as defect:  # Catch all errors, because uploads would stop silently if this thread died.
                self._problem = defect if isinstance(defect, errors.BackstayError) else unexpected(defect)
                self.failing_since, pause = self.failing_since or time.monotonic(), self._retry_seconds
            self._wake.wait(pause)

    def _send_waiting(self) -> None:
        while not self._is_closed.is_set():
            if time.monotonic() >= self._check_at:
                self._check()
            if not self.waiting():
                return
            self._repository.refresh_trust()
            with self.sending:
                entry = next(iter(self.waiting()), None)
                self.held = entry if entry is not None and self._spool.is_outdated(entry) else None
            if entry is None or entry is self.held:
                return
            self._require_room(entry.lineage)
            self._check_position(entry)
            if not self.is_refused(entry.lineage, entry.root):
                self._send(entry)
            if not self.waiting():
                # Before the next upload, check again that the local batches continue those in the repository, because
                # the VM may be reverted to a snapshot while this process is running.
                self._continued.clear()
            self._problem = self.failing_since = None

    def _check_position(self, entry: Entry) -> None:
        """Refuse to upload the archive batch `entry` if it would fork the archive. This is the case if the repository
        already has a different batch at the same or a later position in the chain.
        """
        backup = (entry.lineage, entry.root)
        if backup in self._continued or (name := object_names.parse_batch(entry.name)) is None:
            return
        stored = {blob.name for blob in batches_from(self._repository.store, entry.lineage, entry.root, name.number)}
        if stored <= {own.name for own in self.waiting()}:
            self._continued.add(backup)
        else:
            self._refused.add(backup)

    def _send(self, entry: Entry) -> None:
        if entry.epoch not in self._epochs:
            self._keep_slots(entry.epoch)
        store, content = self._repository.store, partial(self._spool.content, entry)
        if not self._spool.is_intact(entry) or store_new(store, entry.name, content, entry.size) != entry.size:
            try:
                self._send_again(entry)
            except errors.BackstayError as problem:  # Retrying would not help, so continue with the following batches.
                self._lost = {**self._lost, entry.name: _loss(f"`{entry.name}`", problem)}
        self._sent.add(entry.name)

    def _keep_slots(self, epoch: EpochId) -> None:
        self.resent += restore_slots(self._repository, self._spool, epoch)
        if epoch not in self._epochs:
            create_slots(self._repository, self._spool, epoch)
            self._epochs.add(epoch)

    def _check(self) -> None:
        """Compare the local archive batches (the spool) with the repository, and upload again any files that have
        disappeared from the repository.
        """
        began, entries = time.monotonic(), self._spool.entries()
        sizes = sizes_in(self._repository.store, [entry.name for entry in entries])
        listed = time.monotonic() - began
        if self._has_checked:  # Skip the refresh on the first check, because the repository has just been opened.
            self._repository.refresh_trust()
        self._has_checked = True
        self._sent = _sent_of(entries, self._sent | sizes.keys())
        sent = [entry for entry in entries if entry.name in self._sent]
        self._epochs &= {entry.epoch for entry in entries}
        lost: dict[str, errors.BackstayError] = {}
        for epoch, last in {entry.epoch: entry for entry in sent}.items():
            try:
                self._keep_slots(epoch)
            except errors.BackstayError as problem:
                lost[last.name] = _loss(f"a key file in `keys/{epoch}/`", problem)
        for entry in sent:
            try:
                if sizes.get(entry.name) != entry.size and not self._is_closed.is_set():
                    self._send_again(entry)
            except errors.BackstayError as problem:
                lost[entry.name] = _loss(f"`{entry.name}`", problem)
                if problem.kind.retryable:
                    break  # The error is temporary, such as a timeout, and would recur for every remaining batch.
        # Ignore batches that were removed from the spool, along with their keys, during this check.
        lost = {entry.name: lost[entry.name] for entry in self._spool.entries() if entry.name in lost}
        # If a lost file repeatedly cannot be uploaded again, a new backup is taken. Do not count these failures while
        # all uploads are failing, because a new backup would not help then.
        counts = Counter({name: self._failures[name] + (self._problem is None) for name in lost})
        self._failures, self._lost = counts, lost
        # Aim to spend at most a tenth of the time on listings, which are slow on some storage backends.
        longer = max(1.0, len(sizes) / _LISTED_AT_ONCE, 10 * listed / self._check_seconds)
        self._check_at = time.monotonic() + self._check_seconds * min(longer, _LONGEST_CHECK_PAUSE)

    def _send_again(self, entry: Entry) -> None:
        # Check the object directly, because the listing may be stale.
        size = size_in(self._repository.store, entry.name)
        if size == entry.size:
            return
        if not self._spool.is_intact(entry):
            raise errors.ObjectDamaged(
                "an archive file cannot be uploaded again because its local copy in the state directory is missing or corrupt",
                where=str(self._spool.directory),
            )
        content = partial(self._spool.content, entry)
        store_again(self._repository.store, entry.name, content, entry.size, replaces=size is not None)
        self.resent += 1


def _sent_of(entries: Sequence[Entry], stored: set[str]) -> set[str]:
    """Return the names of the archive batches that have been uploaded.

    The batches of a chain are uploaded in order. If a batch is in `stored`, all earlier batches in its chain must
    therefore have been uploaded too, even if they are now missing.
    """
    sent, needed = set[str](), set[str]()
    for entry in reversed(entries):
        if entry.name in stored or entry.sha256 in needed:
            sent.add(entry.name)
            needed.add(entry.before)
    return sent


def _loss(what: str, problem: errors.BackstayError) -> errors.BackstayError:
    return errors.ArchiveStopped(
        advice(
            "{} is missing or corrupt in the repository and could not be replaced, so backstay is taking a new "
            "backup. When the backup has finished, run `backstay list REPO` to check whether the change archive has "
            "a gap",
            what,
        ),
        why=str(problem),
    )


def create_slots(repository: Repository, spool: Spool, epoch: EpochId) -> None:
    """Store the encrypted copies (key slots) of the daily key `epoch` in the repository, unless they have been stored
    before. An archive batch cannot be decrypted without them.

    Each slot is also saved in the local spool so that it can be uploaded again if it is lost. A newly generated slot
    would have different bytes, and would not match the SHA-256 recorded by a backup from the same day.
    """
    if all(size_in(spool.store, name) is not None for name in _slot_names(repository, epoch)):
        return
    key = spool.key_of(epoch, str(epoch))
    if key is None:
        return
    for slot in put_slots(repository, key):
        if size_in(spool.store, slot.name) is None:
            spool.store.put(slot.name, repository.fetch(slot.name))


def restore_slots(repository: Repository, spool: Spool, epoch: EpochId) -> int:
    """Upload the key slots of `epoch` that the storage has lost or truncated, and return how many were uploaded.

    Slots of removed recipients are skipped. Storage errors are propagated.
    """
    copies = sizes_in(spool.store, _slot_names(repository, epoch))
    listed = sizes_in(repository.store, copies)
    count = 0
    for name, size in copies.items():
        if (
            listed.get(name) == size or (stored := size_in(repository.store, name)) == size
        ):  # Check the object directly as well, because the listing may be stale.
            continue
        own = read_all(spool.store, name, limit_bytes=LARGEST_DOCUMENT)
        # Do not overwrite a slot with different content, because it was written by a backup or by `recipient rewrap`.
        if stored is None or (stored < size and own.startswith(repository.fetch(name))):
            store_again(repository.store, name, own, size, replaces=stored is not None)
            count += 1
    return count


def _slot_names(repository: Repository, epoch: EpochId) -> list[str]:
    return [object_names.slot(epoch, recipient.id, recipient.type) for recipient in repository.trust.recipients]
