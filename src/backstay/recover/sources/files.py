"""Finds snapshot files in the directories that `doctor` searches and among the plain-file backups in a bucket."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backups.plain.destination import Destination, examine
from backstay.backups.plain.file_names import AGE, HOLD_SUFFIX
from backstay.backups.plain.gaps import files_before_gaps
from backstay.backups.plain.holds import is_held_on_suspicion
from backstay.backups.plain.origin import Origin
from backstay.backups.restore import backup_files
from backstay.blobs import BlobStore
from backstay.blobs.local import LocalStore
from backstay.durable import LocalDisk, durable_file
from backstay.history.fingerprint import file_digest
from backstay.host import Host
from backstay.host.discovery import Installation
from backstay.host.discovery.identity import is_from_other_etcd
from backstay.host.silent_mounts import Mount, is_below
from backstay.policy.plain_retention import Whose
from backstay.recover.sources.candidate import Candidate, Kind, LocalSource, NewDirectory, unreachable
from backstay.runtime import file_status
from backstay.snapshot.opened import Unpacking
from backstay.verdict.source_options import SourceOptions

_READ_FILES = 16
_READ_BYTES = 128 << 20
"""The maximum number of bytes of unencrypted backups to read for comparison in each directory. Once the limit is
reached, an older backup is normally skipped unless it has a retention hold or may belong to a different revision
history.
"""
_OLDER_FILES = 200


def find_files(
    host: Host, named: Iterable[Path], data_directory: Path | None, silent: Sequence[Mount], etcd: Installation | None
) -> Iterator[Candidate]:
    """Yield the snapshots of `etcd` that are in the default backup directories or in the additional directories
    `named`. `silent` lists the mounts whose file server is not responding.
    """
    named = tuple(named)
    for directory in dict.fromkeys([*named, *map(host.path, backup_files.USUAL_DIRECTORIES)]):
        if why := _why_unreadable(directory, silent, is_expected=directory in named):
            yield unreachable(str(directory), errors.SourceUnreadable(why))
    for found in backup_files.find_backup_files(host, named, data_directory, silent):
        suspected, uncompared = _open_questions(found.directory)
        foreign = [file for file in found.files if is_from_other_etcd(file.endpoint, etcd, host.addresses())]
        own = (file for file in found.files if file not in foreign)
        yield from _as_series([(_of_found_file(file, suspected, uncompared), file.size) for file in own])
        for file in foreign[:1]:
            why = f"it was taken from a different etcd, at {file.endpoint}"
            yield replace(_of_found_file(file, (), ()), problem=why, is_held=False, is_last_resort=True)


def of_file(source: LocalSource, time: datetime | None) -> Candidate:
    """Return the candidate for a local snapshot file."""
    options = SourceOptions(str(source.path))
    return Candidate(name=str(source.path), kind=Kind.FILE, options=options, time=time, fetch=lambda _: source)


def find_plain_copies(store: BlobStore, location: str, cluster: str, unpacking: Unpacking) -> Iterator[Candidate]:
    """Yield the plain-file backups in `store` at `location`, skipping those from other clusters. Beyond the newest
    `_OLDER_FILES`, a backup is included only if it has a retention hold or was never compared with a later backup.
    Storage errors are propagated.
    """
    folder, mark, parameters = location.partition("?")
    files: list[tuple[Candidate, int]] = []
    holdings = examine(Destination(store), Origin(name=cluster))
    uncompared = files_before_gaps(holdings, Origin(name=cluster))
    for copy in sorted(holdings.backups, key=lambda copy: copy.file.saved, reverse=True):
        address = f"{folder.rstrip('/')}/{copy.file.name}"
        size = copy.record.size if copy.record is not None else _READ_BYTES
        candidate = Candidate(
            name=address,
            kind=Kind.FILE,
            options=SourceOptions(address + mark + parameters),
            fetch=partial(_download, store, copy.file.name, unpacking),
            id=file_digest(copy.file.name, size, copy.file.revision),
            time=copy.file.saved,
            revision=copy.file.revision,
            problem=copy.flaw if copy.has_record else "",
            is_held=copy.file.is_held,
            is_suspected=copy.file.is_held and is_held_on_suspicion(Destination(store), copy.file.name),
            is_before_gap=copy.file.name in uncompared,
        )
        if Origin(name=cluster).whose(copy.origin) is not Whose.ANOTHER and (
            len(files) < _OLDER_FILES or copy.file.is_held or candidate.is_before_gap
        ):
            files.append((candidate, size))
    return _as_series(files)


def _open_questions(directory: Path) -> tuple[set[str], list[str]]:
    """Return the file names of two groups of backups in `directory`. The first group has a retention hold because data
    loss is suspected. The second has never been compared with a later backup to check for data loss.
    """
    with suppress(errors.BackstayError):  # Unreadable directories are reported by `find_files`.
        destination = Destination(LocalStore(directory))
        holdings = examine(destination)
        held = (backup.file.name for backup in holdings.backups if backup.file.is_held)
        clusters = {Origin(name=one.origin.name) if one.origin.name else one.origin for one in holdings.backups}
        uncompared = [name for cluster in clusters for name in files_before_gaps(holdings, cluster)]
        return {name for name in held if is_held_on_suspicion(destination, name)}, uncompared
    return set(), []


def _of_found_file(file: backup_files.BackupFile, suspected: Collection[str], uncompared: Collection[str]) -> Candidate:
    return replace(
        of_file(LocalSource(file.path), file.saved or file.modified),
        id=file_digest(file.path.name, file.size, file.revision),
        revision=file.revision,
        problem=file.problem,
        is_held=file_status.exists(Path(f"{file.path}{HOLD_SUFFIX}")),
        is_suspected=file.path.name in suspected,
        is_before_gap=file.path.name in uncompared,
    )


def _as_series(files: Sequence[tuple[Candidate, int]]) -> Iterator[Candidate]:
    """Link older snapshot files that are expensive to read to the next newer file, so that the comparison can normally
    skip them. `files` must be sorted newest first.

    Two files are not linked if the newer one has a lower revision or is less than half the size of the older one.
    """
    later: Candidate | None = None
    total = later_size = 0
    for number, (candidate, size) in enumerate(files):
        total += size
        is_costly = number >= _READ_FILES or total > _READ_BYTES or candidate.name.endswith(AGE)
        is_linked = False
        if (
            later is not None
            and is_costly
            and not (candidate.is_held or candidate.is_before_gap)
            and later.name.endswith(Path(candidate.name).suffix)
        ):
            is_linked = (candidate.revision or 0) <= (later.revision or 0) and size <= 2 * later_size
        later = replace(candidate, successor=later if is_linked else None)
        later_size = size
        yield later


def _download(store: BlobStore, name: str, unpacking: Unpacking, new_directory: NewDirectory) -> LocalSource:
    if name.endswith(AGE) and not unpacking.identities():
        raise errors.DecryptionFailed(
            "the file is encrypted with age", where=name, next_step="specify the private key with --identity FILE"
        )
    directory, progress = new_directory(), unpacking.progress
    progress.begin(f"downloading {name}", store.stat(name).size)
    with durable_file(LocalDisk(), directory / name) as file:
        for chunk in store.get(name):
            file.write([chunk])
            progress.advance(len(chunk))
    return LocalSource(directory / name, fetched=directory)


def _why_unreadable(directory: Path, silent: Sequence[Mount], *, is_expected: bool) -> str:
    if is_below(directory, silent):
        return "the file server is not responding"
    try:
        next(directory.iterdir(), None)
    except FileNotFoundError, NotADirectoryError:
        return "the directory does not exist" if is_expected else ""
    except OSError as problem:
        return problem.strerror or str(problem)
    return ""
