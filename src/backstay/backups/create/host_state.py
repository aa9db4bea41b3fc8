"""The state of a repository on this host: files in the state directory, readable by their owner only.

    STATE/<repository>/root                                     the root keys that this host has seen, one per line
    STATE/<repository>/signing.key                              the key that signs this host's manifests
    STATE/<repository>/signing.key.next                         a new key, which replaces signing.key when the repository trusts it
    STATE/<repository>/epoch-<epoch>                            the key of today, or of the last backup: trust number, key in hex
    STATE/<repository>/point-<cluster>-<lineage>-<sequence>     the memory of the last point (repository.points.memory)
    STATE/<repository>/earlier-<cluster>-<revision>             up to 0.3.0: the time of an older point with a higher revision
    STATE/<repository>/companions-<cluster>-<random>            the last companions (`StoredCompanions`): digest, base, run, size
    STATE/<repository>/seen-<lineage>-<sequence>                SHA-256 of the newest known manifest of a lineage
    STATE/<repository>/trust-<number>                           SHA-256 of the newest trust document that a backup used
    STATE/<repository>/key-used                                 when an identity last decrypted a backup on this host
    STATE/<repository>/documents/                               copies of backstay.json and trust/, for `backstay repair`
    STATE/<repository>/copies/<location>/                       the same for a copy, without the signing key (`StateOfCopy`)
    STATE/maintainer/<repository>/signing.key                   the key of a maintainer, if this host has one
    STATE/<repository>/merge-<row>                              a merged run that this host has proven (see `point_states`)
    STATE/<repository>/mark-<second>-<sha256>                   a commit that marks backups for deletion, as this host has wanted
    STATE/<repository>/policy-<cluster>                         the retention policy of the last check (`retention.last_policy`)

No file is changed in place: a new one is written completely, then older ones are removed; the newest counts. Without the directory,
a host cannot sign backups. Without the file of the last point, its next backup is a full one.
"""

import contextlib
import fcntl
import hashlib
import os
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

from backstay import errors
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
lazy from backstay.durable.git_trees import hide_from_git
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
_DIRECTORY_MODE = 0o700


def furthest_point(state: Path, cluster: str) -> RememberedPoint | None:
    """The point of `cluster` with the highest revision that the state directory records, or None."""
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


