"""The `BlobStore` interface, the guarantees of its methods, and the types that they use.

A blob store holds named objects, such as the files of a repository. Drivers (`local`, `s3`, `azure`, `gcs`, `sftp`) and
wrappers (`retry`, `rate_limit`, `read_only`, `cache`) all implement this interface and can be combined freely.
`backstay.testing.check_blob_store` tests a driver against the guarantees, and `capability_probe` tests a real storage
service.

All methods are thread-safe and validate names with `check_name`. They raise the `STORAGE_*` and `BLOB_*` errors
declared in `backstay.errors`. If an error is `retryable`, the same call may succeed later. Drivers normally leave
retries to the `retry` wrapper.
"""

import re
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from enum import Enum
from pathlib import Path
from typing import NamedTuple, Protocol, runtime_checkable

from backstay import errors

CHUNK_BYTES = 1 << 20
"""The default size of a chunk in a stream."""

LONGEST_NAME = 512
LONGEST_PART = 200
_PART = rf"[A-Za-z0-9_][A-Za-z0-9._+=@,-]{{0,{LONGEST_PART - 1}}}"
_NAME = re.compile(rf"{_PART}(?:/{_PART})*")

type Bytes = bytes | bytearray | memoryview
type Content = Bytes | Iterator[bytes] | Callable[[], Iterator[bytes]]
"""The content of a blob: bytes, a single-use stream, or a function that returns a new stream on each call.

Only bytes and functions can be resent after a failure. Drivers propagate exceptions raised by the stream.
"""

type Chunks = Generator[bytes]


class Blob(NamedTuple):
    """The name of a stored object, its size in bytes, and its modification time in UTC according to the storage's clock."""

    name: str
    size: int
    modified: datetime


class Answer(Enum):
    """Whether a storage backend supports a feature."""

    YES = "yes"
    NO = "no"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class Features:
    """The capabilities of a blob store. Drivers declare the values that they know, and `capability_probe` can measure
    most of them.
    """

    create_refuses_existing: Answer = Answer.UNKNOWN
    """Whether `put(create_only=True)` reliably rejects an existing name, even when two writers race."""
    create_limit_bytes: int | None = None
    """The maximum size that `put(create_only=True)` accepts, or None if there is no limit."""
    synced_on_return: Answer = Answer.UNKNOWN
    """Whether content survives a power failure of the storage immediately after `put` returns."""
    reads_ranges: Answer = Answer.UNKNOWN
    """Whether `get` with an offset returns the correct bytes and transfers only the requested range."""
    lists_at_once: Answer = Answer.UNKNOWN
    """Whether `list` reflects the effects of `put` and `delete` as soon as they return."""
    deletes: Answer = Answer.UNKNOWN
    """Whether the credentials allow deleting objects. If they do not, an attacker who steals them cannot delete the backups."""
    locks: Answer = Answer.UNKNOWN
    """Whether `lock` prevents an object from being deleted."""
    reads_at_once: int = 1
    """The number of small reads to perform concurrently. Values above 1 speed up remote storage."""
    lists_whole_folders: bool = False
    """Whether listing part of a directory requires reading the entire directory, as it does on a file system."""
    clock_offset_seconds: float | None = None
    """The number of seconds by which the storage's clock is ahead of this host's clock, or None if it was not measured."""


class Located(Protocol):
    """An object that has a storage location."""

    @property
    def location(self) -> str:
        """The storage location, with any secrets removed."""
        ...


