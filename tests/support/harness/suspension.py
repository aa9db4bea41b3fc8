"""Suspends a process, as a paused virtual machine is."""

import os
import signal


def suspend(pid: int) -> None:
    """Send SIGSTOP to a child of this process, and wait until all its threads have stopped.

    The threads go on until one of them has taken the signal. On a busy machine, that is long enough for etcd to pass a write on.
    """
    os.kill(pid, signal.SIGSTOP)
    os.waitid(os.P_PID, pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
