"""The spool, a local directory that holds this host's recent archive batches.

    STATE/<repository>/archive-<cluster>/runs/...     the batches, with the same names and contents as in the repository
    STATE/<repository>/archive-<cluster>/keys/...     copies of their key slots
    STATE/<repository>/archive-<cluster>/epoch-<id>   the keys that decrypt them
    STATE/<repository>/archive-<cluster>/trust-<id>   the number of the trust document under which each key was created

The next backup needs the records in these batches, but this host cannot always read them back from an encrypted
repository, so the archive service keeps them until that backup exists. The state directory is readable only by its
owner. Once a key is deleted, the batches in this directory that use it can no longer be decrypted.

Batches are ordered by their metadata, never by timestamps.
"""

import contextlib
import hashlib
import threading
from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.blobs.local import LocalStore
from backstay.crypto.object_encryption import HEADER_SIZE, EpochId, EpochKey, decode_header
from backstay.durable import Disk, LocalDisk, require_room, translated, write_durable
from backstay.durable.pacing import STEP_BYTES
from backstay.durable.room import NOTE_BYTES
from backstay.repository import object_names
from backstay.repository.repository import Repository
from backstay.runtime import file_status
lazy from backstay.repository.archive.batches import Batch, open_batch
lazy from backstay.repository.run.writer import WrittenRun

MOST_BYTES = 2 << 30


class Entry(NamedTuple):
    """The in-memory metadata of one spooled archive batch. See `Notes` for the fields."""

    name: str
    size: int
    epoch: EpochId
    writer: str
    lineage: str
    root: int
    start: int
    end: int
    before: str

    @property
    def sha256(self) -> str:
        """The SHA-256 from the batch's name, by which the next batch refers to it."""
        return self.name[-64:]


