"""asyncio's locks and events, with the names and arguments that the synchronous client uses from `threading`."""

from __future__ import annotations

import asyncio
from asyncio import Lock as Lock


class Event(asyncio.Event):
    """An event for which a task can wait with a time limit."""

    async def wait(self, timeout: float | None = None) -> bool:  # type: ignore[override] # as `threading.Event`
        """Whether the event was set within `timeout` seconds."""
        try:
            async with asyncio.timeout(timeout):
                return await super().wait()
        except TimeoutError:
            return False
