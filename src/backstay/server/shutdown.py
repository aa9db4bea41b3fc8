"""Run the server shutdown exactly once. Repeated requests can only shorten the grace period."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any


class Shutdown:
    """A coordinator that shuts the server down once, however often shutdown is requested.

    The `end` callback closes the server. It receives a function that awaits a coroutine until the coroutine completes
    or the grace period expires.
    """

    def __init__(self, end: Callable[[WaitFor], Coroutine[Any, Any, None]]) -> None:
        self._end = end
        self._task: asyncio.Task[None] | None = None
        self._is_late = asyncio.Event()

    async def run(self, grace_seconds: float) -> None:
        """Start the shutdown and wait for it to finish. If this method is called more than once, the earliest deadline applies."""
        loop = asyncio.get_running_loop()
        if grace_seconds <= 0:
            self._is_late.set()
        late = loop.call_later(grace_seconds, self._is_late.set)
        if self._task is None:
            self._task = loop.create_task(self._end(self._wait))
        try:
            await asyncio.shield(self._task)
        finally:
            late.cancel()

    async def _wait(self, idle: Coroutine[Any, Any, None]) -> None:
        both = [asyncio.ensure_future(awaitable) for awaitable in (idle, self._is_late.wait())]
        await asyncio.wait(both, return_when=asyncio.FIRST_COMPLETED)
        for task in both:
            task.cancel()


WaitFor = Callable[[Coroutine[Any, Any, None]], Awaitable[None]]
