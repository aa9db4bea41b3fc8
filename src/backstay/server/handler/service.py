"""The interfaces for a gRPC service and its unary and streaming methods."""

from collections.abc import Callable, Mapping
from typing import Protocol

from backstay.server.calls.contract import CallId, Conn, Reply, StreamId, Token
from backstay.server.calls.methods import Op

type Answer = Callable[[Conn, Token, bytes, CallId], Reply]
"""A unary method handler, called with the connection, the token, the protobuf request and a `CallId` for deferred
responses. It may raise `Refused`, `DecodeError` or, if the database is corrupt, `FormatError`.
"""


class StreamMethod(Protocol):
    """A streaming method handler. An exception closes the stream with the same status that a unary method would return."""

    def opened(self, stream: StreamId, conn: Conn, token: Token, body: bytes) -> None:
        """Handle a newly opened stream. For methods that take a single request, `body` is that request."""
        ...

    def message(self, stream: StreamId, body: bytes) -> None:
        """Handle a message from the client."""
        ...

    def half_closed(self, stream: StreamId) -> None:
        """Handle END_STREAM, which indicates that the client has finished sending messages."""
        ...

    def cancelled(self, stream: StreamId) -> None:
        """Clean up a stream after the client has disconnected or cancelled, or after another method of this handler has
        raised an exception.
        """
        ...


class OneRequestStream:
    """A base class for streaming methods that take a single request. Subclasses must implement `opened`."""

    def message(self, stream: StreamId, body: bytes) -> None:
        """Do nothing, because the client sends only the initial request."""

    def half_closed(self, stream: StreamId) -> None:
        """Do nothing, because the server can continue to send after the client half-closes the stream."""

    def cancelled(self, stream: StreamId) -> None:
        """Do nothing. Subclasses that keep per-stream state override this method to clean it up."""


class Service(Protocol):
    """A gRPC service and its method handlers."""

    @property
    def answers(self) -> Mapping[Op, Answer]:
        """The handlers for the service's unary methods."""
        ...

    @property
    def streams(self) -> Mapping[Op, StreamMethod]:
        """The handlers for the service's streaming methods."""
        ...
