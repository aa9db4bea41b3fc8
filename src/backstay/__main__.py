"""The entry point of the process: `backstay` and `python -m backstay` start here.

It does everything that must happen before other imports, and turns signals into exceptions, so that every `with` and
`finally` cleans up. Then it passes the arguments to `cli.app.run`, which determines the exit status.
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
"""These commands can start a new lab from the shell of another lab. They run without the fence of the other lab, because it would
refuse connections to the servers of the new lab."""
_CYCLES_AFTER = 50_000, 20, 20
"""How many new objects trigger a search for reference cycles (700 by default), and how often older objects are included.
Neither a list of a hundred thousand objects nor the calls of a server create cycles, and searching all these objects takes
long."""
_INTERRUPTED = 130
"""The value of `ExitStatus.INTERRUPTED`, whose module is not loaded yet."""


def kubectl_plugin() -> NoReturn:  # used by: pyproject.toml
    """Run `kubectl backstay ...` as `backstay kube ...`; kubectl starts the program `kubectl-backstay` for this command."""
    main(("kube",))


def main(before: Sequence[str] = ()) -> NoReturn:
    """Run the command line of this process, with `before` as first arguments, and exit with its status."""
    gc.set_threshold(*_CYCLES_AFTER)
    # gRPC's fork handlers need a thread and can deadlock; it reads this variable when it is imported.
    os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"
    # With SELinux, conda-forge's libffi needs a temporary file when ctypes is imported. A full disk must not prevent the start.
    os.environ.setdefault("LIBFFI_TMPDIR", "/dev/shm")
    for number in (signal.SIGTERM, signal.SIGHUP):
        # A signal that the parent process ignores stays ignored: nohup works this way.
        if signal.getsignal(number) is signal.SIG_DFL:
            signal.signal(number, raise_interruption)
    sys.unraisablehook = _repeat_interrupt
    if (directory := os.environ.get("BACKSTAY_LAB")) and " ".join(sys.argv[1:2]) not in _BEGIN_LABS:
        fence.enable(directory)
    try:
        run = app.run  # imports the command line
        gc.freeze()  # modules stay to the end; without these objects, a short command never has to search for cycles
        _leave(run([*before, *sys.argv[1:]]))
    except KeyboardInterrupt:  # during the imports, or after the command has ended
        os._exit(_INTERRUPTED)


def _leave(status: int) -> NoReturn:
    """End the process immediately, because everything is closed and flushed.

    Otherwise the interpreter would spend a tenth of a short command's time on freeing memory, exit with another status if
    Ctrl-C came during an import, and wait forever for an interrupted gRPC call.
    """
    if "backstay.durable.temporary" in sys.modules:  # most commands write no file, and need not load this module
        remove_own()
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(OSError, ValueError):
            stream.flush()
    os._exit(status)


def _repeat_interrupt(ignored: sys.UnraisableHookArgs) -> None:
    """Raise an ignored interrupt again, at the next call of a function.

    Python ignores exceptions in destructors and in callbacks of weak references, and every import ends with such a callback.
    A second signal would not help, because its handler would run inside this hook.
    """
    interrupt = ignored.exc_value
    if not isinstance(interrupt, KeyboardInterrupt):
        sys.__unraisablehook__(ignored)
        return

    def raise_at_call(frame: FrameType, event: str, argument: object) -> None:
        if event in ("call", "c_call"):
            raise interrupt  # Python then removes the profile function

    sys.setprofile(raise_at_call)


if __name__ == "__main__":
    main()
