"""Keeps a confirmed operation running after its terminal is closed, like nohup. Ctrl-C and SIGTERM still stop it."""

import contextlib
import os
import signal
import sys
import threading
from collections.abc import Iterator
from typing import Any, TextIO, cast


@contextlib.contextmanager
def outliving_the_terminal() -> Iterator[None]:
    """Ignore SIGHUP and stderr write errors for the duration of the `with` block."""
    with contextlib.ExitStack() as restore:
        if threading.current_thread() is threading.main_thread():
            restore.callback(signal.signal, signal.SIGHUP, signal.signal(signal.SIGHUP, signal.SIG_IGN))
        restore.enter_context(contextlib.redirect_stderr(cast(TextIO, _BestEffort(sys.stderr))))
        yield


class _BestEffort:
    def __init__(self, stream: TextIO) -> None:
        self._stream = stream

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    def write(self, text: str) -> int:
        try:
            self._stream.write(text)
            self._stream.flush()
        except OSError:
            with open(os.devnull, "wb") as nowhere:
                os.dup2(nowhere.fileno(), self._stream.fileno())
        return len(text)
