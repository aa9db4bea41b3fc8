"""Imports pyrage, the age library, without an interruption by signals.

A signal that ends the import early makes the Rust part of pyrage panic, and the user gets a stack trace. So signals are
handled after the import.
"""

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager

SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


@contextmanager
def signals_wait() -> Iterator[None]:
    """Delay signals until the end of the block. Only the main thread gets signals, so other threads need not do this."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    came: list[int] = []
    handled = {number: signal.getsignal(number) for number in SIGNALS}
    before = {number: handler for number, handler in handled.items() if callable(handler)}
    for number in before:
        signal.signal(number, lambda number, _frame: came.append(number))
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
    for signum in came:
        signal.raise_signal(signum)


with signals_wait():
    import pyrage

__all__ = ["pyrage"]
