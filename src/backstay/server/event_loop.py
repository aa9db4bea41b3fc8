"""The event loop of a server. It tells when it has nothing to do, so that another thread may use the store meanwhile."""

import asyncio
import selectors
from collections.abc import Callable, Coroutine
from contextlib import AbstractContextManager, nullcontext
from typing import Any

WhileIdle = Callable[[], AbstractContextManager[object]]


class _Selector(selectors.DefaultSelector):
    def __init__(self) -> None:
        super().__init__()
        self.while_idle: WhileIdle = nullcontext

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout == 0:
            return super().select(0)
        with self.while_idle():
            return super().select(timeout)


class ServerLoop(asyncio.SelectorEventLoop):
    """An event loop for one store."""

    def __init__(self) -> None:
        self._waiting = _Selector()
        super().__init__(self._waiting)

    def set_while_idle(self, while_idle: WhileIdle = nullcontext) -> None:
        """Wait for events only inside of this context. No callback or task of the loop runs while it is entered."""
        self._waiting.while_idle = while_idle


def run(main: Coroutine[Any, Any, None]) -> None:
    """Like `asyncio.run`, on a `ServerLoop`."""
    with asyncio.Runner(loop_factory=ServerLoop) as runner:
        runner.run(main)
