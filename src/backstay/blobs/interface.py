"""The interface of every blob store: the promises of each method, and the values that the methods use.

A blob store keeps objects by name, such as the files of a repository. Drivers (`local`, `s3`, `azure`,
`gcs`, `sftp`) and wrappers (`retry`, `rate_limit`, `read_only`, `cache`) all have this interface, so callers combine them freely.
`backstay.testing.check_blob_store` tests a driver against these promises; `capability_probe` tests a real store.

For every method: several threads may call it at once. It checks names with `check_name` first. It raises the declared errors
`STORAGE_*` and `BLOB_*` of `backstay.errors`; if `retryable` is true, the same call may succeed later. A driver does not repeat
a call that changes something; the wrapper `retry` does.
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
"""The usual size of a chunk in a stream."""

LONGEST_NAME = 512
LONGEST_PART = 200
_PART = rf"[A-Za-z0-9_][A-Za-z0-9._+=@,-]{{0,{LONGEST_PART - 1}}}"
_NAME = re.compile(rf"{_PART}(?:/{_PART})*")

type Bytes = bytes | bytearray | memoryview
type Content = Bytes | Iterator[bytes] | Callable[[], Iterator[bytes]]
"""Content to store: bytes, a stream that can be read once, or a function that returns a new stream at every call.

Only bytes and a function can be sent again after a failure. `put` does not catch an exception of the stream.
"""

type Chunks = Generator[bytes]


class Blob(NamedTuple):
    """One object: its name, its size in bytes, and the time at which it was written (UTC, by the clock of the store)."""

    name: str
    size: int
    modified: datetime


class Answer(Enum):
    """Whether a store has a feature."""

    YES = "yes"
    NO = "no"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class Features:
    """The features of one store. A driver declares the values that it knows; `capability_probe` measures most of them."""

    create_refuses_existing: Answer = Answer.UNKNOWN
    """Does `put(create_only=True)` really refuse a name that is taken, also when two writers race?"""
    create_limit_bytes: int | None = None
    """The largest content that `put(create_only=True)` takes; None without a limit."""
    synced_on_return: Answer = Answer.UNKNOWN
    """Does the content survive a power failure of the store right after `put` has returned?"""
    reads_ranges: Answer = Answer.UNKNOWN
    """Does `get` with an offset return the right bytes, and transfer only these bytes?"""
    lists_at_once: Answer = Answer.UNKNOWN
    """Does `list` show the effect of `put` and `delete` as soon as they have returned?"""
    deletes: Answer = Answer.UNKNOWN
    """May these credentials delete objects? If not, a thief of the credentials cannot delete the backups."""
    locks: Answer = Answer.UNKNOWN
    """Does `lock` keep an object from being deleted?"""
    reads_at_once: int = 1
    """How many small reads to do at once. More than 1 is faster for a remote storage."""
    lists_whole_folders: bool = False
    """Whether a listing reads every name of a folder, also if it begins in the middle. File systems do so."""
    clock_offset_seconds: float | None = None
    """How many seconds the clock of the store is ahead of this host's clock; None if it was not measured."""


class Located(Protocol):
    """A place with a location."""

    @property
    def location(self) -> str:
        """The location without secrets."""
        ...


