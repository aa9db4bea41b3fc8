"""Ctrl-C ends a watch also where the exception it raises is lost in a destructor."""

import os
import signal
import subprocess
import sys
import threading
from contextlib import suppress

from backstay.cli.commands.ctl.signals import interruptible
from backstay.errors import ExitStatus

LOST = """
import os, signal, threading, time
from backstay.cli.commands.ctl.signals import interruptible

class Ending:
    def __del__(self):
        os.kill(os.getpid(), signal.SIGINT)
        for _ in range(1000):
            pass

# On a busy machine, the timer would end the process before it has printed anything.
has_printed = threading.Event()

def exit_after_printing(status, exit=os._exit):
    has_printed.wait()
    exit(status)

os._exit = exit_after_printing

with interruptible(0.1):
    Ending()
    print("goes on", flush=True)
    has_printed.set()
    while True:
        time.sleep(0.01)
"""


def test_an_interruption_that_is_lost_in_a_destructor_ends_the_process_all_the_same() -> None:
    """Python drops an exception that is raised in a destructor."""
    done = subprocess.run([sys.executable, "-c", LOST], capture_output=True, text=True, timeout=30, check=False)
    assert done.stdout == "goes on\n", done.stderr
    assert done.returncode == ExitStatus.INTERRUPTED


def test_one_that_arrives_ends_the_block_and_nothing_else() -> None:
    before = signal.getsignal(signal.SIGINT)
    threads = set(threading.enumerate())
    with suppress(KeyboardInterrupt), interruptible(3600):
        os.kill(os.getpid(), signal.SIGINT)
        signal.pause()
    assert signal.getsignal(signal.SIGINT) is before
    timers = [thread for thread in set(threading.enumerate()) - threads if isinstance(thread, threading.Timer)]
    assert all(timer.finished.is_set() for timer in timers)
