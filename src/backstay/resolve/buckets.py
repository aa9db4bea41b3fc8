"""Locate snapshots in buckets and on SFTP servers by URL, for all commands that read a snapshot.

    with local_snapshot("s3://bucket/etcd/on-demand-1796094900.zip?endpoint=https://minio", access, progress) as path:

Snapshot URLs look the same as repository URLs, so the storage must be queried: a URL refers to a snapshot if it names a
non-empty object and there is no repository under it. Credentials and parameters are the same as for a repository.
"""

import posixpath
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from urllib.parse import quote

from backstay import errors
from backstay.errors.suggest import OWN, fragment, suggest
from backstay.repository.object_names import DESCRIPTION
from backstay.resolve.repositories import Access, opened_store
from backstay.telemetry import Progress
lazy from backstay.backups.folder.scan import may_be_backup
lazy from backstay.blobs.interface import Blob, BlobStore, is_name
lazy from backstay.blobs.location import SCHEMES, Location, parse_location
lazy from backstay.blobs.wrappers.retry import RetryPolicy
lazy from backstay.sources.bucket import BucketFile


def is_address(text: str) -> bool:
    """Check whether `text` is a remote storage URL."""
    scheme, separator, _ = text.partition("://")
    return bool(separator) and scheme in SCHEMES and scheme != "file"


def is_bucket_snapshot(text: str, access: Access) -> bool:
    """Check whether `text` refers to a file in remote storage rather than a repository.

    Return False if the storage has to be queried but is unreachable, because opening the URL as a repository will
    report the same error.
    """
    parameters = text.partition("?")[2]
    if not is_address(text) or "@" in parameters:  # REPO@BACKUP
        return False
    try:
        folder, name = _split(text)
        if name and folder.scheme != "sftp" and "@" not in text and not is_name(posixpath.join(folder.path, name)):
            return True  # This name is not valid for a repository.
        with opened_store(folder, access, RetryPolicy(attempts=1), read_only=True) as store:
            # Some storage backends represent each directory as an empty object.
            return bool(name) and store.stat(name).size > 0 and not _has_repository(store, name)
    except errors.BackstayError:
        return False


@contextmanager
def local_snapshot(text: str, access: Access, progress: Progress, scratch: Path | None = None) -> Iterator[Path]:
    """Yield a local path for `text`, downloading it to a temporary file if it is a URL. Raises the same errors as
    `download_snapshot`.
    """
    if not is_address(text):
        yield Path(text)
        return
    with _one_file(text, access) as file, file.downloaded(access.scratch(scratch), progress) as path:
        yield path


def download_snapshot(text: str, access: Access, directory: Path, progress: Progress) -> Path | None:
    """Download the snapshot at the URL `text` into `directory` and return its path, or return None if `text` is not a
    remote snapshot.

    The file is not deleted afterwards. Raises `SourceNotFound`, `SourceUnknown`, `SourceChanged`, `TargetFull` or a
    storage error.
    """
    if not is_bucket_snapshot(text, access):
        return None
    with _one_file(text, access) as file:
        return file.download(directory, progress)


@contextmanager
def files_at(text: str, access: Access) -> Iterator[Sequence[BucketFile]]:
    """Yield the file at the URL `text`, or all files under it sorted by name. Raises `SourceNotFound` if there are none."""
    folder, name = _split(text)
    with opened_store(folder, access, read_only=True) as store:
        own = _stat(store, name)
        blobs = (
            [own] if own is not None and own.size else store.list(f"{name}/" if name else "") or [*filter(None, [own])]
        )
        if not blobs:
            address = _address(folder, name)
            raise errors.SourceNotFound(f"`{address}` does not exist", where=address, next_step="check the URL")
        yield [_file(store, folder, blob, text) for blob in blobs]


def explain_address(problem: errors.BackstayError, text: str, access: Access) -> None:
    """Adjust the advice in a `RepositoryMissing` error when the URL was given as a source. In that case, the user wants
    to read a snapshot rather than create a repository.
    """
    if not is_address(text):
        return
    problem.next_step = "check the URL"
    with suppress(errors.BackstayError), files_at(text, access) as files:
        problem.why = "" if any(file.blob.size for file in files) else "only an empty file was found"
        problem.next_step = _choose(files) or problem.next_step


@contextmanager
def _one_file(text: str, access: Access) -> Iterator[BucketFile]:
    address = _address(*_split(text))
    with files_at(text, access) as files:
        if files[0].address == address:
            yield files[0]
            return
    if any(file.address == f"{address.rstrip('/')}/{DESCRIPTION}" for file in files):
        what = f"`{address}` is a backup repository"
        step = f"restore one of its backups to a file with `{suggest(OWN, 'backstay restore {} --to FILE', text)}`"
    else:
        what = f"`{address}` is a directory, not a snapshot"
        step = _choose(files) or "check the URL"
    raise errors.SourceUnknown(what, where=address, next_step=step)


def _split(text: str) -> tuple[Location, str]:
    """Split a URL into its directory and file name. The name is empty for a whole bucket."""
    where = parse_location(text, has_foreign_names=True)
    folder, name = posixpath.split(where.path.rstrip("/"))
    return replace(where, path=folder), name


def _address(folder: Location, name: str) -> str:
    return str(replace(folder, path=posixpath.join(folder.path, name)))


def _file(store: BlobStore, folder: Location, blob: Blob, text: str) -> BucketFile:
    escaped = replace(folder, path=quote(posixpath.join(folder.path, blob.name), safe="/:+=,~"))
    return BucketFile(store, blob, _address(folder, blob.name), "".join((str(escaped), *text.partition("?")[1:])))


def _stat(store: BlobStore, name: str) -> Blob | None:
    """Return the object's metadata, or None if it does not exist.

    Also return None if access is denied but objects exist under `name`, because credentials scoped to a prefix may not
    be allowed to stat the prefix itself.
    """
    try:
        return store.stat(name) if name else None
    except errors.BlobNotFound:
        return None
    except errors.StorageDenied:
        if store.list(f"{name}/"):
            return None
        raise


def _has_repository(store: BlobStore, name: str) -> bool:
    try:
        store.stat(f"{name}/{DESCRIPTION}")
    except errors.BackstayError:
        # Catch every error, because storage reports a missing object as "access denied" if the caller may not list the
        # bucket.
        return False
    return True


def _choose(files: Sequence[BucketFile]) -> str:
    """Return advice that suggests the newest likely snapshot in `files`, or an empty string if there is none."""
    likely = [file for file in files if file.blob.size and may_be_backup(file.blob.name)]
    newest = max(likely, key=lambda file: (file.blob.modified, file.address), default=None)
    return f"specify one of its snapshots, such as `{fragment('{}', newest.typed)}`" if newest else ""