class BlobStore(Protocol):
    """Objects by name."""

    @property
    def location(self) -> str:
        """The location for messages, without secrets."""
        ...

    def features(self) -> Features:
        """The features that the driver knows without a request."""
        ...

    def put(self, name: str, content: Content, *, create_only: bool = True) -> int:
        """Store `content` under `name` and return its size in bytes.

        Atomic: readers and listings get the whole content or nothing of it, also after a failure. If
        `Features.synced_on_return` is YES, the content is durable when the call returns. After a retryable failure, the name
        may have the new content.

        With `create_only`, an existing blob keeps its content and the call raises `BlobExists`, if the store supports that
        (`Features.create_refuses_existing`). Content of more than `Features.create_limit_bytes` raises `BlobTooLarge`.
        Without `create_only`, the new content replaces the old content, and the call is idempotent.
        """
        ...

    def get(self, name: str, *, offset: int = 0, length: int | None = None) -> Chunks:
        """The content from `offset` on, at most `length` bytes, as a stream.

        The request is sent when the caller asks for the first chunk, so errors are raised only then.
        If the range goes beyond the end, the stream is shorter, or empty. A stream that ends without an error is complete. Close
        the stream or read it to its end to release its resources. Raises `BlobNotFound`.
        """
        ...

    def stat(self, name: str) -> Blob:
        """The size and time of the object `name`. Raises `BlobNotFound`."""
        ...

    def list(self, prefix: str = "") -> Sequence[Blob]:
        """Every blob whose name begins with `prefix`, sorted by name. `prefix` need not end at a slash.

        The list is complete, or the call raises an error. Names that `put` does not accept are left out.
        """
        ...

    def delete(self, name: str) -> None:
        """Delete `name`, if it exists. Idempotent. Raises `BlobLocked` if a lock has not expired."""
        ...

    def lock(self, name: str, until: datetime) -> None:
        """Lock `name`, so that nobody can delete it before `until`. An existing lock is never shortened.

        Raises `LockUnsupported` if the store or this driver has no locks (`Features.locks`), and `BlobNotFound`.
        """
        ...

    def locked_until(self, name: str) -> datetime | None:
        """The date on which the lock of `name` expires or has expired; None without a lock. Raises `LockUnsupported`."""
        ...

    def close(self) -> None:
        """Release connections and files. Idempotent. Callers must not use the store afterwards."""
        ...


@runtime_checkable
class StagedBlob(Protocol):
    """Content that is already in its store, but has no name yet. `publish` gives it a name."""

    def write(self, data: bytes, /) -> int:
        """Append `data`."""
        ...

    def publish(self, name: str) -> None:
        """Give the blob its name, durably. Raises `BlobExists` if the name exists."""
        ...

    def close(self) -> None:
        """Close the file, and delete the content if it has no name. Idempotent."""
        ...


@runtime_checkable
class StagingStore(Protocol):
    """A store on a disk, which can write content before its name is known, and then only renames the file."""

    def stage(self) -> StagedBlob:
        """Begin to write a blob that has no name yet."""
        ...


@runtime_checkable
class SeekingStore(Protocol):
    """A store that can begin a listing in the middle, which is faster than a complete one."""

    def list_after(self, prefix: str, after: str) -> Sequence[Blob]:
        """The blobs of `list(prefix)` whose names are greater than `after`."""
        ...


@dataclass(frozen=True, slots=True)
class Lifecycle:
    """What a storage does with the objects by itself, as far as the credentials may read it."""

    harmful_rules: tuple[str, ...] = ()
    """A sentence for each rule that deletes objects, or makes them unreadable."""
    is_versioned: bool = False
    expires_versions: Answer = Answer.UNKNOWN


@runtime_checkable
class LifecycleStore(Protocol):
    """A store that can read its lifecycle rules."""

    def lifecycle(self) -> Lifecycle:
        """The rules that apply to the objects of this store."""
        ...


def lifecycle_of(store: BlobStore) -> Lifecycle:
    """The lifecycle rules of any store."""
    return store.lifecycle() if isinstance(store, LifecycleStore) else Lifecycle()


@runtime_checkable
class VersionedStore(Protocol):
    """A store that may keep deleted and overwritten objects."""

    def older_versions(self) -> Sequence[BlobStore] | None:
        """Read-only stores: the first has the last earlier version of each object, the second the one before, and so on.

        None if there may be versions that cannot be listed.
        """
        ...


def older_versions_of(store: BlobStore) -> Sequence[BlobStore] | None:
    """The older versions in any store."""
    return store.older_versions() if isinstance(store, VersionedStore) else ()


def list_after(store: BlobStore, prefix: str, after: str) -> Sequence[Blob]:
    """The blobs of `store.list(prefix)` whose names are greater than `after`."""
    if isinstance(store, SeekingStore):
        return store.list_after(prefix, after)
    return [blob for blob in store.list(prefix) if blob.name > after]


def may_contain(folder: str, prefix: str, after: str) -> bool:
    """Whether `folder`, which ends with a slash, can have names that begin with `prefix` and are greater than `after`."""
    return (folder.startswith(prefix) or prefix.startswith(folder)) and (folder > after or after.startswith(folder))


