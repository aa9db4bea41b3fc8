"""Receive etcd's Snapshot stream, which consists of the chunks of a bbolt file followed by its SHA-256.

Available as `client.maintenance.snapshot()`. Each message holds 32 KiB, so a 3 GiB database takes 100,000 messages.
Messages that arrive together are merged into one chunk. A message has these fields:

    field 2 (varint)  remaining_bytes   bytes of the file after this chunk
    field 3 (bytes)   blob              the chunk data
    field 4 (string)  version           the storage version (etcd 3.6 and later)

Other fields are ignored. The chunk with `remaining_bytes` 0 is not the last: it is followed by a 32-byte chunk that
contains the SHA-256 of all preceding data. The snapshot is therefore complete only at the end of the stream. This
module checks that the file is complete, but leaves the SHA-256 to the caller.

For example, `10 05 1a 02 68 69 22 05 33 2e 36 2e 30` encodes 5 remaining bytes, the blob `hi` and version `3.6.0`.
"""

import functools
import re
from collections import deque
from collections.abc import Iterable, Iterator
from types import TracebackType
from typing import NamedTuple

from backstay import errors
from backstay.errors.suggest import advice
from backstay.etcd.connection_options import Endpoint
from backstay.etcd.grpc_errors import CallFailed, StatusCode, translate
from backstay.etcd.messages import methods
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.etcd.transport.calls import Caller, Stream
from backstay.formats.protowire import BYTES, VARINT, read_fields, whole_varint

TRAILER_BYTES = 32

_ORDINARY = re.compile(rb"\x10([\x80-\xff]{0,8}[\x00-\x7f])\x1a([\x80-\xff]{0,8}[\x00-\x7f])", re.DOTALL)
"""Matches the start of a typical snapshot message: the remaining size and the length of the chunk data."""
_VERSION_TAG = 0x22
_WIRE_TYPES = {2: VARINT, 3: BYTES, 4: BYTES}


class SnapshotChunk(NamedTuple):
    """A chunk of a snapshot stream. The last chunk is the SHA-256. `version` is empty before etcd 3.6."""

    remaining_bytes: int
    blob: bytes
    version: str


type _Parsed = tuple[int, bytes | memoryview, str]
"""The fields of a `SnapshotChunk`, where the data may be a view into the original message."""


def chunks_of(messages: Iterable[bytes]) -> Iterator[SnapshotChunk]:
    """Parse `SnapshotResponse` messages and merge consecutive database chunks. The SHA-256 remains a separate chunk.

    Raises `FormatError` for a malformed message.
    """
    blobs: list[bytes | memoryview] = []
    remaining, version = 0, ""
    for next_remaining, blob, next_version in map(_parsed, messages):
        if blobs and (remaining - len(blob), version) != (next_remaining, next_version):
            yield SnapshotChunk(remaining, b"".join(blobs), version)
            blobs = []
        blobs.append(blob)
        remaining, version = next_remaining, next_version
    if blobs:
        yield SnapshotChunk(remaining, b"".join(blobs), version)


def _parsed(message: bytes) -> _Parsed:
    found = _ORDINARY.match(message)
    if found is not None:  # Fast path: nearly all messages have this layout.
        blob_end = found.end() + whole_varint(found[2])
        version = _last_version(message[blob_end:]) if blob_end <= len(message) else None
        if version is not None:
            return whole_varint(found[1]), memoryview(message)[found.end() : blob_end], version
    fields: dict[int, int | bytes] = {}
    for number, wire_type, value in read_fields(message):
        if number in _WIRE_TYPES and wire_type != _WIRE_TYPES[number]:
            raise errors.FormatError(
                f"etcd sent an invalid snapshot message: field {number} has wire type {wire_type}", offset=0
            )
        fields[number] = value
    remaining, blob, text = fields.get(2, 0), fields.get(3, b""), fields.get(4, b"")
    assert isinstance(remaining, int) and isinstance(blob, bytes) and isinstance(text, bytes)
    try:
        return remaining, blob, text.decode()
    except UnicodeDecodeError as problem:
        raise errors.FormatError(
            "etcd sent a snapshot message whose storage version is not valid UTF-8", offset=problem.start
        ) from problem


