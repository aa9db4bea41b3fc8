"""The client for `async` programs, with the methods of `sync_client.Etcd`.

async with connect_async("localhost:2379") as etcd:
    await etcd.put("color", "blue")
    async for change in etcd.watch(prefix="shop/"):
        ...
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from types import TracebackType
from typing import Any, AnyStr, Generic, Self, overload

from backstay import errors
from backstay.client.async_keys import AsyncKeys
from backstay.client.sync_client import Lock
from backstay.client.transactions import bounds
from backstay.client.values import Change, Text, as_bytes, change_of
from backstay.errors import BackstayError
from backstay.etcd.asynchronous import AsyncClient
from backstay.etcd.asynchronous.watch import AsyncWatcher
from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.messages.transactions import SortOrder, SortTarget, prefix_end
from backstay.etcd.messages.watch import Event, EventType
from backstay.etcd.recipes.lock_and_election import DEFAULT_TTL_SECONDS
from backstay.runtime.closeable import AsyncClosing


@dataclass(frozen=True, slots=True)
class AsyncHeldLease:
    """A lease that a task renews."""

    lease_id: int


class AsyncChanges(Generic[AnyStr], AsyncIterator[Change[AnyStr]]):
    """The changes of a watch, without a gap, also after a restart of the server.

    The watch starts when the program asks for the first change, or when it enters an `async with`.
    """

    def __init__(self, client: AsyncClient, bounds: tuple[bytes, bytes], since: int, *, is_text: bool) -> None:
        self._client, self._bounds, self._since, self._is_text = client, bounds, since, is_text
        self._watcher: AsyncWatcher | None = None
        self._waiting: list[Event] = []

    async def __anext__(self) -> Change[AnyStr]:
        watcher = self._watcher or await self._begin()
        while not self._waiting:
            self._waiting = list(reversed((await anext(watcher)).events))
        return change_of(self._waiting.pop(), is_text=self._is_text)

    async def _begin(self) -> AsyncWatcher:
        first, end = self._bounds
        start = self._since or (await self._client.kv.range(first, count_only=True)).header.revision + 1
        self._watcher = self._client.watch(first, range_end=end, start_revision=start, previous=True)
        return self._watcher

    def close(self) -> None:
        """End the watch."""
        if self._watcher is not None:
            self._watcher.cancel()

    async def __aenter__(self) -> Self:
        await self._begin()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()


class AsyncEtcd(AsyncKeys, AsyncClosing):
    """A client of one etcd, or of `backstay serve`. `raw` has every option of every call."""

    def __init__(self, options: ConnectionOptions) -> None:
        self.raw = AsyncClient(options)

    @overload
    def watch(self, name: AnyStr, *, since: int = 0) -> AsyncChanges[AnyStr]: ...
    @overload
    def watch(self, *, prefix: AnyStr, since: int = 0) -> AsyncChanges[AnyStr]: ...
    def watch(self, name: Text | None = None, *, prefix: Text | None = None, since: int = 0) -> Any:
        """Every change from now on, or from revision `since` on."""
        is_text = isinstance(name if prefix is None else prefix, str)
        return AsyncChanges(self.raw, bounds(name, prefix), since, is_text=is_text)

    @asynccontextmanager
    async def lease(self, *, seconds: int = DEFAULT_TTL_SECONDS) -> AsyncIterator[AsyncHeldLease]:
        """A lease for the `with` block. Its keys are deleted after the block, or within `seconds` if the process dies."""
        granted = await self.raw.lease.grant(seconds)
        renewer = asyncio.create_task(self._renew(granted.lease_id))
        try:
            yield AsyncHeldLease(granted.lease_id)
        finally:
            renewer.cancel()
            with contextlib.suppress(BackstayError):  # if etcd does not answer, the lease expires by itself
                await self.raw.lease.revoke(granted.lease_id)

    async def _renew(self, lease_id: int) -> None:
        with contextlib.suppress(BackstayError):
            async for _ in self.raw.lease.keep_alive(lease_id):
                pass

    @asynccontextmanager
    async def lock(
        self, name: Text, *, seconds: int = DEFAULT_TTL_SECONDS, wait: float | None = None
    ) -> AsyncIterator[Lock]:
        """Hold the lock `name` in the block.

        No other client can hold the lock at the same time, not even with `etcdctl lock`. If this program crashes, etcd releases
        the lock within `seconds`. Waits for the lock for at most `wait` seconds, then raises `TimeoutError`. Raises
        `SESSION_ENDED` if the lease of this client expires during the wait.
        """
        above = as_bytes(name, "key") + b"/"
        async with self.lease(seconds=seconds) as lease:
            own = above + f"{lease.lease_id & 0xFFFFFFFFFFFFFFFF:x}".encode()
            revision = (await self.raw.kv.put(own, b"", lease=lease.lease_id)).header.revision
            async with asyncio.timeout(wait):
                while (older := await self._newest_before(above, revision)) is not None:
                    await self._deletion_of(*older)
            if await self.raw.kv.get(own) is None:  # the process or the server paused for longer than the lease
                raise errors.SESSION_ENDED.error(
                    "the lease of this client expired while the client waited for the lock",
                    where=own.decode("utf-8", "replace"),
                    next_step="try again with a longer lease: `lock(NAME, seconds=...)`",
                )
            yield Lock(own, revision, lease.lease_id)

    async def _newest_before(self, above: bytes, revision: int) -> tuple[bytes, int] | None:
        """The key directly before ours in the queue, and the revision from which to watch it; None if ours is the first."""
        found = await self.raw.kv.range(
            above, range_end=prefix_end(above), limit=1, sort_order=SortOrder.DESCEND, sort_target=SortTarget.CREATE,
            max_create_revision=revision - 1,
        )  # fmt: skip
        return (found.items[0].key, found.header.revision) if found.items else None

    async def _deletion_of(self, older: bytes, revision: int) -> None:
        async with self.raw.watch(older, start_revision=revision) as watcher:
            async for batch in watcher:
                if any(event.type is EventType.DELETE for event in batch.events):
                    return

    async def close(self) -> None:
        """Close the connections."""
        await self.raw.close()
