"""Leases, available as `client.lease`, and their renewal for as long as the caller iterates."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

from backstay import errors
from backstay.etcd.asynchronous.calls import AsyncStream
from backstay.etcd.asynchronous.lease_calls import AsyncLeaseCalls
from backstay.etcd.grpc_errors import CallFailed, translate
from backstay.etcd.messages import methods
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.text.values import LeaseId

REOPEN_SECONDS = 0.5
"""The pause before a broken renewal stream is opened again, as in etcd's own client."""

_Stream = AsyncStream[rpc.LeaseKeepAliveRequest, rpc.LeaseKeepAliveResponse]


class AsyncLease(AsyncLeaseCalls):
    """etcd's Lease service. Times are whole seconds."""

    async def keep_alive(self, lease_id: LeaseId | int) -> AsyncIterator[int]:
        """Renew a lease whenever a third of its time has passed. Yields its remaining seconds after each renewal.

        The renewal happens while the next value is awaited, so iterate without long pauses, best in a task of its own. The
        iteration ends when the lease has expired or does not exist. If the connection breaks, the client tries to reconnect for
        `watch_resume_seconds`, because a restarted server gives its leases their full time again. After that time, the
        iteration raises the last error. If you must stop as soon as the lease may have expired, measure the time since the last
        value.
        """
        request = rpc.LeaseKeepAliveRequest(ID=lease_id)
        stream: _Stream | None = None
        loop = asyncio.get_running_loop()
        timeout = self._caller.options.watch_resume_seconds
        ends = loop.time() + timeout
        has_new_token = False
        try:
            while True:
                try:
                    if stream is None:
                        stream = await self._caller.stream(methods.LEASE_KEEP_ALIVE, request)
                    else:
                        stream.write(request)
                    ttl_seconds = await self._answer(stream)
                except CallFailed as problem:
                    if stream is None:  # cannot happen: only a stream raises this
                        raise
                    if not has_new_token and await self._caller.renew_token(problem, stream.link, stream.token):
                        has_new_token, stream = True, None
                        continue
                    error = translate(problem, stream.link.endpoint, doing=methods.LEASE_KEEP_ALIVE.name)
                    if not problem.is_worth_resuming:
                        raise error from problem
                    await self._pause(stream, error, ends)
                    stream = None
                except errors.BackstayError as problem:
                    if not problem.kind.retryable:
                        raise
                    await self._pause(stream, problem, ends)
                    stream = None
                else:
                    if ttl_seconds <= 0:
                        return
                    stream.link.was_connected, has_new_token = True, False
                    yield ttl_seconds
                    await asyncio.sleep(max(ttl_seconds / 3, REOPEN_SECONDS))
                    ends = loop.time() + timeout
        finally:
            if stream is not None:
                stream.cancel()

    async def _answer(self, stream: _Stream) -> int:
        try:
            async with asyncio.timeout(self._caller.options.command_timeout_seconds):
                response = await anext(stream, None)
        except TimeoutError as problem:
            raise errors.DEADLINE_EXCEEDED.error(
                "etcd did not answer the renewal of a lease in time", where=str(stream.link.endpoint)
            ) from problem
        if response is None:
            raise errors.STREAM_BROKEN.error(
                "etcd closed the stream that renews a lease", where=str(stream.link.endpoint)
            )
        return response.TTL

    async def _pause(self, stream: _Stream | None, problem: errors.BackstayError, ends: float) -> None:
        """Wait before the renewal continues on a new stream. Raises `problem` if the time `ends` has passed."""
        if stream is not None:
            stream.cancel()
        if asyncio.get_running_loop().time() >= ends:
            raise problem
        await asyncio.sleep(REOPEN_SECONDS)
