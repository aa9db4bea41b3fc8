"""asyncio primitives for the asynchronous client, with the same names and signatures as in `etcd/threads.py`."""

import asyncio
import inspect
import math
from asyncio import Lock
from collections.abc import Callable, Coroutine
from typing import Any

Mutex = Lock

_running: set[asyncio.Task[object]] = set()
"""Strong references to running tasks, because the event loop keeps only weak references."""


class Event(asyncio.Event):
    """An `asyncio.Event` whose `wait` accepts a timeout."""

    async def wait(self, timeout: float | None = None) -> bool:  # type: ignore[override] # as `threading.Event`
        """Wait up to `timeout` seconds and return whether the event is set."""
        try:
            async with asyncio.timeout(_finite(timeout)):
                return await super().wait()
        except TimeoutError:
            return self.is_set()


class Worker:
    """A background task that runs `work` on the current event loop."""

    def __init__(self, work: Callable[[], Coroutine[Any, Any, object]], name: str) -> None:
        self._task = asyncio.get_running_loop().create_task(work(), name=name)
        _running.add(self._task)
        self._task.add_done_callback(_running.discard)

    @property
    def was_cancelled(self) -> bool:
        """Whether the task was cancelled before it finished."""
        return self._task.cancelled()

    async def wait(self, timeout: float | None = None) -> None:
        """Wait up to `timeout` seconds for the task to finish."""
        await asyncio.wait([self._task], timeout=_finite(timeout))


async def pause(seconds: float) -> None:
    """Sleep for `seconds`."""
    await asyncio.sleep(seconds)


async def call_back(callback: Callable[[], object]) -> None:
    """Call an application callback, and await the result if it is awaitable."""
    if inspect.isawaitable(result := callback()):
        await result


def _finite(timeout: float | None) -> float | None:
    return None if timeout == math.inf else timeout
