"""Checks that a blob store meets the requirements of `backstay.blobs.interface`. This works with any driver, including
third-party ones.

    check_blob_store(lambda: MyStore(...))

The factory function must return an empty blob store and is called once per requirement. The check normally continues
after a failure. `ContractBroken` lists each failed requirement with the observed behaviour. No test framework is
required.
"""

import contextlib
import threading
from collections.abc import Callable, Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta
from functools import partial

from backstay import errors
from backstay.blobs.interface import LONGEST_NAME, LONGEST_PART, Answer, BlobStore, read_all
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import wait_until

Promise = Callable[[BlobStore], None]
LARGE_BYTES = (3 << 20) + 17
WRITERS = 4
LOCK_SECONDS, POLL_SECONDS = 2, 0.05
"""How long the test object stays locked and how often to poll for expiry, in seconds. Storage backends track locks in
whole seconds.
"""

INVALID_NAMES = (
    "",
    "/absolute",
    "a//b",
    "a/",
    "../up",
    "a/../b",
    "a/./b",
    ".hidden",
    "a/.part-1",
    "space here",
    "new\nline",
    "nul\0",
    "back\\slash",
    "\N{LATIN SMALL LETTER U WITH DIAERESIS}mlaut",
    "-option",
    "x" * (LONGEST_PART + 1),
    "/".join(["x" * 100] * (LONGEST_NAME // 100 + 1)),
)


class ContractBroken(AssertionError):
    """Raised when a blob store fails one or more requirements. `broken` maps each failed requirement to the observed behaviour."""

    def __init__(self, location: str, broken: dict[str, str]) -> None:
        self.broken = broken
        lines = "".join(f"\n  {promise}: {seen}" for promise, seen in broken.items())
        super().__init__(f"{location} does not meet these requirements:{lines}")


def check_blob_store(make: Callable[[], BlobStore]) -> None:
    """Check every requirement against a new blob store created by `make`. Raises `ContractBroken`, which lists all failures."""
    broken: dict[str, str] = {}
    location = "the store"
    for promise in PROMISES:
        try:
            with closing(make()) as store:
                location = store.location
                promise(store)
        except (AssertionError, errors.BackstayError, OSError, ValueError) as seen:
            broken[promise.__name__.replace("_", " ").strip()] = f"{type(seen).__name__}: {seen}"
    if broken:
        raise ContractBroken(location, broken)


def _stored_content_can_be_read(store: BlobStore) -> None:
    require(store.put("one", b"content") == 7, "put returns the size")
    require(read_all(store, "one", limit_bytes=100) == b"content", "get returns the content")
    found = store.stat("one")
    require((found.name, found.size) == ("one", 7), f"stat returns name and size, not {found}")
    require(found.modified.tzinfo is not None, "the timestamp includes a time zone")


def _an_object_may_be_empty(store: BlobStore) -> None:
    require(store.put("empty", b"") == 0, "put returns size 0")
    require(b"".join(store.get("empty")) == b"", "get returns empty content")
    require(store.stat("empty").size == 0, "stat returns size 0")


def _a_stream_is_stored_like_bytes(store: BlobStore) -> None:
    content = large_content()
    require(store.put("stream", stream_of(content)) == len(content), "put returns the size of a stream")
    require(
        store.put("function", lambda: stream_of(content)) == len(content),
        "put must return the number of bytes written when it is given a function that returns a stream",
    )
    require(store.put("view", memoryview(content)) == len(content), "put accepts a memoryview and returns its size")
    for name in ("stream", "function", "view"):
        require(b"".join(store.get(name)) == content, f"get returns the content of `{name}` unchanged")


def _a_range_returns_exactly_that_part(store: BlobStore) -> None:
    content = large_content()
    store.put("ranges", content)
    size = len(content)
    for offset, length in (
        (0, 1),
        (5, 10),
        (1 << 20, 1 << 20),
        (size - 3, None),
        (size - 3, 100),
        (size, None),
        (size, 5),
        (size + 10, 5),
        (7, 0),
        (0, size),
    ):
        end = size if length is None else offset + length
        part = b"".join(store.get("ranges", offset=offset, length=length))
        require(
            part == content[offset:end],
            f"get returned {len(part)} incorrect bytes: offset={offset!r}, length={length!r}",
        )


def _an_existing_object_is_not_overwritten(store: BlobStore) -> None:
    store.put("taken", b"first")
    refuses(errors.BlobExists, lambda: store.put("taken", b"second"))
    refuses(errors.BlobExists, lambda: store.put("taken", stream_of(b"third")))
    require(b"".join(store.get("taken")) == b"first", "the original content is preserved")


def _only_one_of_several_writers_creates_an_object(store: BlobStore) -> None:
    outcomes: list[str] = []
    barrier = threading.Barrier(WRITERS)

    def create(number: int) -> None:
        barrier.wait()
        try:
            store.put("race", f"writer {number}".encode())
            outcomes.append(f"writer {number}")
        except errors.BackstayError as error:
            outcomes.append(error.kind.code)

    threads = [threading.Thread(target=create, args=(number,)) for number in range(WRITERS)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    winners = [outcome for outcome in outcomes if outcome.startswith("writer")]
    losers = set(outcomes) - set(winners)
    require(len(winners) == 1, f"exactly one writer succeeds; got {sorted(outcomes)}")
    require(
        losers <= {errors.BlobExists.kind.code, errors.StorageBusy.kind.code},
        f"the other writers fail with BLOB_EXISTS: {sorted(losers)}",
    )
    require(b"".join(store.get("race")).decode() == winners[0], "the store contains the successful writer's content")


def _an_object_is_replaced_on_request(store: BlobStore) -> None:
    store.put("replaced", b"a longer first content")
    store.put("replaced", b"second", create_only=False)
    require(b"".join(store.get("replaced")) == b"second", "the store contains the new content")
    require(store.stat("replaced").size == 6, "the store reports the new size")


def _a_failed_stream_leaves_no_object(store: BlobStore) -> None:
    class Broken(Exception):
        pass

    def breaking() -> Iterator[bytes]:
        yield b"x" * LARGE_BYTES
        raise Broken

    for create_only in (True, False):
        try:
            store.put("broken", breaking(), create_only=create_only)
            raise AssertionError("put must propagate an exception raised by its input stream")
        except Broken:
            refuses(errors.BlobNotFound, lambda: store.stat("broken"))
            require(not store.list(), "the listing is empty")
    store.put("kept", b"old")
    try:
        store.put("kept", breaking(), create_only=False)
    except Broken:
        require(b"".join(store.get("kept")) == b"old", "the old content is preserved")


def _content(store: BlobStore, name: str, offset: int = 0, length: int | None = None) -> bytes:
    """Read an object's content completely. This is necessary because `get` only raises errors when its result is consumed."""
    return b"".join(store.get(name, offset=offset, length=length))


def _a_missing_object_is_reported_as_missing(store: BlobStore) -> None:
    for name in ("missing", "folder/missing"):
        refuses(errors.BlobNotFound, partial(store.stat, name))
        refuses(errors.BlobNotFound, partial(_content, store, name))
        refuses(errors.BlobNotFound, partial(_content, store, name, offset=3, length=2))
        refuses(errors.BlobNotFound, partial(_content, store, name, length=0))
    store.put("folder/there", b"x")
    refuses(errors.BlobNotFound, lambda: store.stat("folder"))
    refuses(errors.BlobNotFound, lambda: list(store.get("folder")))


def _deleting_a_missing_object_succeeds(store: BlobStore) -> None:
    store.put("folder/gone", b"x")
    store.put("folder/stays", b"y")
    store.delete("folder/gone")
    store.delete("folder/gone")
    store.delete("never/was")
    store.delete("folder")
    refuses(errors.BlobNotFound, lambda: store.stat("folder/gone"))
    require([blob.name for blob in store.list()] == ["folder/stays"], "the other blob is preserved")
    store.put("folder/gone", b"again")
    require(b"".join(store.get("folder/gone")) == b"again", "the name can be reused")


def _a_listing_is_complete_and_sorted(store: BlobStore) -> None:
    names = ["a", "a-b", "a.b", "a0", "a_b", "b/c/d", "b/c.d", "b/c-d", "b/cd", "b/e", "b.x", "B", "z+=@,-/y"]
    require(not store.list(), "an empty store returns an empty listing")
    for name in names:
        store.put(name, name.encode())
    listed = store.list()
    require(
        [blob.name for blob in listed] == sorted(names),
        f"the listing contains all names in sorted order: {[blob.name for blob in listed]}",
    )
    require(all(blob.size == len(blob.name) for blob in listed), "the listing includes the sizes")
    for prefix in ("a", "a.", "b", "b/", "b/c", "b/c/", "b/c/d", "b/c/d/", "z+", "none", "b/none/"):
        found = [blob.name for blob in store.list(prefix)]
        require(found == sorted(name for name in names if name.startswith(prefix)), f"`{prefix}` finds {found}")


def _an_invalid_name_is_refused(store: BlobStore) -> None:
    for name in INVALID_NAMES:
        refuses(errors.BlobNameInvalid, partial(store.put, name, b"x"))
        refuses(errors.BlobNameInvalid, partial(_content, store, name))
        refuses(errors.BlobNameInvalid, partial(store.stat, name))
        refuses(errors.BlobNameInvalid, partial(store.delete, name))
    longest = "/".join(["x" * LONGEST_PART] * 2 + ["y" * (LONGEST_NAME - 2 * LONGEST_PART - 2)])
    store.put(longest, b"x")
    require([blob.name for blob in store.list()] == [longest], "a name of the maximum length is valid")


def _a_reader_may_stop_early(store: BlobStore) -> None:
    store.put("large", large_content())
    with closing(store.get("large")) as chunks:
        require(next(chunks)[:4] == large_content()[:4], "the first chunk contains the start of the object")
    unused = store.get("large")
    unused.close()
    require(store.stat("large").size == LARGE_BYTES, "the store remains usable")


def _a_locked_object_is_kept_until_its_date(store: BlobStore) -> None:
    store.put("locked", b"1")
    now = datetime.now(UTC).replace(microsecond=0)
    until = now + timedelta(seconds=LOCK_SECONDS)
    try:
        store.lock("locked", until)
    except errors.BackstayError as problem:
        require(
            isinstance(problem, errors.LockUnsupported),
            f"a store without lock support raises LOCK_UNSUPPORTED, not {problem}",
        )
        require(store.features().locks is not Answer.YES, "a store that declares lock support must provide it")
        refuses(errors.LockUnsupported, lambda: store.locked_until("locked"))
        store.delete("locked")
        return
    require(
        store.features().locks is not Answer.NO,
        "a store that implements locks must not report that locks are unsupported",
    )
    require(store.locked_until("locked") == until, "the store returns the expiry date of a lock")
    store.lock("locked", now + timedelta(seconds=1))
    require(store.locked_until("locked") == until, "a lock is never shortened")
    refuses(errors.BlobLocked, lambda: store.delete("locked"))
    require(read_all(store, "locked", limit_bytes=10) == b"1", "the object still exists")
    refuses(errors.BlobNotFound, lambda: store.lock("nothing", until))

    def delete() -> bool:
        with contextlib.suppress(errors.BackstayError):
            store.delete("locked")
        return all(blob.name != "locked" for blob in store.list())

    is_deleted = wait_until(delete, SystemClock(), timeout=5 * LOCK_SECONDS, interval=POLL_SECONDS)
    require(is_deleted, "an object can be deleted after its lock expires")
    store.put("locked", b"2", create_only=False)
    require(
        store.locked_until("locked") is None,
        "a new object must not inherit the lock of a deleted object with the same name",
    )


def _the_store_describes_itself(store: BlobStore) -> None:
    features = store.features()
    require(isinstance(features.create_refuses_existing, Answer), "`create_refuses_existing` is an `Answer`")
    require(bool(store.location), "a store has a location")
    store.close()
    store.close()


PROMISES: tuple[Promise, ...] = (
    _stored_content_can_be_read,
    _an_object_may_be_empty,
    _a_stream_is_stored_like_bytes,
    _a_range_returns_exactly_that_part,
    _an_existing_object_is_not_overwritten,
    _only_one_of_several_writers_creates_an_object,
    _an_object_is_replaced_on_request,
    _a_failed_stream_leaves_no_object,
    _a_missing_object_is_reported_as_missing,
    _deleting_a_missing_object_succeeds,
    _a_listing_is_complete_and_sorted,
    _an_invalid_name_is_refused,
    _a_reader_may_stop_early,
    _a_locked_object_is_kept_until_its_date,
    _the_store_describes_itself,
)


def require(kept: bool, promise: str) -> None:
    """Raise `AssertionError` unless `kept` is true. A plain `assert` would be skipped under `python -O`."""
    if not kept:
        raise AssertionError(promise)


def refuses(expected: type[errors.BackstayError], call: Callable[[], object]) -> None:
    """Assert that `call` raises `expected`."""
    try:
        answer = call()
    except errors.BackstayError as error:
        require(
            isinstance(error, expected), f"the store must raise {expected.kind.code}, not {error.kind.code} ({error})"
        )
        return
    raise AssertionError(f"the store must raise {expected.kind.code}, not return {answer!r}")


def large_content() -> bytes:
    """Return a few megabytes of non-repeating test data, so that a read at the wrong offset is detected."""
    return b"".join(number.to_bytes(4, "big") for number in range(LARGE_BYTES // 4 + 1))[:LARGE_BYTES]


def stream_of(content: bytes) -> Iterator[bytes]:
    """Yield `content` in chunks of varying sizes, including an empty chunk."""
    yield content[:10]
    yield b""
    for start in range(10, len(content), 300_007):
        yield content[start : start + 300_007]
