"""What the asynchronous client needs of asyncio, with the names and arguments of `etcd/threads.py`."""

import asyncio
import inspect
import math
from asyncio import Lock
from collections.abc import Callable, Coroutine
from typing import Any

Mutex = Lock

_running: set[asyncio.Task[object]] = set()
"""An event loop has only weak references to its tasks."""


class Event(asyncio.Event):
    """An event for which a task can wait with a time limit."""

    async def wait(self, timeout: float | None = None) -> bool:  # type: ignore[override] # as `threading.Event`
        """Whether the event was set within `timeout` seconds."""
        try:
            async with asyncio.timeout(_finite(timeout)):
                return await super().wait()
        except TimeoutError:
            return self.is_set()


class Worker:
    """Runs `work` in the background, as a task of the running loop."""

    def __init__(self, work: Callable[[], Coroutine[Any, Any, object]], name: str) -> None:
        self._task = asyncio.get_running_loop().create_task(work(), name=name)
        _running.add(self._task)
        self._task.add_done_callback(_running.discard)

    @property
    def was_cancelled(self) -> bool:
        """Whether the work was cancelled before its end."""
        return self._task.cancelled()

    async def wait(self, timeout: float | None = None) -> None:
        """Wait until the work has ended, for at most `timeout` seconds."""
        await asyncio.wait([self._task], timeout=_finite(timeout))


async def pause(seconds: float) -> None:
    """Do nothing for some time."""
    await asyncio.sleep(seconds)


async def call_back(callback: Callable[[], object]) -> None:
    """Call a function of the program, which may be `async`."""
    if inspect.isawaitable(result := callback()):
        await result


def _finite(timeout: float | None) -> float | None:
    return None if timeout == math.inf else timeout