class WriterState:
    """The state directory of one repository. `key` is used if the directory has no signing key."""

    def __init__(self, directory: Path, repository: str, disk: Disk, key: SigningKey | None = None) -> None:
        self._directory = StateDirectory(directory).repository(repository)
        self._disk = disk
        self._key = key

    @property
    def directory(self) -> Path:
        """Where the files are."""
        return self._directory

    @property
    def host_directory(self) -> Path:
        """The state directory of the host."""
        return self.original.directory.parent

    @property
    def original(self) -> WriterState:
        """The state that has the signing key: this one, unless it is the state of a copy."""
        return self

    def at(self, location: str) -> WriterState:
        """The state for the repository at `location`: that of a copy, if this host has made one there."""
        copy = StateOfCopy(self.original, location)
        return copy if file_status.exists(copy.directory) else self.original

    def found(self, key: SigningKey, roots: tuple[str, ...]) -> None:
        """Store the signing key and the root keys of a repository. Raises `TargetExists`, and the errors of writing."""
        self._make()
        write_durable(self._disk, self._directory / SIGNING_KEY, f"{key.as_text()}\n".encode())
        self.pin(roots)

    def prepare(self, key: SigningKey) -> None:
        """Store the successor of this host's key. `settle` replaces the key when the repository trusts the successor."""
        self._make()
        self._remove(self._next)
        write_durable(self._disk, self._next, f"{key.as_text()}\n".encode())

    def settle(self, repository: Repository) -> None:
        """Replace this host's key by its successor if the repository trusts the successor. Finishes an interrupted change too."""
        data = self._read(self._next)
        if data is None:
            return
        key = read_signing_key(data.decode("utf-8", "replace"), str(self._next))
        if repository.trust.writer(key.public) is None:
            return
        try:
            with contextlib.suppress(FileNotFoundError):  # a running archive has just done the same
                os.replace(self._next, self._directory / SIGNING_KEY)
            self._disk.sync_directory(self._directory)
        except OSError as problem:
            raise self._unusable(self._next, problem) from problem

    @property
    def _next(self) -> Path:
        return self._directory / "signing.key.next"

    def pin(self, roots: tuple[str, ...]) -> None:
        """Store the root keys of a repository at its first use."""
        self._make()
        self._note(self._directory / "root", "".join(f"{root}\n" for root in roots))

    def roots(self) -> tuple[str, ...]:
        """The stored root keys; empty if there are none."""
        data = self._read(self._directory / "root")
        return tuple(data.decode().split()) if data is not None else ()

    @property
    def maintainer(self) -> WriterState:
        """The directory of a maintainer's key. It is separate, so that an agent on the same host can be denied access."""
        return WriterState(StateDirectory(self._directory.parent).maintainer, self._directory.name, self._disk)

    def has_signing_key(self) -> bool:
        """Whether this host may sign backups."""
        return self._key is not None or file_status.exists(self._directory / SIGNING_KEY)

    def maintaining_key(self) -> SigningKey:
        """The key that signs maintenance: the maintainer's key if it exists, else this host's key. Raises `SigningKeyInvalid`."""
        own = self.maintainer
        return own.signing_key() if own.has_signing_key() else self.signing_key()

    def signing_key(self) -> SigningKey:
        """The key of this host. Raises `SigningKeyInvalid`."""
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
        """The key of today. A change of the repository's trust, or a damaged slot, starts a new key."""
        if not repository.is_sealed:
            return None
        return self._key_of_days(repository, (_day_of(now),), now, entropy)

    def archive_epoch(self, repository: Repository, cluster: str, now: datetime, entropy: Entropy) -> EpochKey | None:
        """Return the key for an archive batch: the key of the day of the last full backup if it is usable, otherwise today's.

        A host that is reverted to yesterday's state loses today's key, but must still read its batches to notice lost changes.
        The host keeps the key of the last full backup anyway.
        """
        if not repository.is_sealed:
            return None
        days = [_day_of(time) for time in (*self._full_backup_times(self._points(cluster)[-1:]), now)]
        return self._key_of_days(repository, days, now, entropy)

    def _key_of_days(self, repository: Repository, days: Sequence[int], now: datetime, entropy: Entropy) -> EpochKey:
        """Return the usable key of the first of `days` that has one, or else create a key for today."""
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
        """Keep only the keys of today, of the last backup, and of the archive after it. So an intruder reads no older backup."""
        outdated = [(path, key) for path, _, key in self._epochs() if key is None or key.id.day != _day_of(now)]
        needed: set[int] = set()
        for based_at in self._full_backup_times(self._files(_POINT) if outdated else ()):
            needed |= {_day_of(based_at), _day_of(based_at + timedelta(days=1))}
        for path, key in outdated:
            if key is None or key.id.day not in needed:
                self._remove(path)

    def _full_backup_times(self, points: Iterable[Path]) -> Iterator[datetime]:
        """Yield the time of the full backup on which each remembered point builds. Unreadable files are skipped."""
        for point in points:
            with contextlib.suppress(OSError, errors.BackstayError), point.open("rb") as file:
                yield decode_based_at(file, str(point))

    def kept_epochs(self, repository: Repository) -> list[EpochId]:
        """The daily keys that this host still has for the present recipients."""
        return [key.id for _, trust, key in self._epochs() if key is not None and trust == repository.trust.number]

    def end_epoch(self) -> None:
        """Remove the key of today, so that the next backup or batch gets a new one."""
        for path in self._files(_EPOCH):
            self._remove(path)

    def lend_epochs(self, repository: Repository) -> None:
        """Let `repository` decrypt the last backup of this host, and the others of that day."""
        for _, _, key in self._epochs():
            if key is not None:
                repository.add_key(key)

    def note_key_use(self, now: datetime) -> None:
        """Remember that an identity has decrypted a backup, if this host has a state of the repository."""
        with contextlib.suppress(OSError, errors.BackstayError):
            if file_status.is_dir(self._directory):
                rewrite(self._disk, self._directory / "key-used", now.isoformat().encode(), mode=0o600)

    def last_key_use(self) -> datetime | None:
        """The time of the last `note_key_use`."""
        with contextlib.suppress(ValueError):
            return datetime.fromisoformat((self._read(self._directory / "key-used") or b"").decode())
        return None

    def _epochs(self) -> Iterator[tuple[Path, int, EpochKey | None]]:
        """Each file with a key: its path, the number of the trust document, and the key; None if the file is damaged."""
        for path in self._files(_EPOCH):
            match = _EPOCH.fullmatch(path.name)
            assert match is not None
            try:
                trust, secret = (self._read(path) or b"").decode().split()
                yield path, int(trust), EpochKey(EpochId(int(match[1]), bytes.fromhex(match[2])), bytes.fromhex(secret))
            except ValueError:
                yield path, 0, None

    def memory(self, cluster: str) -> WriterMemory | None:
        """The memory of the last point of a cluster, or None. Raises `StateUnusable`."""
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
        """The lineage of this host's last backup of a cluster; empty if it remembers none."""
        return "".join(path.name.split("-")[-2] for path in self._points(cluster)[-1:])

    def last_backups(self, cluster: str) -> LastBackups:
        """The fingerprints of this host's last backups of a cluster."""
        return LastBackups(self._directory.parent, cluster, self._directory.name, self._disk)

    def deletion_after(self, cluster: str, backup: str) -> MassDeletion | None:
        """What this host knows about the keys that were deleted after a held backup."""
        return self.last_backups(cluster).deletions.summary(backup)

    def left_by_other_host(self, cluster: str) -> LastBackups:
        """The backup that `admit` has read, if it may be of another etcd. A difference from it is no break."""
        return LastBackups(self._directory, cluster, "left", self._disk)

    def remembered(self, cluster: str) -> Iterator[RememberedPoint]:
        """The last point and older ones with a higher revision, without their records. Unreadable files are skipped."""
        for path in self._points(cluster):
            with contextlib.suppress(OSError, errors.BackstayError), path.open("rb") as file:
                made = datetime.fromtimestamp(os.fstat(file.fileno()).st_mtime, UTC)
                yield RememberedPoint(decode_revision(file, str(path)), made)
        for path in self._files(re.compile(rf"earlier-{re.escape(cluster)}-[0-9]{{1,19}}")):
            with contextlib.suppress(ValueError):
                made = datetime.fromisoformat((self._read(path) or b"").decode().strip()).astimezone(UTC)
                yield RememberedPoint(int(path.name.rpartition("-")[2]), made)

    def remember(self, memory: WriterMemory) -> None:
        """Store the memory of a committed point, and remove the memory of older points."""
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
            if any(trust < later for _, later, _ in epochs):  # the keys were rotated
                self._remove(epoch)

    def companions(self, cluster: str) -> StoredCompanions | None:
        """The companions that this host stored last. If this is None, the next backup stores them again."""
        for path in self._files(re.compile(rf"companions-{re.escape(cluster)}-[0-9a-f]{{16}}")):
            words = (self._read(path) or b"").decode("ascii", "replace").split()
            if len(words) == 4 and words[3].isdigit():
                return StoredCompanions(
                    words[0], words[1], RunReference(ObjectClass.COMPANIONS, words[2], int(words[3]))
                )
        return None

    def remember_companions(self, cluster: str, stored: StoredCompanions, entropy: Entropy) -> None:
        """Remember the stored companions, and remove the older record."""
        if self.companions(cluster) == stored:
            return
        self._make()
        before = self._files(re.compile(rf"companions-{re.escape(cluster)}-[0-9a-f]{{16}}"))
        content = f"{stored.digest} {stored.base} {stored.run.name} {stored.run.size}\n".encode()
        write_durable(self._disk, self._directory / f"companions-{cluster}-{entropy(8).hex()}", content)
        for old in before:
            self._remove(old)

    def proven_merges(self) -> frozenset[str]:
        """The merged runs that this host has made or proven, as ids of their rows (`MergedRow.id` in `point_states`)."""
        return frozenset(path.name.removeprefix("merge-") for path in self._files(_MERGE))

    def remember_merges(self, rows: Collection[str]) -> None:
        """Remember proven merged runs. They are not read again, and a sweep without an identity can rely on them."""
        new = set(rows) - self.proven_merges()
        if new:
            self._make()
        for row in sorted(new):
            self._note(self._directory / f"merge-{row}", "")

    def own_marks(self) -> frozenset[str]:
        """The SHA-256 of the last marks that this host has made or inherited. A thief with its key leaves none here."""
        return frozenset(path.name.rpartition("-")[2] for path in self._files(_MARK))

    def remember_marks(self, commits: Iterable[Manifest]) -> None:
        """Remember commits that mark backups, so that they are not reported as somebody else's. They permit no deletion."""
        with contextlib.suppress(errors.BackstayError):  # the marks exist, and without the note they are only reported
            self._make()
            for commit in commits:
                self._note(self._directory / f"mark-{int(commit.time.timestamp()):012d}-{commit.sha256}", "")
            for old in self._files(_MARK)[:-_MOST_MARKS]:
                self._remove(old)

    def require_seen(self, repository: Repository, only_lineage: str = "") -> None:
        """Raise `RepositoryRolledBack` unless the root key, the trust and each newest manifest known to this host still exist."""
        self.require_same_trust(repository)
        for lineage, sequence, sha256 in self.seen_manifests():
            if only_lineage in ("", lineage):
                require_seen(repository, lineage, sequence, sha256)

    def require_same_trust(self, repository: Repository) -> None:
        """As `require_seen`, for the root key and the trust alone."""
        roots = self.roots()
        if roots and not set(roots) & set(repository.description.root):
            raise errors.RepositoryRolledBack(
                "the repository at this location was replaced by a different one",
                where=repository.store.location,
                why="the repository's root key does not match the root key that this host recorded for it",
            )
        self._require_trust(repository)

    def seen_manifests(self) -> Iterator[tuple[str, int, str]]:
        """Lineage, sequence and SHA-256 of the newest manifest of each lineage that this host has seen."""
        for path in self._files(_SEEN):
            found = _SEEN.fullmatch(path.name)
            data = self._read(path)
            if found is not None and data is not None:
                yield found[1], int(found[2]), data.decode("ascii", "replace").strip()

    def _require_trust(self, repository: Repository) -> None:
        """Raise if a trust document that this host has seen was removed or replaced.

        An older one may still list a writer that has been revoked since, or a recipient that has been removed. And with a root key
        that was replaced, somebody can write any number of other documents in its place.
        """
        hashes = {trust.number: trust.sha256 for trust in repository.trust_history}
        for path in self._files(_TRUST):
            number, seen = int(path.name[-16:]), (self._read(path) or b"").decode("ascii", "replace").strip()
            if number > repository.trust.number or hashes.get(number, seen) != seen:
                raise trust_rolled_back(number, repository.store.location)

    def see_new_root(self, repository: Repository) -> None:
        """Remember a replaced root key at once, if this host knows the repository. Its next backup may be days away."""
        note = self._directory / f"trust-{repository.trust.number:016d}"
        with contextlib.suppress(OSError, errors.BackstayError):  # a command that only reads must work on a full disk
            if repository.trust.root and file_status.is_dir(self._directory) and not file_status.exists(note):
                self.see_trust(repository)

    def see_trust(self, repository: Repository) -> None:
        """Remember the trust document that a backup uses. Raises `RepositoryRolledBack` if it is older than the last one."""
        self._require_trust(repository)
        self._make()
        path = self._directory / f"trust-{repository.trust.number:016d}"
        self._note(path, f"{repository.trust.sha256}\n")
        self.keep_root_documents(repository)
        for old in self._files(_TRUST):
            if old.name < path.name:
                self._remove(old)

    def root_documents(self) -> BlobStore | None:
        """This host's copies of the description and the trust documents; None if it has none."""
        directory = self._directory / _DOCUMENTS
        return LocalStore(directory) if file_status.is_dir(directory) else None

    def keep_root_documents(self, repository: Repository) -> None:
        """Copy the description and the trust documents to this host. Only the root key could sign them again."""
        if not file_status.is_dir(self._directory):
            return
        with contextlib.suppress(OSError, errors.BackstayError):  # a full disk must not prevent a backup
            for name, data in repository.root_documents.items():
                path = self._directory / _DOCUMENTS / name
                path.parent.mkdir(exist_ok=True, mode=_DIRECTORY_MODE)
                self._note(path, data.decode())

    def keep_holds(self, repository: Repository) -> None:
        """Copy new holds and releases to this host, and put back those that somebody has deleted: no other file names them."""
        directory = self._directory / _DOCUMENTS
        with contextlib.suppress(OSError, errors.BackstayError):  # the next backup tries again
            stored = {blob.name for blob in repository.store.list("holds/")}
            kept = {f"holds/{path.name}" for path in file_status.glob(directory, "holds/[!.]*")}
            for name in sorted(filter(_HOLD.fullmatch, stored ^ kept)):
                with contextlib.suppress(errors.ObjectDamaged, errors.SignatureWrong):
                    data = repository.fetch(name) if name in stored else (directory / name).read_bytes()
                    if repository.trust.writer(read_document(data, name).key) is None:
                        continue
                    if name in stored:
                        (directory / "holds").mkdir(parents=True, exist_ok=True, mode=_DIRECTORY_MODE)
                        self._note(directory / name, data.decode())
                    else:
                        repository.store.put(name, data)

    def see(self, manifest: Manifest) -> None:
        """Remember the newest manifest of a lineage."""
        self._make()
        path = self._directory / f"seen-{manifest.lineage}-{manifest.sequence:016d}"
        self._note(path, f"{manifest.sha256}\n")
        for old in self._files(_SEEN):
            if old.name.startswith(f"seen-{manifest.lineage}-") and old.name < path.name:
                self._remove(old)

    def _note(self, path: Path, text: str) -> None:
        """Write a small file unless it exists. An agent and a maintainer on one host may write it at the same time."""
        if file_status.exists(path):
            return
        with contextlib.suppress(errors.TargetExists):
            write_durable(self._disk, path, text.encode())

    def _points(self, cluster: str) -> list[Path]:
        pattern = re.compile(rf"point-{re.escape(cluster)}-{object_names.LINEAGE}-[0-9]{{16}}")
        found = []
        for path in self._files(pattern):
            with contextlib.suppress(FileNotFoundError):  # another agent of this host has just removed it
                # Sorted by age, not by name, because the newest may belong to another lineage.
                found.append((path.stat().st_mtime_ns, path.name, path))
        return [path for _, _, path in sorted(found)]

    def _files(self, pattern: re.Pattern[str]) -> list[Path]:
        try:
            return sorted(path for path in self._directory.iterdir() if pattern.fullmatch(path.name))
        except FileNotFoundError:
            return []
        except OSError as problem:
            raise self._unusable(self._directory, problem) from problem

    def _read(self, path: Path) -> bytes | None:
        try:
            return path.read_bytes()
        except FileNotFoundError:
            return None
        except OSError as problem:
            raise self._unusable(path, problem) from problem

    def _remove(self, path: Path) -> None:
        try:
            path.unlink(missing_ok=True)
            self._disk.sync_directory(path.parent)
        except OSError as problem:
            raise self._unusable(path, problem) from problem

    def _make(self) -> None:
        try:
            self._directory.parent.mkdir(parents=True, exist_ok=True, mode=_DIRECTORY_MODE)
            self._directory.mkdir(exist_ok=True, mode=_DIRECTORY_MODE)
            os.chmod(self._directory, _DIRECTORY_MODE)
        except OSError as problem:
            raise self._unusable(self._directory, problem) from problem
        hide_from_git(self._disk, self._directory)

    def _unusable(self, path: Path, problem: OSError) -> errors.BackstayError:
        return errors.StateUnusable(
            "the backstay state directory on this host cannot be read or written",
            where=str(path),
            why=problem.strerror or str(problem),
        )


