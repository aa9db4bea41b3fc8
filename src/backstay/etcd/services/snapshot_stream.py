"""The Snapshot stream as it arrives: chunks of a bbolt file, then its SHA-256.

Available as `client.maintenance.snapshot()`. A message holds 32 KiB, so a store of 3 GiB has 100,000 of them. Messages that arrive
together become one chunk. The fields of a message:

    field 2 (varint)  remaining_bytes   bytes of the file after this chunk
    field 3 (bytes)   blob              the next bytes
    field 4 (string)  version           the storage version, from 3.6 on

All other fields are skipped. The chunk with remaining_bytes 0 is NOT the last one: one more chunk of 32 bytes follows, the SHA-256
of everything before it. The snapshot is complete only when the stream ends. This module checks that the stream is complete, and
nothing else.

Worked example: `10 05 1a 02 68 69 22 05 33 2e 36 2e 30` is remaining 5, blob `hi`, version `3.6.0`.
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
"""The bytes before the data of a chunk: the remaining size, and the length of the data."""
_VERSION_TAG = 0x22
_WIRE_TYPES = {2: VARINT, 3: BYTES, 4: BYTES}


class SnapshotChunk(NamedTuple):
    """`version` is empty for releases before 3.6. The last chunk is the SHA-256."""

    remaining_bytes: int
    blob: bytes
    version: str


type _Parsed = tuple[int, bytes | memoryview, str]
"""The fields of a `SnapshotChunk`, whose data may still be a part of its message."""


def chunks_of(messages: Iterable[bytes]) -> Iterator[SnapshotChunk]:
    """Parse SnapshotResponses, and join consecutive parts of the database. The SHA-256 stays a chunk of its own.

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
    if found is not None:  # nearly all messages have this form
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
    """The version after the data of a chunk; "" if nothing follows, None for any other content."""
    if not rest:
        return ""
    is_version = len(rest) > 1 and rest[0] == _VERSION_TAG and rest[1] == len(rest) - 2 and rest[1] < 0x80
    return rest[2:].decode() if is_version and rest.isascii() else None


class SnapshotStream(Iterator[SnapshotChunk]):
    """A running snapshot of one member. Iterate to the end, or call `cancel()`; leaving a `with` block cancels it too.

    The iteration raises `DEADLINE_EXCEEDED` if no data arrives within the idle timeout,
    `StreamBroken` if the stream ends early, and the error for a refusal by etcd.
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
        """Connect and request the snapshot. If nobody calls this method, the first step of the iteration does."""
        self._stream = self._caller.stream(methods.SNAPSHOT, rpc.SnapshotRequest(), endpoint=self._wanted)
        return self._stream

    @property
    def endpoint(self) -> Endpoint | None:
        """The member that sends the snapshot; None before there is a connection."""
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
        """Begin again with a new token if that may help; otherwise raise the error."""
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
        """End the stream; the iteration stops. Another thread may call it, and it may be called twice."""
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
    """If etcd cannot read its file, older releases send empty chunks without end."""
    return errors.StreamBroken(
        "etcd cannot read its database to create the snapshot",
        where=str(endpoint),
        why="etcd has stopped sending data even though the snapshot is incomplete; its database file may have been "
        "deleted or replaced",
        next_step=advice("do not restart this etcd yet; run `sudo backstay doctor` on its host"),
    )


def _broken(endpoint: Endpoint, why: str) -> errors.BackstayError:
    return errors.StreamBroken("the snapshot transfer was interrupted", where=str(endpoint), why=why)