class Spool:
    """The local directory that holds the archive batches for `repository`. The directory must exist. Only the archiver
    (`follower`) adds and removes batches.

    `is_pruned` means that only the last few batches of each chain are kept, so a backup cannot read the archived
    changes from this directory.
    """

    def __init__(
        self, directory: Path, repository: Repository, disk: Disk | None = None, *, is_pruned: bool = False
    ) -> None:
        self._is_pruned = is_pruned
        self.directory = directory
        self.store = LocalStore(directory)
        self._repository = repository
        self._disk = disk or LocalDisk()
        self._entries: dict[str, Entry] = {}
        self._unreadable: list[str] = []
        self._lock = threading.Lock()
        self.refresh()

    def refresh(self) -> None:
        """Rescan the spool directory, skipping batches that cannot be opened."""
        found, self._unreadable = list[Entry](), []
        for blob in self.store.list(object_names.RUNS):
            try:
                if object_names.is_run(blob.name):
                    found.append(self._entries.get(blob.name) or self._entry(blob.name, blob.size))
            except errors.BackstayError:
                self._unreadable.append(blob.name)
        self._entries = {entry.name: entry for entry in _in_order(found)}

    def entries(self) -> Sequence[Entry]:
        """Return all spooled batches in chain order."""
        with self._lock:
            return list(self._entries.values())

    def add(self, name: str, written: WrittenRun, epoch: EpochKey | None, trust: int) -> None:
        """Durably write an archive batch to the spool, where it waits to be uploaded.

        `epoch` is the batch's encryption key, and `trust` is the number of the trust document (the repository's access
        list) that was in effect when that key was created. Raises `TargetFull` if there is not enough disk space.
        """
        step = "free up space on this disk, or move the state directory to another disk and set `state_dir` in backstay.toml"
        require_room(self.directory, written.size + STEP_BYTES + NOTE_BYTES, "the archive spool", next_step=step)
        self.keep_key(epoch, trust)
        entry = self._entry(name, self.store.put(name, written.content))
        with self._lock:
            self._entries[name] = entry

    def keep_key(self, epoch: EpochKey | None, trust: int) -> None:
        """Save an encryption key in the spool, along with the number of the trust document under which it was created."""
        if epoch is not None:
            for kind, text in (("trust", str(trust)), ("epoch", epoch.secret.hex())):
                if not file_status.exists(path := self.directory / f"{kind}-{epoch.id}"):
                    write_durable(self._disk, path, f"{text}\n".encode())

    def chain(self, lineage: str, sequence: int, revision: int) -> Sequence[Entry]:
        """Return the longest unbroken sequence of archive batches after a backup. `lineage` and `sequence` identify the
        backup, and `revision` is its last revision. If older batches have been pruned from the spool, the result may
        not start directly after the backup.
        """
        reached: dict[str, tuple[int, int, Entry]] = {}
        for entry in self.entries():
            end, count, _ = reached.get(entry.before, (-1 if entry.before else revision, 0, None))
            if self._is_pruned and entry.before and not reached:
                end = entry.start
            if (entry.lineage, entry.root, entry.start) == (lineage, sequence, end):
                reached[entry.sha256] = (entry.end, count + 1, entry)
        chain, last = list[Entry](), max(reached.values(), default=None)
        while last is not None:
            chain.append(last[2])
            last = reached.get(last[2].before)
        return chain[::-1]

    def open(self, entry: Entry) -> Batch:
        """Open a spooled batch. Raises `ObjectMissing`, `ObjectDamaged` or `KeyUnavailable` if it cannot be read."""
        return self._open(entry.name, entry.size)

    def content(self, entry: Entry) -> Iterator[bytes]:
        """Return the raw contents of a batch in chunks. Raises `BlobNotFound` if the file is missing."""
        return self.store.get(entry.name)

    def is_intact(self, entry: Entry) -> bool:
        """Check whether a batch's file exists and its contents match the SHA-256 in its name."""
        digest = hashlib.sha256()
        with contextlib.suppress(errors.BackstayError):
            for piece in self.content(entry):
                digest.update(piece)
        return digest.hexdigest() == entry.sha256

    def key_of(self, epoch: EpochId, where: str) -> EpochKey | None:
        """Return the encryption key for `epoch`, or None if the repository is not encrypted. Raises `KeyUnavailable` if
        the key is missing.
        """
        if not self._repository.is_sealed:
            return None
        try:
            text = (self.directory / f"epoch-{epoch}").read_text(encoding="ascii")
            return EpochKey(epoch, bytes.fromhex(text.strip()))
        except (OSError, ValueError) as problem:
            raise errors.KeyUnavailable(
                "the buffered etcd changes cannot be uploaded because their encryption key is missing from "
                "backstay's state directory",
                where=where,
            ) from problem

    def is_outdated(self, entry: Entry) -> bool:
        """Check whether the batch uses outdated keys. This is the case if its signing key is no longer trusted, or if
        its encryption key was created before the current trust document.
        """
        trust = self._repository.trust
        writer = trust.writer(entry.writer)
        if writer is None or writer.revoked is not None:
            return True
        try:
            number = int((self.directory / f"trust-{entry.epoch}").read_bytes())
        except OSError, ValueError:
            number = 1  # Version 0.2 did not write this file.
        return self._repository.is_sealed and number < trust.number

    def remove(self, batches: Collection[Entry]) -> None:
        """Delete `batches` in the given order, then delete any unreadable batches and the keys that are no longer
        needed. Does nothing if `batches` is empty.
        """
        if not batches:
            return
        for entry in batches:
            with self._lock:
                self._entries.pop(entry.name, None)
            self._delete(entry.name)
        while self._unreadable:
            self._delete(self._unreadable.pop())
        needed = {str(entry.epoch) for entry in self.entries()}
        with translated(self.directory):
            for path in (*file_status.glob(self.directory, "epoch-*"), *file_status.glob(self.directory, "trust-*")):
                if path.name.partition("-")[2] not in needed:
                    path.unlink(missing_ok=True)
        for slot in self.store.list(object_names.KEYS):
            if str(object_names.slot_epoch(slot.name)) not in needed:
                self._delete(slot.name)

    def _delete(self, name: str) -> None:
        """Delete a file, and its directory if that is now empty. Each backup starts a new directory, and leftover
        directories would slow down `refresh`.
        """
        self.store.delete(name)
        with contextlib.suppress(OSError):
            (self.directory / name).parent.rmdir()

    def _open(self, name: str, size: int) -> Batch:
        # This host wrote the batch, so accept it even if the repository no longer trusts its signing key.
        return open_batch(self._repository, name, size, store=self.store, keys=self.key_of, is_named=True)

    def _entry(self, name: str, size: int) -> Entry:
        notes = self._open(name, size).notes
        epoch = decode_header(b"".join(self.store.get(name, length=HEADER_SIZE)), name).epoch
        return Entry(name, size, epoch, notes.writer, notes.lineage, notes.root, notes.start, notes.end, notes.before)


def _in_order(entries: Iterable[Entry]) -> Iterator[Entry]:
    """Yield the batches in chain order, sorted by the sequence number of their backup."""
    rest = {entry.sha256: entry for entry in sorted(entries, key=lambda entry: (entry.root, entry.start, entry.end))}
    for sha256 in list(rest):
        path = list[Entry]()
        while sha256 in rest:
            path.append(rest.pop(sha256))
            sha256 = path[-1].before
        yield from reversed(path)
