"""A helper process that cleans up after its parent has ended, even if the parent was killed. It uses only the standard library.

    python runtime/child_cleanup.py run PROGRAM ARGUMENT...    runs a program, and stops it when the parent ends
    python runtime/child_cleanup.py remove DIRECTORY           removes the directory when the parent ends

The parent holds the other end of this process's standard input. The kernel closes that end when the parent ends for any reason.
`runtime.child_processes` builds the commands.
"""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import threading
import time

STOP_SECONDS = 30.0
KILLED = 128 + signal.SIGKILL
"""The exit status if the program has ended by SIGKILL."""


def _run(command: list[str]) -> int:
    """Run the program and return its status. When the standard input is closed, the program gets SIGTERM, and later SIGKILL."""
    # The program is the etcd of a drill. It is as large as the real one, and the kernel must kill it first.
    with contextlib.suppress(OSError), open("/proc/self/oom_score_adj", "w", encoding="ascii") as score:
        score.write("1000")
    program = subprocess.Popen(command, stdin=subprocess.DEVNULL)

    def end_with_parent() -> None:
        sys.stdin.buffer.read()
        program.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            program.wait(STOP_SECONDS)
            return
        program.kill()

    threading.Thread(target=end_with_parent, daemon=True).start()
    return program.wait()


def _remove(directory: str) -> None:
    """Remove the directory. This is repeated, because a server that ends at the same time may still write into it."""
    until = time.monotonic() + 2 * STOP_SECONDS
    while os.path.lexists(directory) and time.monotonic() < until:
        shutil.rmtree(directory, ignore_errors=True)
        time.sleep(0.05)


if __name__ == "__main__":
    action, *arguments = sys.argv[1:]
    if action == "run":
        status = {0: 0, -signal.SIGKILL: KILLED}.get(_run(arguments), 1)
        os._exit(status)  # a normal exit aborts while the other thread reads the standard input
    sys.stdin.buffer.read()
    _remove(arguments[0])
