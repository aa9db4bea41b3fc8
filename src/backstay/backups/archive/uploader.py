"""Copies the batches of the spool to the repository in a separate thread, and checks that the repository keeps them.

A batch counts as sent when the repository has an object with its name and size. After a failure the same batch is tried again, so
that the repository never gets a batch before the ones that it continues. Before each batch, the sender looks for a new trust
document. It never sends a batch with outdated keys: the cutter writes such a batch again.

The sender never forks a chain. If the repository already has other batches at the position of the next one, it refuses all
further batches after that backup, and the follower restarts the archive with a new backup.

Every few seconds, a listing shows whether the storage has lost a batch of the spool or cut it short. Such a batch is sent again.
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
"""A check of this many batches takes two requests to S3. With more batches, checks become rarer, so their cost stays the same."""
_LONGEST_CHECK_PAUSE = 6
"""The pause between two checks grows at most by this factor."""
_ATTEMPTS = 3
"""After this many failed attempts to replace a lost file, the archive needs a new backup."""
type _Backup = tuple[str, int]
"""The lineage and the sequence of a backup."""


class Sender(Closing):
    """Sends the batches of the spool. Call `wake` after each new batch. Use it as a context manager, which ends the thread.

    `require_room` gets the lineage of the next batch, and raises `TargetFull` if that batch has to wait.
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
        """The batches that the repository has, or had once."""
        self._lost: Mapping[str, errors.BackstayError] = {}
        """The sent batches that cannot be restored now, each with the reason."""
        self._failures = Counter[str]()
        self._epochs = set[EpochId]()
        self._refused = set[_Backup]()
        """The backups whose chain in the repository the spool does not continue."""
        self._continued = set[_Backup]()
        """The backups whose chain was checked for the batches that are being sent now."""
        self._check_at = float("-inf")
        self._has_checked = False
        self._wake, self._is_closed = threading.Event(), threading.Event()
        self._problem: errors.BackstayError | None = None
        self.failing_since: float | None = None
        """Since when nothing could be sent, by `time.monotonic`; None if the last attempt succeeded."""
        self.held: Entry | None = None
        """The next batch, if it cannot be sent because its keys are outdated."""
        self.resent = 0
        """How many files the storage had lost or cut short, and has again."""
        self.sending = threading.Lock()
        """The cutter holds this lock while it replaces batches, so that no batch is chosen meanwhile."""
        self._thread = threading.Thread(target=self._run, name="backstay-sending", daemon=True)
        self._thread.start()

    @property
    def problem(self) -> errors.BackstayError | None:
        """The error of the last attempt, or of a file that is still lost; None if the repository has all that was sent."""
        return self._problem or next(iter(self._lost.values()), None)

    def wake(self) -> None:
        """Send the new batches now."""
        self._wake.set()

    def finish(self) -> None:
        """Wait a few seconds for the waiting batches to be sent. If an attempt fails, leave the rest to the next process."""
        self.wake()
        for _ in range(int(_FINISH_SECONDS / _POLL_SECONDS)):
            waiting = self.waiting()
            if not waiting or self._problem is not None or self.held in waiting:
                return
            self._is_closed.wait(_POLL_SECONDS)

    def close(self) -> None:
        """Let a running upload finish, then end the thread. Idempotent."""
        self._is_closed.set()
        self._wake.set()
        self._thread.join()

    def waiting(self) -> Sequence[Entry]:
        """The batches that are still to be sent, in the order of sending."""
        unsent = (entry for entry in self._spool.entries() if entry.name not in self._sent)
        return [entry for entry in unsent if not self.is_refused(entry.lineage, entry.root)]

    def is_refused(self, lineage: str, root: int) -> bool:
        """Check whether further batches after this backup were found to fork its chain."""
        return (lineage, root) in self._refused

    def check_chain(self, lineage: str, root: int, length: int, last: str) -> None:
        """Refuse further batches after a backup if its chain in the repository leaves the local one.

        The local chain has `length` batches, and `last` is the SHA-256 of the last one. Raises the errors of the storage.
        """
        is_pending = any((entry.lineage, entry.root) == (lineage, root) for entry in self.waiting())
        stored = batches_from(self._repository.store, lineage, root, length)
        if any(object_names.run_sha256(blob.name) != last for blob in stored):
            self._refused.add((lineage, root))
        elif not is_pending:
            self._continued.add((lineage, root))

    def is_sent(self, name: str) -> bool:
        """Whether the batch was sent."""
        return name in self._sent

    def given_up(self) -> Sequence[Entry]:
        """The batches that are lost in the repository, after several attempts to replace them."""
        lost = {name for name in self._lost if self._failures[name] >= _ATTEMPTS}
        return [entry for entry in self._spool.entries() if entry.name in lost] if lost else []

    def _run(self) -> None:
        while not self._is_closed.is_set():
            self._wake.clear()
            try:
                self._send_waiting()
                self._problem = self.failing_since = None
                pause = self._check_at - time.monotonic()
            except Exception as defect:  # any error: without this thread, nothing would be sent and nothing reported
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
                self._continued.clear()  # a virtual machine may be reverted together with this process
            self._problem = self.failing_since = None

    def _check_position(self, entry: Entry) -> None:
        """Refuse `entry` if the repository has another batch at its position in the chain, or at a later one."""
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
            except errors.BackstayError as problem:  # waiting would not help, so the batches after it go on
                self._lost = {**self._lost, entry.name: _loss(f"`{entry.name}`", problem)}
        self._sent.add(entry.name)

    def _keep_slots(self, epoch: EpochId) -> None:
        self.resent += restore_slots(self._repository, self._spool, epoch)
        if epoch not in self._epochs:
            create_slots(self._repository, self._spool, epoch)
            self._epochs.add(epoch)

    def _check(self) -> None:
        """Compare the spool with the repository, and send again what the repository has lost."""
        began, entries = time.monotonic(), self._spool.entries()
        sizes = sizes_in(self._repository.store, [entry.name for entry in entries])
        listed = time.monotonic() - began
        if self._has_checked:  # before that, the repository was just opened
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
                    break  # each further batch would wait for the same timeout
        # The cutter may have removed batches and their keys meanwhile.
        lost = {entry.name: lost[entry.name] for entry in self._spool.entries() if entry.name in lost}
        # While the storage takes no new batches either, a backup would not help.
        counts = Counter({name: self._failures[name] + (self._problem is None) for name in lost})
        self._failures, self._lost = counts, lost
        # Listings take a tenth of the time at most, because some storages list slowly.
        longer = max(1.0, len(sizes) / _LISTED_AT_ONCE, 10 * listed / self._check_seconds)
        self._check_at = time.monotonic() + self._check_seconds * min(longer, _LONGEST_CHECK_PAUSE)

    def _send_again(self, entry: Entry) -> None:
        size = size_in(self._repository.store, entry.name)  # a listing may be out of date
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
    """The names of the `entries` that are `stored`, or that come before a stored one: these were sent, even if they are missing."""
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
    """Create the slots of `epoch` that the repository never had, and keep a copy of each.

    A batch cannot be decrypted without its key slots. The spool keeps the copies because a backup of the same day records the
    SHA-256 of each slot, and a new slot for the same key would have different bytes.
    """
    if all(size_in(spool.store, name) is not None for name in _slot_names(repository, epoch)):
        return
    key = spool.key_of(epoch, str(epoch))
    for slot in put_slots(repository, key) if key is not None else ():
        if size_in(spool.store, slot.name) is None:
            spool.store.put(slot.name, repository.fetch(slot.name))


def restore_slots(repository: Repository, spool: Spool, epoch: EpochId) -> int:
    """Store each slot of `epoch` again that the storage has lost or cut short. Returns how many there were.

    The slots of removed recipients are left alone. Raises the errors of the storage.
    """
    copies = sizes_in(spool.store, _slot_names(repository, epoch))
    listed = sizes_in(repository.store, copies)
    count = 0
    for name, size in copies.items():
        if (
            listed.get(name) == size or (stored := size_in(repository.store, name)) == size
        ):  # a listing may be out of date
            continue
        own = read_all(spool.store, name, limit_bytes=LARGEST_DOCUMENT)
        # A slot with other content was written by a backup or by `recipient rewrap`.
        if stored is None or (stored < size and own.startswith(repository.fetch(name))):
            store_again(repository.store, name, own, size, replaces=stored is not None)
            count += 1
    return count


def _slot_names(repository: Repository, epoch: EpochId) -> list[str]:
    return [object_names.slot(epoch, recipient.id, recipient.type) for recipient in repository.trust.recipients]
