"""This host's local state for a repository, stored in the state directory and readable only by its owner.

The files under STATE/<repository>/ are:

    root                                  the root keys that this host has seen, one per line
    signing.key                           the key that signs this host's manifests
    signing.key.next                      a new key that replaces signing.key once the repository trusts it
    epoch-<epoch>                         the daily key for today or the last backup: trust number, key in hex
    point-<cluster>-<lineage>-<sequence>  the index of the last backup (`points.writer_state`)
    earlier-<cluster>-<revision>          up to 0.3.0: the time of an older backup with a higher revision
    companions-<cluster>-<random>         the last control-plane files (`StoredCompanions`): digest, base, run, size
    seen-<lineage>-<sequence>             the SHA-256 of a lineage's newest known manifest
    trust-<number>                        the SHA-256 of the newest trust document used by a backup
    key-used                              when a private key last decrypted a backup on this host
    documents/                            copies of backstay.json and trust/, for `backstay repair`
    copies/<location>/                    the same state for a repository copy, without the signing key (`StateOfCopy`)
    merge-<row>                           a merged data file that this host has verified (see `point_states`)
    mark-<second>-<sha256>                a commit with deletion marks that this host intended
    policy-<cluster>                      the retention policy at the last check (`retention.last_policy`)

The maintenance key, if this host has one, is in STATE/maintainer/<repository>/signing.key.

Files are never modified in place. A new file is fully written before older ones are removed, and the newest index is
used. Without this directory, the host normally cannot sign backups. Without the index of the last backup, its next
backup is a full backup.
"""

import contextlib
import hashlib
import os
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

from backstay import errors
from backstay.backups.create.state_files import DIRECTORY_MODE, StateFiles
from backstay.blobs.interface import BlobStore
from backstay.blobs.local import LocalStore
from backstay.crypto.object_encryption import EpochId, EpochKey, ObjectClass
from backstay.crypto.signatures import SigningKey, read_document, read_signing_key
from backstay.durable.state_directory import SIGNING_KEY, StateDirectory
from backstay.errors.suggest import advice
from backstay.repository import object_names
from backstay.repository.lineage.commit import require_seen
from backstay.repository.lineage.manifest import Manifest, RunReference
from backstay.repository.repository import Entropy, Repository, new_epoch, trust_rolled_back
from backstay.runtime import file_status
lazy from backstay.durable import Disk, LocalDisk, durable_file, rewrite, write_durable
lazy from backstay.formats.deletion import MassDeletion
lazy from backstay.history.last_backups import LastBackup, LastBackups
lazy from backstay.repository.lineage.catalogue import Catalogue
lazy from backstay.repository.points.companions import StoredCompanions
lazy from backstay.repository.points.writer_state import (
    RememberedPoint,
    WriterMemory,
    decode_based_at,
    decode_memory,
    decode_revision,
    encode_memory,
)

_POINT = re.compile(rf"point-.+-{object_names.LINEAGE}-[0-9]{{16}}")
_SEEN = re.compile(rf"seen-({object_names.LINEAGE})-([0-9]{{16}})")
_TRUST = re.compile(r"trust-([0-9]{16})")
_EPOCH = re.compile(r"epoch-([0-9]{8})-([0-9a-f]{16})")
_MERGE = re.compile(rf"merge-({object_names.SHA256})")
_MARK = re.compile(rf"mark-[0-9]{{12}}-({object_names.SHA256})")
_HOLD = re.compile(r"holds/[0-9a-f]{16}(-released-[0-9a-f]{8})?")
_DOCUMENTS = "documents"
_MOST_MARKS = 100


def furthest_point(state: Path, cluster: str) -> RememberedPoint | None:
    """Return the backup of `cluster` with the highest revision recorded in the state directory, or None."""
    found: list[RememberedPoint] = []
    with contextlib.suppress(OSError, errors.BackstayError):
        for writer in writer_states(state):
            found += writer.remembered(cluster)
    return max(found, default=None)


def writer_states(state: Path) -> list[WriterState]:
    """Return the state of each repository in the state directory, or an empty list if that directory cannot be read."""
    try:
        names = sorted(path.name for path in state.iterdir())
    except OSError:
        return []
    return [WriterState(state, name, LocalDisk()) for name in names if re.fullmatch(object_names.REPOSITORY, name)]


