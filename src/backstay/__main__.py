"""Process entry point for `backstay` and `python -m backstay`.

This module performs the setup that must precede other imports, and converts signals into exceptions so that `with` and
`finally` blocks can clean up. It then passes the arguments to `cli.app.run`, which determines the exit status.
"""

import contextlib
import gc
import os
import signal
import sys
from collections.abc import Sequence
from types import FrameType
from typing import NoReturn

from backstay.runtime.signals import raise_interruption
lazy from backstay.cli import app
lazy from backstay.durable.temporary import remove_own
lazy from backstay.lab.isolation import fence

_BEGIN_LABS = ("lab", "quiz", "demo")
"""Commands that can start a new lab from inside another lab's shell. They run without that lab's isolation, which would
block connections to the new lab's servers.
"""
_CYCLES_AFTER = 50_000, 20, 20
"""Garbage collector thresholds: the number of allocations that triggers a collection, and how often older generations
are included. They are higher than the defaults because large object lists and server calls do not create reference
cycles, and scanning them is slow.
"""
_INTERRUPTED = 130
"""The value of `ExitStatus.INTERRUPTED`, duplicated here because its module has not been imported yet."""


def kubectl_plugin() -> NoReturn:  # used by: pyproject.toml
    """Run `kubectl backstay ...` as `backstay kube ...`. This is the entry point of the `kubectl-backstay` plugin."""
    main(("kube",))


def main(before: Sequence[str] = ()) -> NoReturn:
    """Run the CLI with `before` prepended to the process arguments, then exit with the command's status."""
    gc.set_threshold(*_CYCLES_AFTER)
    # Disable gRPC's fork handlers, which require a thread and can deadlock. gRPC reads this environment variable at
    # import time.
    os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"
    # Under SELinux, conda-forge's libffi creates a temporary file when ctypes is imported. Use /dev/shm so that a full
    # disk does not prevent startup.
    os.environ.setdefault("LIBFFI_TMPDIR", "/dev/shm")
    for number in (signal.SIGTERM, signal.SIGHUP):
        # Keep ignoring signals that the parent process ignored, because nohup relies on this.
        if signal.getsignal(number) is signal.SIG_DFL:
            signal.signal(number, raise_interruption)
    sys.unraisablehook = _repeat_interrupt
    if (directory := os.environ.get("BACKSTAY_LAB")) and " ".join(sys.argv[1:2]) not in _BEGIN_LABS:
        fence.enable(directory)
    try:
        run = app.run  # Triggers the lazy import of the CLI.
        gc.freeze()  # Modules live until exit. Freezing them lets short commands finish without a garbage collection.
        _leave(run([*before, *sys.argv[1:]]))
    except KeyboardInterrupt:  # Interrupted during the imports or after the command finished.
        os._exit(_INTERRUPTED)


def _leave(status: int) -> NoReturn:
    """Exit immediately, skipping interpreter shutdown, since all resources have already been closed.

    A normal shutdown would spend a tenth of a short command's runtime freeing memory, change the exit status if Ctrl-C
    arrived during an import, and hang on an interrupted gRPC call.
    """
    # Most commands do not write files, so avoid importing this module for them.
    if "backstay.durable.temporary" in sys.modules:
        remove_own()
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(OSError, ValueError):
            stream.flush()
    os._exit(status)


def _repeat_interrupt(ignored: sys.UnraisableHookArgs) -> None:
    """Make sure that Ctrl-C is not lost when Python swallows the `KeyboardInterrupt`.

    Python ignores exceptions in destructors and weakref callbacks, and such a callback runs at the end of every import.
    This hook raises the exception again at the next function call. Sending the signal again would not help, because its
    handler would run inside this hook.
    """
    interrupt = ignored.exc_value
    if not isinstance(interrupt, KeyboardInterrupt):
        sys.__unraisablehook__(ignored)
        return

    def raise_at_call(frame: FrameType, event: str, argument: object) -> None:
        if event in ("call", "c_call"):
            raise interrupt  # Raising also makes Python uninstall the profile function.

    sys.setprofile(raise_at_call)


if __name__ == "__main__":
    main()
