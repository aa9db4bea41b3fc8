"""Signals while `ctl` waits: SIGTERM releases a lock like Ctrl-C does, and Ctrl-C always ends a watch."""

import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterator

from backstay.errors import ExitStatus

LEAVE_SECONDS = 2.0
"""How long an interrupted command may take to end."""


@contextlib.contextmanager
def terminable() -> Iterator[None]:
    """SIGTERM ends the block like Ctrl-C."""
    with _handling(signal.SIGTERM, _interrupt):
        yield


@contextlib.contextmanager
def uninterrupted() -> Iterator[None]:
    """No signal that asks this process to end interrupts the block. A program that the block starts still gets its signals."""
    with contextlib.ExitStack() as handlers:
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            if signal.getsignal(number) is not signal.SIG_IGN:  # the program must inherit that, as under nohup
                handlers.enter_context(_handling(number, lambda: None))
        yield


@contextlib.contextmanager
def interruptible(seconds: float = LEAVE_SECONDS) -> Iterator[None]:
    """Ctrl-C ends the block. If the block still runs `seconds` later, the whole process ends.

    The destructor of a gRPC channel can wait for an interrupted call. Use this only for commands that need no cleanup.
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
    """In the block, a signal calls `act`. Only the main thread runs the handlers of signals."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return

    before = signal.signal(number, lambda _number, _frame: act())
    try:
        yield
    finally:
        signal.signal(number, before)