class WriterState(StateFiles):
    """This host's state directory for one repository. If the directory does not contain a signing key, `key` is used instead."""

    def __init__(self, directory: Path, repository: str, disk: Disk, key: SigningKey | None = None) -> None:
        super().__init__(StateDirectory(directory).repository(repository), disk)
        self._key = key

    @property
    def directory(self) -> Path:
        """The directory that contains this repository's state files."""
        return self._directory

    @property
    def host_directory(self) -> Path:
        """The host's top-level state directory."""
        return self.original.directory.parent

    @property
    def original(self) -> WriterState:
        """The local state that contains this host's signing key. This is normally `self`, but a copy of a repository
        uses the state of the original repository.
        """
        return self

    def at(self, location: str) -> WriterState:
        """Return this host's local state for the repository at `location`. If this host has registered a copy at that
        location, the copy has its own state. Otherwise, the original repository's state is returned.
        """
        copy = StateOfCopy(self.original, location)
        return copy if file_status.exists(copy.directory) else self.original

    def found(self, key: SigningKey, roots: tuple[str, ...]) -> None:
        """Initialise the state with a signing key and the repository's root keys. Raises `TargetExists` if a signing
        key already exists, and propagates write errors.
        """
        self._make()
        write_durable(self._disk, self._directory / SIGNING_KEY, f"{key.as_text()}\n".encode())
        self.pin(roots)

    def prepare(self, key: SigningKey) -> None:
        """Save a new signing key for this host without using it yet. The `settle` method activates the key once the
        repository trusts it.
        """
        self._make()
        self._remove(self._next)
        write_durable(self._disk, self._next, f"{key.as_text()}\n".encode())

    def settle(self, repository: Repository) -> None:
        """Activate the staged signing key if the repository lists it. This also completes an interrupted key rotation."""
        data = self._read(self._next)
        if data is None:
            return
        key = read_signing_key(data.decode("utf-8", "replace"), str(self._next))
        if repository.trust.writer(key.public) is None:
            return
        try:
            # The staged file can be missing, because a running archive process may have just activated the same key.
            with contextlib.suppress(FileNotFoundError):
                os.replace(self._next, self._directory / SIGNING_KEY)
            self._disk.sync_directory(self._directory)
        except OSError as problem:
            raise self._unusable(self._next, problem) from problem

    @property
    def _next(self) -> Path:
        return self._directory / "signing.key.next"

    def pin(self, roots: tuple[str, ...]) -> None:
        """Pin the repository's root keys on first use."""
        self._make()
        self._note(self._directory / "root", "".join(f"{root}\n" for root in roots))

    def roots(self) -> tuple[str, ...]:
        """Return the pinned root keys, or an empty tuple if there are none."""
        data = self._read(self._directory / "root")
        return tuple(data.decode().split()) if data is not None else ()

    @property
    def maintainer(self) -> WriterState:
        """The state that holds the maintenance key. It is in a separate directory so that an agent on the same host can
        be denied access to it.
        """
        return WriterState(StateDirectory(self._directory.parent).maintainer, self._directory.name, self._disk)

    def has_signing_key(self) -> bool:
        """Check whether this host has a key with which to sign backups."""
        return self._key is not None or file_status.exists(self._directory / SIGNING_KEY)

    def maintaining_key(self) -> SigningKey:
        """Return the key for signing maintenance operations: the maintenance key if there is one, otherwise this host's
        signing key. Raises `SigningKeyInvalid` if the key is missing or invalid.
        """
        own = self.maintainer
        return own.signing_key() if own.has_signing_key() else self.signing_key()

    def signing_key(self) -> SigningKey:
        """Return this host's signing key. Raises `SigningKeyInvalid` if it is missing or invalid."""
        path = self._directory / SIGNING_KEY
        data = self._read(path)
        if data is None and self._key is not None:
            return self._key
        if data is None:
            raise errors.SigningKeyInvalid(
                "this host does not have a signing key",
                where=str(path),
                why="the file does not exist",
                next_step=advice(
                    "if this host has taken backups before, use --state-dir to specify the state directory that it "
                    "used. Otherwise, create a signing key with `backstay admit REPO --root-key KIT`, where KIT is "
                    "the recovery kit"
                ),
            )
        return read_signing_key(data.decode("utf-8", "replace"), str(path))

    def epoch(self, repository: Repository, now: datetime, entropy: Entropy) -> EpochKey | None:
        """Return today's encryption key, or None if the repository is not encrypted.

        A new key is created if the trust document (the repository's list of trusted keys) has changed, or if a key slot
        (a recipient's encrypted copy of the key) is corrupt.
        """
        if not repository.is_sealed:
            return None
        return self._key_of_days(repository, (_day_of(now),), now, entropy)

    def archive_epoch(self, repository: Repository, cluster: str, now: datetime, entropy: Entropy) -> EpochKey | None:
        """Return the encryption key for an archive batch: the daily key of the last full backup if it is usable,
        otherwise today's key.

        A host that is reverted to yesterday's state loses today's key, but it must still read its batches to detect
        lost changes. The older key is therefore preferred. The host keeps the key of the last full backup anyway.
        """
        if not repository.is_sealed:
            return None
        days = [_day_of(time) for time in (*self._full_backup_times(self._points(cluster)[-1:]), now)]
        return self._key_of_days(repository, days, now, entropy)

    def _key_of_days(self, repository: Repository, days: Sequence[int], now: datetime, entropy: Entropy) -> EpochKey:
        """Return the first usable daily encryption key, trying `days` in order. If there is none, create a key for today."""
        number = repository.trust.number
        self._remove_old_epochs(now)
        damaged = set(map(object_names.slot_epoch, repository.damage_reports.read()))
        usable = [key for _, trust, key in self._epochs() if key and trust == number and key.id not in damaged]
        found = next((key for day in days for key in usable if key.id.day == day), None)
        if found is None:
            found = new_epoch(now, entropy)
            content = f"{number} {found.secret.hex()}\n".encode()
            self._make()
            write_durable(self._disk, self._directory / f"epoch-{found.id}", content)
        return found

    def _remove_old_epochs(self, now: datetime) -> None:
        """Delete old daily encryption keys so that an intruder on this host cannot decrypt older backups.

        Today's keys are kept, as are the keys normally needed for the last backup and the changes archived since.
        """
        outdated = [(path, key) for path, _, key in self._epochs() if key is None or key.id.day != _day_of(now)]
        needed: set[int] = set()
        for based_at in self._full_backup_times(self._files(_POINT) if outdated else ()):
            needed |= {_day_of(based_at), _day_of(based_at + timedelta(days=1))}
        for path, key in outdated:
            if key is None or key.id.day not in needed:
                self._remove(path)

    def _full_backup_times(self, points: Iterable[Path]) -> Iterator[datetime]:
        """Yield the time of the full backup on which each of the given backup index files is based. Unreadable files
        are skipped.
        """
        for point in points:
            with contextlib.suppress(OSError, errors.BackstayError), point.open("rb") as file:
                yield decode_based_at(file, str(point))

    def kept_epochs(self, repository: Repository) -> list[EpochId]:
        """Return the IDs of the daily encryption keys that this host still has. Only keys that were created for the
        repository's current recipients (public keys) are included.
        """
        return [key.id for _, trust, key in self._epochs() if key is not None and trust == repository.trust.number]

    def end_epoch(self) -> None:
        """Delete this host's daily keys so that the next backup or archive batch uses a new key."""
        for path in self._files(_EPOCH):
            self._remove(path)

    def lend_epochs(self, repository: Repository) -> None:
        """Add this host's daily keys to `repository` so that it can decrypt the last backup and the others from that day."""
        for _, _, key in self._epochs():
            if key is not None:
                repository.add_key(key)

    def note_key_use(self, now: datetime) -> None:
        """Record that a private key has decrypted a backup. Does nothing if this host has no state for the repository."""
        with contextlib.suppress(OSError, errors.BackstayError):
            if file_status.is_dir(self._directory):
                rewrite(self._disk, self._directory / "key-used", now.isoformat().encode(), mode=0o600)

    def last_key_use(self) -> datetime | None:
        """Return the time at which a private key last decrypted a backup on this host, or None."""
        with contextlib.suppress(ValueError):
            return datetime.fromisoformat((self._read(self._directory / "key-used") or b"").decode())
        return None

    def _epochs(self) -> Iterator[tuple[Path, int, EpochKey | None]]:
        """Yield (path, trust document number, key) for each daily key file. The key is None if the file is corrupt."""
        for path in self._files(_EPOCH):
            match = _EPOCH.fullmatch(path.name)
            assert match is not None
            try:
                trust, secret = (self._read(path) or b"").decode().split()
                yield path, int(trust), EpochKey(EpochId(int(match[1]), bytes.fromhex(match[2])), bytes.fromhex(secret))
            except ValueError:
                yield path, 0, None

    def memory(self, cluster: str) -> WriterMemory | None:
        """Load the index of the cluster's last backup, or return None if there is none. Raises `StateUnusable` if it
        cannot be read.
        """
        paths = self._points(cluster)
        if not paths:
            return None
        try:
            with paths[-1].open("rb") as file:
                return decode_memory(file, str(paths[-1]))
        except FileNotFoundError:
            return None
        except OSError as problem:
            raise self._unusable(paths[-1], problem) from problem

    def lineage(self, cluster: str) -> str:
        """Return the lineage ID of this host's last backup of `cluster`, or an empty string if there is none."""
        return "".join(path.name.split("-")[-2] for path in self._points(cluster)[-1:])

    def last_backups(self, cluster: str) -> LastBackups:
        """Return the stored fingerprints of this host's most recent backups of `cluster`."""
        return LastBackups(self._directory.parent, cluster, self._directory.name, self._disk)

    def deletion_after(self, cluster: str, backup: str) -> MassDeletion | None:
        """Return this host's summary of the keys that were deleted after `backup`, a backup that is under a retention
        hold. Return None if there is no summary.
        """
        return self.last_backups(cluster).deletions.summary(backup)

    def left_by_other_host(self, cluster: str) -> LastBackups:
        """Return the last backup taken by this host's predecessor, as recorded by `backstay admit`. The predecessor may
        have backed up a different etcd, so a mismatch with that backup is not by itself evidence of data loss.
        """
        return LastBackups(self._directory, cluster, "left", self._disk)

    def remembered(self, cluster: str) -> Iterator[RememberedPoint]:
        """Yield the revision and time of this host's last backup. backstay 0.3.0 and earlier also recorded older
        backups that had a higher revision, and those are yielded too. Unreadable files are skipped.
        """
        for path in self._points(cluster):
            with contextlib.suppress(OSError, errors.BackstayError), path.open("rb") as file:
                made = datetime.fromtimestamp(os.fstat(file.fileno()).st_mtime, UTC)
                yield RememberedPoint(decode_revision(file, str(path)), made)
        for path in self._files(re.compile(rf"earlier-{re.escape(cluster)}-[0-9]{{1,19}}")):
            with contextlib.suppress(ValueError):
                made = datetime.fromisoformat((self._read(path) or b"").decode().strip()).astimezone(UTC)
                yield RememberedPoint(int(path.name.rpartition("-")[2]), made)

    def remember(self, memory: WriterMemory) -> None:
        """Save the index of a committed backup and delete the indexes of older backups."""
        self._make()
        before = self._points(memory.cluster)
        path = self._directory / f"point-{memory.cluster}-{memory.lineage}-{memory.sequence:016d}"
        if path in before:
            return
        with durable_file(self._disk, path) as file:
            for piece in encode_memory(memory):
                file.write([piece])
        for old in before:
            self._remove(old)
        self._remove_old_epochs(memory.based_at)
        epochs = list(self._epochs())
        for epoch, trust, _ in epochs:
            # This key is obsolete because the keys have been rotated.
            if any(trust < later for _, later, _ in epochs):
                self._remove(epoch)

    def companions(self, cluster: str) -> StoredCompanions | None:
        """Return a reference to the control-plane files that this host last stored, or None if there is no record of
        them. In that case, the next backup stores the files again.
        """
        for path in self._files(re.compile(rf"companions-{re.escape(cluster)}-[0-9a-f]{{16}}")):
            words = (self._read(path) or b"").decode("ascii", "replace").split()
            if len(words) == 4 and words[3].isdigit():
                return StoredCompanions(
                    words[0], words[1], RunReference(ObjectClass.COMPANIONS, words[2], int(words[3]))
                )
        return None

    def remember_companions(self, cluster: str, stored: StoredCompanions, entropy: Entropy) -> None:
        """Save a reference to the stored control-plane files, replacing the previous one."""
        if self.companions(cluster) == stored:
            return
        self._make()
        before = self._files(re.compile(rf"companions-{re.escape(cluster)}-[0-9a-f]{{16}}"))
        content = f"{stored.digest} {stored.base} {stored.run.name} {stored.run.size}\n".encode()
        write_durable(self._disk, self._directory / f"companions-{cluster}-{entropy(8).hex()}", content)
        for old in before:
            self._remove(old)

    def proven_merges(self) -> frozenset[str]:
        """Return the IDs of the merged data files that this host has created or verified (`MergedRow.id` in `point_states`)."""
        return frozenset(path.name.removeprefix("merge-") for path in self._files(_MERGE))

    def remember_merges(self, rows: Collection[str]) -> None:
        """Record verified merged data files, so that they are not read again and can be trusted when pruning without a
        private key.
        """
        new = set(rows) - self.proven_merges()
        if new:
            self._make()
        for row in sorted(new):
            self._note(self._directory / f"merge-{row}", "")

    def own_marks(self) -> frozenset[str]:
        """Return the SHA-256 hashes of the recent commits with which this host marked backups for deletion. Other
        hosts' commits are included if this host has accepted them as the result of an earlier retention policy. Commits
        made with a stolen signing key do not normally appear here.
        """
        return frozenset(path.name.rpartition("-")[2] for path in self._files(_MARK))

    def remember_marks(self, commits: Iterable[Manifest]) -> None:
        """Record commits with deletion marks that this host made or accepted, so that it does not report those
        deletions as unexpected later. This record does not authorise any deletion.
        """
        # Ignore write errors. The backups have already been marked for deletion, so at worst those marks are reported
        # as unexpected.
        with contextlib.suppress(errors.BackstayError):
            self._make()
            for commit in commits:
                self._note(self._directory / f"mark-{int(commit.time.timestamp()):012d}-{commit.sha256}", "")
            for old in self._files(_MARK)[:-_MOST_MARKS]:
                self._remove(old)

    def require_seen(self, repository: Repository, only_lineage: str = "") -> None:
        """Raise `RepositoryRolledBack` if the repository has unexpectedly lost something that this host has seen: the
        root key, the trust document or the newest manifests.
        """
        self.require_same_trust(repository)
        for lineage, sequence, sha256 in self.seen_manifests():
            if only_lineage in ("", lineage):
                require_seen(repository, lineage, sequence, sha256)

    def require_same_trust(self, repository: Repository) -> None:
        """Raise `RepositoryRolledBack` unless the repository still has the root key and trust document that this host has seen."""
        roots = self.roots()
        if roots and not set(roots) & set(repository.description.root):
            raise errors.RepositoryRolledBack(
                "the repository at this location was replaced by a different one",
                where=repository.store.location,
                why="the repository's root key does not match the root key that this host recorded for it",
            )
        self._require_trust(repository)

    def seen_manifests(self) -> Iterator[tuple[str, int, str]]:
        """Yield the newest manifest that this host has seen in each chain of backups (lineage), as (lineage, sequence
        number, SHA-256).
        """
        for path in self._files(_SEEN):
            found = _SEEN.fullmatch(path.name)
            data = self._read(path)
            if found is not None and data is not None:
                yield found[1], int(found[2]), data.decode("ascii", "replace").strip()

    def _require_trust(self, repository: Repository) -> None:
        """Raise `RepositoryRolledBack` if a version of the trusted key list (trust document) that this host has seen
        was removed or replaced.

        Removing it could reinstate a revoked host or a removed recipient. An attacker who has a superseded root key
        could also replace it with any number of forged versions.
        """
        hashes = {trust.number: trust.sha256 for trust in repository.trust_history}
        for path in self._files(_TRUST):
            number, seen = int(path.name[-16:]), (self._read(path) or b"").decode("ascii", "replace").strip()
            if number > repository.trust.number or hashes.get(number, seen) != seen:
                raise trust_rolled_back(number, repository.store.location)

    def see_new_root(self, repository: Repository) -> None:
        """Record in this host's state that the repository's root key has been replaced. This is done immediately
        because the host's next backup may be days away. Does nothing if the host has no state for the repository.
        """
        note = self._directory / f"trust-{repository.trust.number:016d}"
        # Read-only commands must work even if the disk is full.
        with contextlib.suppress(OSError, errors.BackstayError):
            if repository.trust.root and file_status.is_dir(self._directory) and not file_status.exists(note):
                self.see_trust(repository)

    def see_trust(self, repository: Repository) -> None:
        """Remember which trust document (the repository's list of authorised keys) a backup uses. Raises
        `RepositoryRolledBack` if it is older than the last one that this host has seen.
        """
        self._require_trust(repository)
        self._make()
        path = self._directory / f"trust-{repository.trust.number:016d}"
        self._note(path, f"{repository.trust.sha256}\n")
        self.keep_root_documents(repository)
        for old in self._files(_TRUST):
            if old.name < path.name:
                self._remove(old)

    def root_documents(self) -> BlobStore | None:
        """Return a blob store with this host's local copies of the repository's description and its signed lists of
        trusted keys (trust documents). Return None if there are no copies.
        """
        directory = self._directory / _DOCUMENTS
        return LocalStore(directory) if file_status.is_dir(directory) else None

    def keep_root_documents(self, repository: Repository) -> None:
        """Save local copies of the repository description and trust documents, which cannot be recreated without the root key."""
        if not file_status.is_dir(self._directory):
            return
        with contextlib.suppress(OSError, errors.BackstayError):  # A full disk must not prevent a backup.
            for name, data in repository.root_documents.items():
                path = self._directory / _DOCUMENTS / name
                path.parent.mkdir(exist_ok=True, mode=DIRECTORY_MODE)
                self._note(path, data.decode())

    def keep_holds(self, repository: Repository) -> None:
        """Keep local copies of the files that place and release retention holds, and upload any that have disappeared
        from the repository. No other file refers to them, so their deletion would otherwise go unnoticed.
        """
        directory = self._directory / _DOCUMENTS
        with contextlib.suppress(OSError, errors.BackstayError):  # Ignore errors, because the next backup tries again.
            stored = {blob.name for blob in repository.store.list("holds/")}
            kept = {f"holds/{path.name}" for path in file_status.glob(directory, "holds/[!.]*")}
            for name in sorted(filter(_HOLD.fullmatch, stored ^ kept)):
                with contextlib.suppress(errors.ObjectDamaged, errors.SignatureWrong):
                    data = repository.fetch(name) if name in stored else (directory / name).read_bytes()
                    if repository.trust.writer(read_document(data, name).key) is None:
                        continue
                    if name in stored:
                        (directory / "holds").mkdir(parents=True, exist_ok=True, mode=DIRECTORY_MODE)
                        self._note(directory / name, data.decode())
                    else:
                        repository.store.put(name, data)

    def see(self, manifest: Manifest) -> None:
        """Record `manifest` as the newest known manifest of its lineage."""
        self._make()
        path = self._directory / f"seen-{manifest.lineage}-{manifest.sequence:016d}"
        self._note(path, f"{manifest.sha256}\n")
        for old in self._files(_SEEN):
            if old.name.startswith(f"seen-{manifest.lineage}-") and old.name < path.name:
                self._remove(old)

    def _points(self, cluster: str) -> list[Path]:
        pattern = re.compile(rf"point-{re.escape(cluster)}-{object_names.LINEAGE}-[0-9]{{16}}")
        found = []
        for path in self._files(pattern):
            with contextlib.suppress(FileNotFoundError):  # Another agent on this host may have just removed the file.
                # Sort by modification time rather than by name, because the newest file may belong to a different
                # lineage.
                found.append((path.stat().st_mtime_ns, path.name, path))
        return [path for _, _, path in sorted(found)]