def check_name(name: str, *, is_foreign: bool = False) -> str:
    """Return `name` if every store supports it. Raises `BlobNameInvalid`.

    `is_foreign`: another program has chosen the name, so it may have any printable characters, such as the colons of a time.
    """
    if not is_name(name, is_foreign=is_foreign):
        raise errors.BlobNameInvalid(f"`{name[:LONGEST_NAME]}` is not a valid object name")
    return name


def is_name(name: str, *, is_foreign: bool = False) -> bool:
    """Whether `check_name` accepts `name`. Listings leave out all other names."""
    if is_foreign:
        return name.isprintable() and not {"", ".", ".."}.intersection(name.split("/"))
    return len(name) <= LONGEST_NAME and _NAME.fullmatch(name) is not None


def check_range(offset: int, length: int | None) -> None:
    """Raise `ValueError` for an invalid range, which is a mistake of the caller."""
    if offset < 0 or (length is not None and length < 0):
        raise ValueError(f"offset and length must not be negative: offset {offset}, length {length}")


def pieces(content: Content) -> Iterator[Bytes]:
    """The content piece by piece; consumes a stream that can be read once."""
    if isinstance(content, bytes | bytearray | memoryview):
        return iter((content,))
    return iter(content() if callable(content) else content)


def can_repeat(content: Content) -> bool:
    """Whether `pieces` may be called on `content` again."""
    return isinstance(content, bytes | bytearray | memoryview) or callable(content)


def observed(content: Content, observe: Callable[[int], None]) -> Content:
    """The same content, but `observe` gets the size of each piece before the piece is passed on."""

    def watched() -> Iterator[bytes]:
        for piece in pieces(content):
            view = memoryview(piece)
            for start in range(0, len(view), CHUNK_BYTES):
                part = bytes(view[start : start + CHUNK_BYTES])
                observe(len(part))
                yield part

    return watched if can_repeat(content) else watched()


def file_content(path: Path) -> Callable[[], Iterator[bytes]]:
    """The bytes of a file as content that can be sent again."""

    def read() -> Iterator[bytes]:
        with path.open("rb") as file:
            while chunk := file.read(CHUNK_BYTES):
                yield chunk

    return read


def read_all(store: BlobStore, name: str, *, limit_bytes: int) -> bytes:
    """The whole content of a small blob. Raises `BlobTooLarge` if it has more than `limit_bytes`."""
    content = b"".join(store.get(name, length=limit_bytes + 1))
    if len(content) > limit_bytes:
        raise errors.BlobTooLarge(
            f"the object `{name}` is larger than {limit_bytes} bytes",
            where=store.location,
            next_step="find out which program wrote this object, because backstay never writes objects of this size",
        )
    return content


def is_in_finished_folder(blob: Blob) -> bool:
    """Whether a store of files removes the folder of a deleted blob, if it is empty. Otherwise each day would slow all listings.

    A folder at the top, or with a recent blob, stays: a writer may have just found it, and be about to create a file in it.
    """
    return blob.name.count("/") > 1 and datetime.now(UTC) - blob.modified > timedelta(days=1)


def sorted_by_name(blobs: Iterable[Blob]) -> Sequence[Blob]:
    """Blobs in the order of `list`."""
    return sorted(blobs, key=lambda blob: blob.name)


def not_found(store: Located, name: str) -> errors.BackstayError:
    """The error for a missing object."""
    return errors.BlobNotFound(f"the object `{name}` does not exist", where=store.location)


def unlockable(store: BlobStore) -> errors.BackstayError:
    """The error of stores without locks."""
    return errors.LockUnsupported("this storage backend does not support object lock", where=store.location)


def locked(store: BlobStore, name: str, until: datetime) -> errors.BackstayError:
    """The error for a locked object."""
    return errors.BlobLocked(
        f"`{name}` is protected from deletion by object lock until {until:%Y-%m-%d %H:%M %Z}", where=store.location
    )


def exists(store: BlobStore, name: str, why: str = "") -> errors.BackstayError:
    """The error for a name that exists."""
    return errors.BlobExists(f"`{name}` exists", where=store.location, why=why)
