"""A helper process that cleans up after its parent exits, even if the parent was killed. It uses only the standard
library.

    python runtime/child_cleanup.py run PROGRAM ARGUMENT...    runs a command and stops it when the parent exits
    python runtime/child_cleanup.py remove DIRECTORY           removes the directory when the parent exits

The parent holds the write end of this process's standard input, which the kernel closes when the parent exits for any
reason. `runtime.child_processes` builds the command lines.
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
"""The exit status used if the child process was killed by SIGKILL."""


def _run(command: list[str]) -> int:
    """Run the command and return its exit status. When standard input is closed, send it SIGTERM and, after a timeout, SIGKILL."""
    # The child is typically the etcd for a restore test and needs as much memory as the production etcd. If the host
    # runs out of memory, the OOM killer must kill the child first.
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
    """Remove the directory, retrying because a server that is shutting down may still be writing to it."""
    until = time.monotonic() + 2 * STOP_SECONDS
    while os.path.lexists(directory) and time.monotonic() < until:
        shutil.rmtree(directory, ignore_errors=True)
        time.sleep(0.05)


if __name__ == "__main__":
    action, *arguments = sys.argv[1:]
    if action == "run":
        status = {0: 0, -signal.SIGKILL: KILLED}.get(_run(arguments), 1)
        os._exit(status)  # A normal exit would abort while the other thread is reading standard input.
    sys.stdin.buffer.read()
    _remove(arguments[0])
