"""The queue of messages to one client on one stream.

The inbox adds messages when the journal allows it, and the frontend sends them as fast as the client reads. `waiting_bytes` also
includes messages that are still held for the journal. If a client sends requests without reading the answers, the frontend stops
reading from this client.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import Executor, Future

from backstay.server.calls.contract import Status
from backstay.server.calls.status_codes import OK, UNKNOWN, status_of
from backstay.store.request_errors import Refused

Write = Callable[[bytes], Awaitable[object]]
"""Sends one message to the client, and waits until there is room for the next."""

UNREAD_BYTES = 4 << 20
"""If more bytes than this are waiting for a client, the server reads no further requests on the stream, like etcd."""

_FINISHED: Status = (OK, "")


class Outgoing:
    """The messages from the server on one stream. Call all methods on the event loop's thread."""

    def __init__(self, workers: Executor) -> None:
        self.waiting_bytes = 0
        self._workers = workers
        self._released: deque[bytes] = deque()
        self._produced: Iterator[bytes] | None = None
        self._end: Status | None = None
        self._sleeper: asyncio.Future[None] | None = None
        self._has_room = asyncio.Event()

    def release(self, body: bytes) -> None:
        """Queue a message. The caller has added its size to `waiting_bytes`."""
        self._released.append(body)
        self._wake()

    def release_all(self, bodies: Iterator[bytes]) -> None:
        """Send all `bodies`, then end the stream. Worker threads make the messages as fast as the client takes them."""
        self._produced = bodies
        self._wake()

    def release_end(self, status: Status) -> None:
        """End the stream after the queued messages."""
        self._end = status
        self._wake()

    async def room(self) -> None:
        """Wait until no more than `UNREAD_BYTES` are waiting. A frontend calls this before it reads the client's next request."""
        while self.waiting_bytes > UNREAD_BYTES:
            self._has_room.clear()
            await self._has_room.wait()

    async def drain(self, write: Write) -> Status:
        """Send all messages; returns the status with which the stream ends."""
        while True:
            while self._released:
                body = self._released.popleft()
                await write(body)
                self.waiting_bytes -= len(body)
                if self.waiting_bytes <= UNREAD_BYTES:
                    self._has_room.set()
            if self._produced is not None:
                return await self._produce(self._produced, write)
            if self._end is not None:
                return self._end
            self._sleeper = asyncio.get_running_loop().create_future()
            await self._sleeper

    async def _produce(self, bodies: Iterator[bytes], write: Write) -> Status:
        try:
            async for body in _made_by_worker(bodies, self._workers):
                await write(body)
        except Refused as refused:
            return status_of(refused.refusal)
        except Exception as problem:  # any error ends only this stream, and its client gets the message
            return UNKNOWN, str(problem)
        return _FINISHED

    def _wake(self) -> None:
        if self._sleeper is not None and not self._sleeper.done():
            self._sleeper.set_result(None)


async def _made_by_worker(bodies: Iterator[bytes], workers: Executor) -> AsyncIterator[bytes]:
    """Yield `bodies`. A worker makes each message while the previous message is being sent, and finally closes the iterator."""
    making: Future[bytes | None] = workers.submit(next, bodies, None)
    try:
        while (body := await asyncio.wrap_future(making)) is not None:
            making = workers.submit(next, bodies, None)
            yield body
    finally:
        making.add_done_callback(lambda _: _close(bodies))


def _close(bodies: Iterator[bytes]) -> None:
    close = getattr(bodies, "close", None)
    if close is not None:
        close()