class StateOfCopy(WriterState):
    """This host's local state for a repository copy created by `backstay copy`. It is separate from the state for the
    original repository, because the copy may lag behind.

    Every command that accesses the copy uses this state, so that the copy can take over from the original. Signing keys
    apply to both repositories and remain in the original's state.
    """

    def __init__(self, original: WriterState, location: str) -> None:
        where = location if "://" in location else os.path.realpath(location)
        super().__init__(original.directory / "copies", hashlib.sha256(where.encode()).hexdigest()[:16], original._disk)
        self._original = original

    @property
    def original(self) -> WriterState:
        return self._original

    @property
    def maintainer(self) -> WriterState:
        return self._original.maintainer

    def found(self, key: SigningKey, roots: tuple[str, ...]) -> None:
        self._original.found(key, roots)

    def prepare(self, key: SigningKey) -> None:
        self._original.prepare(key)

    def settle(self, repository: Repository) -> None:
        self._original.settle(repository)

    def has_signing_key(self) -> bool:
        return self._original.has_signing_key()

    def signing_key(self) -> SigningKey:
        return self._original.signing_key()

    def proven_merges(self) -> frozenset[str]:
        return super().proven_merges() | self._original.proven_merges()

    def own_marks(self) -> frozenset[str]:
        return super().own_marks() | self._original.own_marks()

    def lend_epochs(self, repository: Repository) -> None:
        super().lend_epochs(repository)
        self._original.lend_epochs(repository)

    def see_trust(self, repository: Repository) -> None:
        """Record this copy's trust document (its list of trusted keys), after checking that it is not older than the
        original repository's.

        An older document may be missing a key revocation, so an outdated copy does not accept backups until it is
        repaired.
        """
        self._original._require_trust(repository)
        super().see_trust(repository)

    @property
    def has_backups(self) -> bool:
        """Whether this host has taken any backups directly into this copy of the repository."""
        return bool(self._files(_POINT))

    def last_backups(self, cluster: str) -> LastBackups:
        """Return this host's summaries of the last backups in this copy of the repository. Until the host writes a
        backup directly to the copy, the last copied backup is normally used.
        """
        destination = f"{self._original.directory.name} {self.directory.name}"
        state = self._original.directory.parent
        return LastBackups(state, cluster, destination, self._disk, inherit=lambda: self._last_copied(cluster))

    def see_copy(self, source: WriterState, catalogue: Catalogue) -> None:
        """Record the newest manifests in the copied repository so that a later rollback can be detected."""
        for lineage in catalogue.lineages:
            if lineage.head is not None:
                self.see(lineage.head)
        # Ignore errors. At worst, if backups are later written directly to the copy, it keeps one more backup than
        # necessary.
        with contextlib.suppress(errors.BackstayError):
            self.remember_copied(source, catalogue.points)

    def remember_copied(self, source: WriterState, points: Sequence[Manifest]) -> None:
        """Save the revisions and hashes of this host's last backup if it is among the backups that were just copied
        (`points`). The first backup that is written directly to the copy can then be compared with it to detect data
        loss.
        """
        names = {point.id for point in points}
        for cluster in {point.cluster for point in points}:
            kept = self._copied(cluster)
            before = next(reversed(kept.read()), None)
            for last in source.last_backups(cluster).read()[-1:]:
                if last.id in names and (before is None or before.id != last.id):
                    state = last.fingerprint()
                    if state.keys is not None:
                        kept.add(replace(last, state=state), before)

    def _copied(self, cluster: str) -> LastBackups:
        return LastBackups(self.directory, cluster, "copied", self._disk)

    def _last_copied(self, cluster: str) -> LastBackup | None:
        last = next(reversed(self._copied(cluster).read() or self._original.last_backups(cluster).read()), None)
        if last is None:
            return None
        lineage, _, sequence = last.id.partition("-")
        if any(own == lineage and head >= int(sequence) for own, head, _ in self.seen_manifests()):
            return last
        # This backup was never copied, so the copy of the repository will assign its ID to a different backup. Change
        # its sequence number to 0 so that the two are not confused.
        return replace(last, id=f"{lineage}-0")


def _day_of(time: datetime) -> int:
    return int(f"{time.astimezone(UTC):%Y%m%d}")
