"""Runs `backstay` as a child process of a test and terminates it when the test process exits, even if the test is
killed.

    python -m backstay.testing.child serve --name=test ...

The test process holds the write end of the child's stdin pipe, which the kernel closes when the test process exits.
"""

import os
import runpy
import signal
import threading


def _end_with_the_test() -> None:
    while os.read(0, 4096):
        pass
    # SIGKILL is the fastest way to exit, and the server does not lose acknowledged writes when it is killed.
    os.kill(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    threading.Thread(target=_end_with_the_test, daemon=True).start()
    runpy.run_module("backstay", run_name="__main__", alter_sys=True)