@functools.lru_cache(16)
def _last_version(rest: bytes) -> str | None:
    """Parse the version field that follows the chunk data. Return an empty string if `rest` is empty, or `None` if it
    contains anything else.
    """
    if not rest:
        return ""
    is_version = len(rest) > 1 and rest[0] == _VERSION_TAG and rest[1] == len(rest) - 2 and rest[1] < 0x80
    return rest[2:].decode() if is_version and rest.isascii() else None


class SnapshotStream(Iterator[SnapshotChunk]):
    """An iterator over the chunks of a member's snapshot. Either iterate to the end or cancel it by calling `cancel()`
    or leaving the `with` block.

    Iteration raises `DeadlineExceeded` if no data arrives within the idle timeout, `StreamBroken` if the file is cut
    short, or the corresponding error if etcd rejects the request.
    """

    def __init__(self, caller: Caller, endpoint: Endpoint | None, idle_seconds: float) -> None:
        self._caller = caller
        self._wanted = endpoint
        self._idle_seconds = idle_seconds
        self._chunks: deque[SnapshotChunk] = deque()
        self._remaining: int | None = None
        self._may_renew_token = True
        self._is_cancelled = False
        self._stream: Stream[rpc.SnapshotRequest, bytes] | None = None

    def begin(self) -> Stream[rpc.SnapshotRequest, bytes]:
        """Connect and request the snapshot. If this is not called explicitly, it happens when iteration starts."""
        self._stream = self._caller.stream(methods.SNAPSHOT, rpc.SnapshotRequest(), endpoint=self._wanted)
        return self._stream

    @property
    def endpoint(self) -> Endpoint | None:
        """The endpoint that is sending the snapshot, or `None` before the stream is opened."""
        return self._stream.link.endpoint if self._stream is not None else None

    def __next__(self) -> SnapshotChunk:
        while not self._chunks:
            if self._is_cancelled:
                raise StopIteration
            stream = self._stream or self.begin()
            try:
                self._chunks += chunks_of(stream.arrived(self._idle_seconds))
            except StopIteration:
                if self._remaining != 0:
                    raise _broken(
                        stream.link.endpoint, "etcd closed the stream before sending the complete snapshot"
                    ) from None
                raise
            except CallFailed as problem:
                self._after(problem, stream)
            else:
                stream.link.was_connected = True
        chunk = self._chunks.popleft()
        if chunk.remaining_bytes and not chunk.blob:
            self.cancel()
            raise _unreadable(self.endpoint)
        self._remaining = chunk.remaining_bytes
        return chunk

    def _after(self, problem: CallFailed, stream: Stream[rpc.SnapshotRequest, bytes]) -> None:
        """Restart the stream with a new auth token if that might fix `problem`. Otherwise, raise the corresponding error."""
        endpoint = stream.link.endpoint
        if self._is_cancelled:
            raise StopIteration from problem
        if problem.code is StatusCode.DEADLINE_EXCEEDED:
            raise errors.DeadlineExceeded(
                "etcd stopped sending the snapshot",
                where=str(endpoint),
                why=f"no data was received for {self._idle_seconds:g} s",
                next_step="check the member's health and the network; for `snapshot save`, you can increase --stream-timeout",
            ) from problem
        if self._remaining is None and self._may_renew_token:
            self._may_renew_token = False
            if problem.wants_new_token and self._caller.forget_token(stream.token):
                self._wanted, self._stream = endpoint, None
                return
        if self._remaining is not None and problem.is_about_connection:
            raise _broken(endpoint, problem.text) from problem
        raise translate(problem, endpoint, doing=methods.SNAPSHOT.name) from problem

    def cancel(self) -> None:
        """Cancel the stream and stop the iteration. Safe to call from another thread and more than once."""
        self._is_cancelled = True
        if self._stream is not None:
            self._stream.cancel()

    def __enter__(self) -> SnapshotStream:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.cancel()


def _unreadable(endpoint: Endpoint | None) -> errors.BackstayError:
    """Return the error for an etcd that cannot read its database file. Older versions send empty chunks indefinitely in
    this case.
    """
    return errors.StreamBroken(
        "etcd cannot read its database to create the snapshot",
        where=str(endpoint),
        why="etcd stopped sending data before the snapshot was complete; its database file may have been "
        "deleted or replaced",
        next_step=advice("do not restart this etcd yet; run `sudo backstay doctor` on its host"),
    )


def _broken(endpoint: Endpoint, why: str) -> errors.BackstayError:
    return errors.StreamBroken("the snapshot transfer was interrupted", where=str(endpoint), why=why)
