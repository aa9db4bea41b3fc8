"""Runs `backstay` as the child of a test, and ends it when the test's process ends, even if the test's process was killed.

    python -m backstay.testing.child serve --name=test ...

The test's process has the other end of the child's standard input. The kernel closes it when the test's process ends.
"""

import os
import runpy
import signal
import threading


def _end_with_the_test() -> None:
    while os.read(0, 4096):
        pass
    os.kill(os.getpid(), signal.SIGKILL)  # a killed store loses nothing, and this is the fastest way


if __name__ == "__main__":
    threading.Thread(target=_end_with_the_test, daemon=True).start()
    runpy.run_module("backstay", run_name="__main__", alter_sys=True)
