"""The interface of a gRPC service: unary methods, and streaming methods."""

from collections.abc import Callable, Mapping
from typing import Protocol

from backstay.server.calls.contract import CallId, Conn, Reply, StreamId, Token
from backstay.server.calls.methods import Op

type Answer = Callable[[Conn, Token, bytes, CallId], Reply]
"""A unary method: (connection, token, request as protobuf, `CallId` for a later answer). It may raise `Refused`, `DecodeError`, and
`FormatError` if the store is damaged."""


class StreamMethod(Protocol):
    """A streaming method. An error ends the stream, with the same status as for a unary method."""

    def opened(self, stream: StreamId, conn: Conn, token: Token, body: bytes) -> None:
        """The client has opened a stream. `body` is the request if the client sends only one."""
        ...

    def message(self, stream: StreamId, body: bytes) -> None:
        """The client has sent a message."""
        ...

    def half_closed(self, stream: StreamId) -> None:
        """The client will send no more messages (END_STREAM)."""
        ...

    def cancelled(self, stream: StreamId) -> None:
        """The client has disconnected or cancelled, or a method of this object has raised an error."""
        ...


class OneRequestStream:
    """A base for streaming methods with one request, which must define `opened`."""

    def message(self, stream: StreamId, body: bytes) -> None:
        """Do nothing: there are no further messages."""

    def half_closed(self, stream: StreamId) -> None:
        """Do nothing: the server can still send."""

    def cancelled(self, stream: StreamId) -> None:
        """Do nothing: there is nothing to clean up."""


class Service(Protocol):
    """One gRPC service."""

    @property
    def answers(self) -> Mapping[Op, Answer]:
        """Its unary methods."""
        ...

    @property
    def streams(self) -> Mapping[Op, StreamMethod]:
        """Its streaming methods."""
        ...
