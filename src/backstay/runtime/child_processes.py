"""Start external commands with a minimal environment, and backstay modules without importing from the current
directory. Signals are sent in a way that is safe against PID reuse.

Most child processes use `environment_for`. The user's own tools, such as ssh, do not, because they may need any
environment variable. SECURITY.md lists them.
"""

import os
import signal
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
lazy import ctypes
lazy import shutil

from backstay.runtime.machine import SANDBOX_VARIABLE

_PLAIN = frozenset(
    ("PATH", "HOME", "USER", "LOGNAME", "LANG", "LANGUAGE", "TZ", "TMPDIR", "LD_LIBRARY_PATH", "XDG_RUNTIME_DIR")
)
LAB_VARIABLE = "BACKSTAY_LAB"
"""The environment variable that identifies a lab's processes so that they can be stopped when the lab ends
(`lab.isolation.process_marks`).
"""
_INSTALLED = ("site-packages", "dist-packages")
_PIDFD_SEND_SIGNAL, _PIDFD_OPEN = 424, 434
"""The pidfd system call numbers, which are the same on all common Linux architectures."""
_CLEANUP = (sys.executable, "-I", "-S", str(Path(__file__).with_name("child_cleanup.py")))


def environment_for(*names: str, environment: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return a minimal environment for a child process, plus the variables in `names`. Passwords, keys and backstay
    settings are not passed on unless they are listed in `names`, except for the lab and sandbox variables.

    A name that ends in `*` matches every variable with that prefix. `environment` defaults to `os.environ`.
    """
    whole = os.environ if environment is None else environment
    prefixes = ("LC_", LAB_VARIABLE, SANDBOX_VARIABLE, *(name[:-1] for name in names if name.endswith("*")))
    return {name: text for name, text in whole.items() if name in _PLAIN or name in names or name.startswith(prefixes)}


def python_command(module: str, *arguments: str) -> list[str]:
    """Return the command line that runs a backstay module in a new process without importing from the current directory."""
    return [sys.executable, "-P", "-m", module, *arguments]


def linked_command(*command: str) -> list[str]:
    """Wrap `command` so that it is stopped when standard input is closed and therefore does not outlive the parent."""
    return [*_CLEANUP, "run", *command]


def removal_command(directory: Path) -> list[str]:
    """Return a command line that removes `directory` when its standard input is closed."""
    return [*_CLEANUP, "remove", str(directory.absolute())]


def python_environment() -> dict[str, str]:
    """Return the environment for `python_command`, so that the child process uses the same backstay installation as
    this process.
    """
    here, home = os.getcwd(), Path(__file__).resolve().parents[2]
    given = [os.path.abspath(entry) for entry in os.environ.get("PYTHONPATH", "").split(os.pathsep) if entry]
    path = [entry for entry in given if entry != here]
    if home.name not in _INSTALLED:
        path.append(str(home))  # backstay is running from an uninstalled source tree.
    environment = environment_for("PYTHONHOME", "PYTHONDONTWRITEBYTECODE", "PYTHONPYCACHEPREFIX", "BACKSTAY_NATIVE")
    return environment | ({"PYTHONPATH": os.pathsep.join(dict.fromkeys(path))} if path else {})


def open_process(pid: int) -> int:
    """Return a pidfd for the process, which the caller must close. Raises `ProcessLookupError` if the process does not
    exist.

    If `os.pidfd_open` is missing, the system call is made directly. The conda-forge and uv builds of Python lack that
    function because they are compiled against an old glibc.
    """
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    return _system_call(_PIDFD_OPEN, pid, 0)


def send_signal(descriptor: int, number: signal.Signals) -> None:
    """Send a signal to a process through its pidfd. Raises `ProcessLookupError` if the process has exited, or
    `PermissionError`.
    """
    if hasattr(signal, "pidfd_send_signal"):
        signal.pidfd_send_signal(descriptor, number)
    else:
        _system_call(_PIDFD_SEND_SIGNAL, descriptor, int(number), None, 0)


def _system_call(number: int, *arguments: int | None) -> int:
    result = int(ctypes.CDLL(None, use_errno=True).syscall(number, *arguments))
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return result


def program_of(arguments: Sequence[str], python: str) -> tuple[str, ...]:
    """Return the command line that starts backstay from systemd, which does not search PATH. `arguments` is `sys.argv`."""
    if arguments[0].endswith("__main__.py"):
        # `-P` prevents root from importing modules from the unit's working directory.
        return (python, "-P", "-m", "backstay")
    return (os.path.abspath(shutil.which(arguments[0]) or arguments[0]),)
