"""Leases, available as `client.lease`, and their renewal for as long as the caller iterates."""

import asyncio
from collections.abc import AsyncIterator

from backstay import errors
from backstay.etcd.asynchronous.lease_calls import AsyncLeaseCalls
from backstay.text.values import LeaseId

REOPEN_SECONDS = 0.5
"""The pause before a failed renewal is repeated, as in etcd's own client."""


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
        loop, max_wait = asyncio.get_running_loop(), self._caller.options.watch_resume_seconds
        ends = loop.time() + max_wait
        while True:
            try:
                ttl_seconds = (await self.renew(lease_id)).TTL
            except errors.BackstayError as problem:
                if not problem.kind.retryable or loop.time() >= ends:
                    raise
                await asyncio.sleep(REOPEN_SECONDS)
                continue
            if ttl_seconds <= 0:
                return
            yield ttl_seconds
            await asyncio.sleep(max(ttl_seconds / 3, REOPEN_SECONDS))
            ends = loop.time() + max_wait