class BlobStore(Protocol):
    """A store of named binary objects."""

    @property
    def location(self) -> str:
        """The storage location for use in messages, with any secrets removed."""
        ...

    def features(self) -> Features:
        """Return the features that the driver can determine without making a request."""
        ...

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        """Store `content` under `name` and return its size in bytes.

        The write is atomic: readers and listings never see partial content, even after a failure. If
        `Features.synced_on_return` is YES, the content is durable when the call returns. After a retryable failure, the
        write may or may not have taken effect.

        With `create_only`, an existing blob is left unchanged and `BlobExists` is raised, provided that the storage
        supports this (`Features.create_refuses_existing`). Content larger than `Features.create_limit_bytes` raises
        `BlobTooLarge`. Without `create_only`, existing content is replaced and the call is idempotent.
        """
        ...

    def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        """Stream up to `length` bytes of a blob, starting at `offset`. Raise `BlobNotFound` if the blob does not exist.

        The request is sent when the first chunk is read, so errors are not raised until then. If the range extends past
        the end of the blob, the stream is shorter or empty. A stream that ends without an error is complete. The caller
        must close or exhaust the stream to release its resources.
        """
        ...

    def stat(self, name: str) -> Blob:
        """Return the size and modification time of the blob `name`. Raise `BlobNotFound` if it does not exist."""
        ...

    def list(self, prefix: str = "") -> Sequence[Blob]:
        """Return all blobs whose names start with `prefix`, sorted by name. `prefix` does not have to end with a slash.

        An error is raised instead of returning a partial list. Names that `put` would reject are omitted.
        """
        ...

    def delete(self, name: str) -> None:
        """Delete the blob `name` if it exists. Raise `BlobLocked` if it has an unexpired lock. This method is idempotent."""
        ...

    def lock(self, name: str, until: datetime) -> None:
        """Protect the blob `name` from deletion until the time `until`. An existing lock is never shortened.

        Raise `LockUnsupported` if the storage or driver does not support locks (see `Features.locks`), or
        `BlobNotFound` if the blob does not exist.
        """
        ...

    def locked_until(self, name: str) -> datetime | None:
        """Return the expiry time of the lock on `name`, which may be in the past, or None if there is no lock. Raise
        `LockUnsupported` if locks are not supported.
        """
        ...

    def close(self) -> None:
        """Release connections and open files. This method is idempotent, and the blob store must not be used afterwards."""
        ...


@runtime_checkable
class StagedBlob(Protocol):
    """A blob that is written to storage before its name is known. `publish` assigns the name."""

    def write(self, data: bytes, /) -> int:
        """Append `data` to the blob and return the number of bytes written."""
        ...

    def publish(self, name: str) -> None:
        """Durably store the blob under `name`. Raise `BlobExists` if the name is already taken."""
        ...

    def close(self) -> None:
        """Close the file and delete it if it has not been published. This method is idempotent."""
        ...


@runtime_checkable
class StagingStore(Protocol):
    """A disk-backed blob store that can write content before its name is known and then rename the file."""

    def stage(self) -> StagedBlob:
        """Start writing a blob whose name is not yet known."""
        ...


@runtime_checkable
class SeekingStore(Protocol):
    """A blob store that can start a listing after a given name, which is faster than a full listing."""

    def list_after(self, prefix: str, after: str) -> Sequence[Blob]:
        """Return the blobs from `list(prefix)` whose names sort after `after`."""
        ...


@dataclass(frozen=True, slots=True)
class Lifecycle:
    """A bucket's lifecycle and versioning configuration, to the extent that the credentials allow reading it."""

    harmful_rules: tuple[str, ...] = ()
    """A description of each lifecycle rule that deletes objects or makes them unreadable."""
    is_versioned: bool = False
    expires_versions: Answer = Answer.UNKNOWN


@runtime_checkable
class LifecycleStore(Protocol):
    """A blob store that can report its lifecycle rules."""

    def lifecycle(self) -> Lifecycle:
        """Return the lifecycle rules that apply to the objects in this blob store."""
        ...


def lifecycle_of(store: BlobStore) -> Lifecycle:
    """Return the lifecycle rules of `store`, or an empty `Lifecycle` if the driver does not support them."""
    return store.lifecycle() if isinstance(store, LifecycleStore) else Lifecycle()


@runtime_checkable
class VersionedStore(Protocol):
    """A blob store that may retain old versions of deleted and overwritten objects."""

    def older_versions(self) -> Sequence[BlobStore] | None:
        """Return read-only views of old object versions. The first view contains the previous version of each object,
        the second view contains the version before that, and so on.

        Return None if the storage may have old versions that cannot be listed.
        """
        ...


def older_versions_of(store: BlobStore) -> Sequence[BlobStore] | None:
    """Return the result of `store.older_versions()`, or an empty tuple if the driver does not support versioning."""
    return store.older_versions() if isinstance(store, VersionedStore) else ()


def list_after(store: BlobStore, prefix: str, after: str) -> Sequence[Blob]:
    """Return the blobs from `store.list(prefix)` whose names sort after `after`."""
    if isinstance(store, SeekingStore):
        return store.list_after(prefix, after)
    return [blob for blob in store.list(prefix) if blob.name > after]


def may_contain(folder: str, prefix: str, after: str) -> bool:
    """Check whether the directory `folder`, which ends with a slash, could contain names that start with `prefix` and
    sort after `after`.
    """
    return (folder.startswith(prefix) or prefix.startswith(folder)) and (folder > after or after.startswith(folder))


