"""Starts other programs with a minimal environment, and backstay's own modules without importing from the current directory.
Sends signals to a process, but never to a later process that has the same id.

Every child process uses `environment_for`, except the user's own programs, such as ssh, which may need any variable.
SECURITY.md lists them.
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
"""The variable that marks the processes of a lab. They are stopped when the lab ends (`lab.isolation.process_marks`)."""
_INSTALLED = ("site-packages", "dist-packages")
_PIDFD_SEND_SIGNAL, _PIDFD_OPEN = 424, 434
"""The numbers of these system calls, which all architectures of Linux share."""
_CLEANUP = (sys.executable, "-I", "-S", str(Path(__file__).with_name("child_cleanup.py")))


def environment_for(*names: str, environment: Mapping[str, str] | None = None) -> dict[str, str]:
    """The variables that any program needs, and those in `names`: no passwords, keys or settings of backstay.

    A name that ends in `*` matches every variable with that prefix. By default, `environment` is `os.environ`.
    """
    whole = os.environ if environment is None else environment
    prefixes = ("LC_", LAB_VARIABLE, SANDBOX_VARIABLE, *(name[:-1] for name in names if name.endswith("*")))
    return {name: text for name, text in whole.items() if name in _PLAIN or name in names or name.startswith(prefixes)}


def python_command(module: str, *arguments: str) -> list[str]:
    """The command that runs a module of backstay in a new process; modules in the current directory are never used."""
    return [sys.executable, "-P", "-m", module, *arguments]


def linked_command(*command: str) -> list[str]:
    """A command that runs `command`, and stops it when the standard input is closed. So `command` does not outlive the parent."""
    return [*_CLEANUP, "run", *command]


def removal_command(directory: Path) -> list[str]:
    """A command that removes `directory` when its standard input is closed."""
    return [*_CLEANUP, "remove", str(directory.absolute())]


def python_environment() -> dict[str, str]:
    """The environment for `python_command`, in which the new process finds the same installation of backstay as this process."""
    here, home = os.getcwd(), Path(__file__).resolve().parents[2]
    given = [os.path.abspath(entry) for entry in os.environ.get("PYTHONPATH", "").split(os.pathsep) if entry]
    path = [entry for entry in given if entry != here]
    if home.name not in _INSTALLED:
        path.append(str(home))  # a source tree that is not installed
    environment = environment_for("PYTHONHOME", "PYTHONDONTWRITEBYTECODE", "PYTHONPYCACHEPREFIX", "BACKSTAY_NATIVE")
    return environment | ({"PYTHONPATH": os.pathsep.join(dict.fromkeys(path))} if path else {})


def open_process(pid: int) -> int:
    """A descriptor of the process (a pidfd), which the caller closes. Raises `ProcessLookupError` if the process does not exist.

    conda-forge's and uv's builds of Python lack `os.pidfd_open`, because they are compiled for an old glibc.
    """
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    return _system_call(_PIDFD_OPEN, pid, 0)


def send_signal(descriptor: int, number: signal.Signals) -> None:
    """Send a signal to the process of `descriptor`. Raises `ProcessLookupError` if the process has ended, and `PermissionError`."""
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
    """The command that starts this program from systemd, which does not search PATH. `arguments` is `sys.argv`."""
    if arguments[0].endswith("__main__.py"):
        return (python, "-P", "-m", "backstay")  # -P: root must import nothing from the unit's working directory
    return (os.path.abspath(shutil.which(arguments[0]) or arguments[0]),)
