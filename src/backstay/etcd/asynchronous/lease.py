"""The asynchronous lease API, available as `client.lease`, including keep-alive."""

import asyncio
from collections.abc import AsyncIterator

from backstay import errors
from backstay.etcd.asynchronous.lease_calls import AsyncLeaseCalls
from backstay.text.values import LeaseId

REOPEN_SECONDS = 0.5
"""The delay before retrying a failed lease renewal, as in etcd's own client."""


class AsyncLease(AsyncLeaseCalls):
    """A client for etcd's Lease service. TTLs are in whole seconds."""

    async def keep_alive(self, lease_id: LeaseId | int) -> AsyncIterator[int]:
        """Renew a lease every third of its TTL, and yield the remaining TTL in seconds after each renewal.

        Renewal happens only while the next value is being awaited, so iterate without long pauses, preferably in a
        dedicated task. Iteration stops when the lease has expired or does not exist. If the connection is lost, the
        client retries for `watch_resume_seconds`, because a restarted server resets its leases to their full TTL, and
        then raises the last error. To stop as soon as the lease may have expired, measure the time since the last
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
