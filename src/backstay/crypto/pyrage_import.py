"""Import pyrage, the age library, with signal handling deferred.

If a signal interrupts the import, pyrage's Rust extension panics and prints a stack trace, so signals are handled only
after the import has finished.
"""

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager

SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


@contextmanager
def signals_wait() -> Iterator[None]:
    """Defer signals until the end of the block. This is a no-op outside the main thread, because only the main thread
    handles signals.
    """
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