class StateOfCopy(WriterState):
    """The state of a copy that `backstay copy` has made. It is separate, because a copy may be older than its original.

    Every command uses it for that location, so the copy can take over. The keys, and what is known about the content of both, stay
    with the original.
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
        """A copy may lack the trust document that has revoked a key. Then it takes no backup until it is repaired."""
        self._original._require_trust(repository)
        super().see_trust(repository)

    @property
    def has_backups(self) -> bool:
        """Whether this host has made backups in the copy."""
        return bool(self._files(_POINT))

    def last_backups(self, cluster: str) -> LastBackups:
        """Until the first backup in the copy, these begin with the last one that was copied."""
        destination = f"{self._original.directory.name} {self.directory.name}"
        state = self._original.directory.parent
        return LastBackups(state, cluster, destination, self._disk, inherit=lambda: self._last_copied(cluster))

    def see_copy(self, source: WriterState, catalogue: Catalogue) -> None:
        """Remember the newest backups of the copy. If they are missing later, somebody has rolled the copy back."""
        for lineage in catalogue.lineages:
            if lineage.head is not None:
                self.see(lineage.head)
        with contextlib.suppress(errors.BackstayError):  # then one backup more stays in the copy, if it ever takes over
            self.remember_copied(source, catalogue.points)

    def remember_copied(self, source: WriterState, points: Sequence[Manifest]) -> None:
        """Keep the fingerprint of the last of `points` that this host has made, so that the copy can get a proof for it."""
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
        return replace(last, id=f"{lineage}-0")  # the copy will give its id to another backup


def _day_of(time: datetime) -> int:
    return int(f"{time.astimezone(UTC):%Y%m%d}")


def lock_file(path: Path, *, waits: bool = False) -> int | None:
    """Lock `path` until the returned descriptor is closed. Returns None if the file cannot be locked, so that backups continue.

    Raises `RunAtWork` if another process has the lock, unless the caller `waits` for it.
    """
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError:
        return None
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | (0 if waits else fcntl.LOCK_NB))
    except BlockingIOError:
        os.close(descriptor)
        raise errors.RunAtWork(
            "another backstay process is already running for this cluster", where=str(path.parent)
        ) from None
    except OSError:
        pass  # a file system without locks: then nobody can hold one
    return descriptor
