"""The server's event loop, which signals when it is idle so that another thread can access the database in the meantime."""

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
    """The event loop of an embedded server, with a hook that runs around each blocking wait."""

    def __init__(self) -> None:
        self._waiting = _Selector()
        super().__init__(self._waiting)

    def set_while_idle(self, while_idle: WhileIdle = nullcontext) -> None:
        """Set the context manager that the loop enters while it blocks waiting for events. No callbacks or tasks run
        inside this context.
        """
        self._waiting.while_idle = while_idle


def run(main: Coroutine[Any, Any, None]) -> None:
    """Run `main` like `asyncio.run`, but on a `ServerLoop`."""
    with asyncio.Runner(loop_factory=ServerLoop) as runner:
        runner.run(main)