def check_name(name: str, *, is_foreign: bool = False) -> str:
    """Return `name` if it is valid for all storage backends, otherwise raise `BlobNameInvalid`.

    Set `is_foreign` for names chosen by another tool. These may contain any printable character, such as the colons in
    a timestamp.
    """
    if not is_name(name, is_foreign=is_foreign):
        raise errors.BlobNameInvalid(f"`{name[:LONGEST_NAME]}` is not a valid object name")
    return name


def is_name(name: str, *, is_foreign: bool = False) -> bool:
    """Check whether `check_name` accepts `name`. Listings omit names that are not accepted."""
    if is_foreign:
        return name.isprintable() and not {"", ".", ".."}.intersection(name.split("/"))
    return len(name) <= LONGEST_NAME and _NAME.fullmatch(name) is not None


def check_range(offset: int, length: int | None) -> None:
    """Raise `ValueError` if `offset` or `length` is negative, which indicates a bug in the caller."""
    if offset < 0 or (length is not None and length < 0):
        raise ValueError(f"offset and length must not be negative: offset {offset}, length {length}")


def pieces(content: Content) -> Iterator[Bytes]:
    """Return an iterator over the chunks of `content`. Iterating consumes a single-use stream."""
    if isinstance(content, bytes | bytearray | memoryview):
        return iter((content,))
    return iter(content() if callable(content) else content)


def can_repeat(content: Content) -> bool:
    """Check whether `content` can be read more than once."""
    return isinstance(content, bytes | bytearray | memoryview) or callable(content)


def observed(content: Content, observe: Callable[[int], None]) -> Content:
    """Wrap `content` so that `observe` is called with the size of each chunk before the chunk is yielded."""

    def watched() -> Iterator[bytes]:
        for piece in pieces(content):
            view = memoryview(piece)
            for start in range(0, len(view), CHUNK_BYTES):
                part = bytes(view[start : start + CHUNK_BYTES])
                observe(len(part))
                yield part

    return watched if can_repeat(content) else watched()


def file_content(path: Path) -> Callable[[], Iterator[bytes]]:
    """Return a function that streams the file at `path`, so that an upload can be retried."""

    def read() -> Iterator[bytes]:
        with path.open("rb") as file:
            while chunk := file.read(CHUNK_BYTES):
                yield chunk

    return read


def read_all(store: BlobStore, name: str, *, limit_bytes: int) -> bytes:
    """Read a small blob into memory. Raise `BlobTooLarge` if it exceeds `limit_bytes`."""
    content = b"".join(store.get(name, length=limit_bytes + 1))
    if len(content) > limit_bytes:
        raise errors.BlobTooLarge(
            f"the object `{name}` is larger than {limit_bytes} bytes",
            where=store.location,
            next_step="find out which program wrote this object, because backstay never writes objects of this size",
        )
    return content


def is_in_finished_folder(blob: Blob) -> bool:
    """Check whether a deleted blob's directory may be removed once it is empty. Empty directories would otherwise
    accumulate daily and slow down listings.

    The directory must stay if another process may be about to write to it. This is assumed for top-level directories,
    and if the deleted blob was less than a day old.
    """
    return blob.name.count("/") > 1 and datetime.now(UTC) - blob.modified > timedelta(days=1)


def sorted_by_name(blobs: Iterable[Blob]) -> Sequence[Blob]:
    """Sort blobs by name, as `list` requires."""
    return sorted(blobs, key=lambda blob: blob.name)


def not_found(store: Located, name: str) -> errors.BackstayError:
    """Build the error for an object that does not exist."""
    return errors.BlobNotFound(f"the object `{name}` does not exist", where=store.location)


def unlockable(store: BlobStore) -> errors.BackstayError:
    """Build the error for a storage backend that does not support object locks."""
    return errors.LockUnsupported("this storage backend does not support object lock", where=store.location)


def locked(store: BlobStore, name: str, until: datetime) -> errors.BackstayError:
    """Build the error for an object that cannot be deleted because it is locked."""
    return errors.BlobLocked(
        f"`{name}` is protected from deletion by object lock until {until:%Y-%m-%d %H:%M %Z}", where=store.location
    )


def exists(store: BlobStore, name: str, why: str = "") -> errors.BackstayError:
    """Build the error for an object name that is already taken."""
    return errors.BlobExists(f"`{name}` exists", where=store.location, why=why)
