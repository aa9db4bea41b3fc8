"""Suspends a process to simulate a paused virtual machine."""

import os
import signal


def suspend(pid: int) -> None:
    """Send SIGSTOP to a child process and wait until all of its threads have stopped.

    The threads keep running until one of them handles the signal. On a busy machine, that delay is long enough for etcd
    to replicate a write.
    """
    os.kill(pid, signal.SIGSTOP)
    os.waitid(os.P_PID, pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
