"""Find the snapshot files on this host for `doctor` and `recover`, without modifying anything.

The search covers common backup directories, any specified directories, and their immediate subdirectories. Snapshots
are recognised mainly by their headers because backup scripts use many naming schemes. Files are listed newest first.
Each uncompressed, unencrypted file gets a quick check, and the SHA-256 checksum is verified only for the newest file in
each directory.
"""

import hashlib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from backstay.backups.plain.file_names import is_sidecar, record_name
from backstay.backups.plain.metadata_file import LONGEST_BYTES, BackupRecord, decode_record, endpoint_of, origin_of
from backstay.durable.state_directory import REPAIR_SNAPSHOTS
from backstay.errors import BackstayError
from backstay.host import DiskSpace, Host
from backstay.host.silent_mounts import Mount, is_below
from backstay.runtime import file_status
from backstay.snapshot.opened import open_file
from backstay.snapshot.opened.file_type import HEAD_BYTES, UNFINISHED, is_database, packing

USUAL_DIRECTORIES = (
    REPAIR_SNAPSHOTS,
    "/backup",
    "/backups",
    "/var/backup",
    "/var/backups",
    "/var/backups/etcd",
    "/var/lib/etcd-backup",
    "/opt/etcd-backup",
    "/opt/rke/etcd-snapshots",
    "/home/core/assets/backup",  # house: allow-path: every OpenShift host has it
    "/var/lib/rancher/k3s/server/db/snapshots",
    "/var/lib/rancher/rke2/server/db/snapshots",
)
MOST_FILES = 200
_ARCHIVES = (".tar", ".tar.gz", ".tgz", ".tar.zst", ".tar.xz", ".tar.bz2")
"""The suffixes of multi-file archives. These are not treated as snapshots because they often contain manifests and
certificates.
"""
_CHUNK_BYTES = 1 << 20


@dataclass(frozen=True, slots=True)
class BackupFile:
    """A file that appears to be a snapshot. `problem` is the first problem found by the quick check, or an empty string."""

    path: Path
    modified: datetime
    size: int
    problem: str = ""
    revision: int | None = None
    """The snapshot's revision, or None if the file failed the quick check. For a compressed or encrypted file, the
    revision is taken from the metadata file and is None if there is no valid metadata.
    """
    cluster: str = ""
    """The cluster ID from the `.json` metadata file, or an empty string if unknown."""
    saved: datetime | None = None
    """The time the backup was taken, according to its metadata file. `modified` may be later because copying a file can
    change it.
    """
    endpoint: str = ""
    """The client URL from which the backup was taken, according to its metadata file."""


@dataclass(frozen=True, slots=True)
class BackupFacts:
    """The backups in one directory, newest first, and the space on the disk that contains them."""

    directory: Path
    files: tuple[BackupFile, ...]
    disk: DiskSpace | None


def find_backup_files(
    host: Host, named: Iterable[Path], data_dir: Path | None, silent: Sequence[Mount] = ()
) -> tuple[BackupFacts, ...]:
    """Find the backups in the directories in `named` and in the default directories. The result includes the `named`
    directories even if they are empty. Directories inside `data_dir` or on an unresponsive mount (`silent`) are
    skipped.
    """
    named = tuple(named)
    directories = dict.fromkeys([*named, *(host.path(usual) for usual in USUAL_DIRECTORIES)])
    found = []
    seen: set[Path] = set()
    for directory in directories:
        if is_below(directory, silent) or (data_dir is not None and directory.is_relative_to(data_dir)):
            continue
        files = tuple(file for file in _files(directory, silent) if file.path not in seen)
        seen.update(file.path for file in files)
        if files or directory in named:
            found.append(BackupFacts(directory, files, host.disk(directory)))
    return tuple(found)


def problem_of(path: Path, *, with_digest: bool) -> str:
    """Check a snapshot file and return a description of the problem, or an empty string if none is found. The whole
    file is read only if `with_digest` is set. Compressed and encrypted files are not checked.
    """
    return _check(path, with_digest=with_digest)[0]


def _files(directory: Path, silent: Sequence[Mount]) -> tuple[BackupFile, ...]:
    paths = [path for path in _files_below(directory, silent) if _is_snapshot(path)]
    statuses = sorted(((path.stat(), path) for path in paths), key=lambda entry: -entry[0].st_mtime)
    found = []
    for number, (status, path) in enumerate(statuses[:MOST_FILES]):
        problem, revision = _check(path, with_digest=number == 0)
        changed = datetime.fromtimestamp(status.st_mtime, UTC)
        cluster, endpoint, record = _read_record(path)
        saved = None
        if record is not None:
            saved, revision = record.saved, record.revision if revision is None and not problem else revision
        found.append(BackupFile(path, changed, status.st_size, problem, revision, cluster, saved, endpoint))
    return tuple(found)


def _read_record(path: Path) -> tuple[str, str, BackupRecord | None]:
    """Return the cluster ID, the endpoint and the decoded metadata from a backup's `.json` file. The metadata is None
    if the file is missing or incomplete.
    """
    try:
        with path.with_name(record_name(path.name)).open("rb") as file:
            data = file.read(LONGEST_BYTES)
    except OSError:
        return "", "", None
    record = decode_record(data)
    return origin_of(data).cluster, endpoint_of(data), record if isinstance(record, BackupRecord) else None


def _files_below(directory: Path, silent: Sequence[Mount]) -> Iterator[Path]:
    """Yield the files in a directory and its immediate subdirectories, because some tools create one subdirectory per
    date. Subdirectories that are etcd data directories are skipped.
    """
    for entry in (child for child in _entries(directory) if not is_below(child, silent)):
        try:
            if file_status.is_file(entry):
                yield entry
            elif file_status.is_dir(entry) and not file_status.is_dir(entry / "member"):
                yield from [child for child in _entries(entry) if file_status.is_file(child)]
        except OSError:
            continue  # Skip entries that the current user cannot read.


def _entries(directory: Path) -> list[Path]:
    try:
        return sorted(directory.iterdir())
    except OSError:
        return []


def _is_snapshot(path: Path) -> bool:
    name = path.name.lower()
    if name.endswith(UNFINISHED):
        return False
    try:
        if is_database(_head_of(path)):
            return True
    except OSError:
        return False
    # A file without a database header, such as a compressed or encrypted one, is treated as a snapshot if it is named
    # like one.
    is_called_one = ".db" in name or ("etcd" in name and "snap" in name) or "on-demand" in name
    return is_called_one and not name.endswith(_ARCHIVES) and not is_sidecar(name)


def _head_of(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(HEAD_BYTES)


def _check(path: Path, *, with_digest: bool) -> tuple[str, int | None]:
    """Check a snapshot file. Return any problem found, and the latest revision if it can be read without decompressing
    or decrypting the file.
    """
    try:
        if packing(_head_of(path), path.name):
            return "", None
        with open_file(path) as store:
            if store.database.missing_bytes:
                return f"the file is truncated: {store.database.missing_bytes} bytes are missing", None
            if store.trailer is None:
                return "it does not have a trailing SHA-256 checksum", None
            if with_digest and _digest(store.place, store.content_size) != store.trailer:
                return "the SHA-256 checksum does not match, so the file has changed since it was saved", None
            return "", store.revision
    except BackstayError as problem:
        return problem.what, None
    except OSError as problem:
        return problem.strerror or str(problem), None


def _digest(path: Path, size: int) -> bytes:
    digest = hashlib.sha256()
    with path.open("rb") as file:
        while size and (chunk := file.read(min(size, _CHUNK_BYTES))):
            digest.update(chunk)
            size -= len(chunk)
    return digest.digest()
