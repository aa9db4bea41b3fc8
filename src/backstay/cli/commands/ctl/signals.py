"""Signal handling for long-running `ctl` commands. SIGTERM releases a lock in the same way as Ctrl-C, and Ctrl-C always
stops a watch.
"""

import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterator

from backstay.errors import ExitStatus

LEAVE_SECONDS = 2.0
"""How long an interrupted command may take to exit before the process is terminated."""


@contextlib.contextmanager
def terminable() -> Iterator[None]:
    """Treat SIGTERM like Ctrl-C within the `with` block."""
    with _handling(signal.SIGTERM, _interrupt):
        yield


@contextlib.contextmanager
def uninterrupted() -> Iterator[None]:
    """Ignore SIGINT, SIGTERM and SIGHUP within the `with` block. Child processes started in the block still receive
    their signals.
    """
    with contextlib.ExitStack() as handlers:
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            # Leave an ignored signal ignored so that the child process inherits that setting, as under nohup.
            if signal.getsignal(number) is not signal.SIG_IGN:
                handlers.enter_context(_handling(number, lambda: None))
        yield


@contextlib.contextmanager
def interruptible(seconds: float = LEAVE_SECONDS) -> Iterator[None]:
    """Exit the `with` block on Ctrl-C, and terminate the process if the block is still running `seconds` later.

    This is needed because a gRPC channel's destructor can wait for an interrupted call. Use it only for commands that
    do not need cleanup.
    """
    timers: list[threading.Timer] = []

    def begin() -> None:
        timers.append(threading.Timer(seconds, os._exit, (ExitStatus.INTERRUPTED,)))
        timers[-1].daemon = True
        timers[-1].start()
        _interrupt()

    with _handling(signal.SIGINT, begin):
        try:
            yield
        finally:
            for timer in timers:
                timer.cancel()


def _interrupt() -> None:
    raise KeyboardInterrupt


@contextlib.contextmanager
def _handling(number: signal.Signals, act: Callable[[], None]) -> Iterator[None]:
    """Call `act` when the signal arrives within the `with` block. This has no effect outside the main thread, which is
    the only thread that handles signals.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return

    before = signal.signal(number, lambda _number, _frame: act())
    try:
        yield
    finally:
        signal.signal(number, before)
