"""A `backstay` wrapper for the simulated laptop. It detects when a command accesses a simulated host's directory
directly, which would be impossible with a real host.

Each such access is logged to $HOSTS/laptop.trespassed. The wrapper does not raise an exception, because the command
might catch it.
"""

import os
import runpy
import sys
import traceback
from collections.abc import Callable
from typing import Any

_PLACE = os.environ["HOSTS"]
_ROOTS = tuple(f"{_PLACE}/{name}/" for name in sys.argv[-1].removeprefix("--hosts=").split(","))


def _note(path: object) -> None:
    if isinstance(path, str | os.PathLike) and str(path).startswith(_ROOTS):
        with open(f"{_PLACE}/laptop.trespassed", "a") as notes:
            notes.write(f"{path}\n{''.join(traceback.format_stack(limit=8))}")


def _noting(look: Callable[..., Any]) -> Callable[..., Any]:
    def noted(path: object, *more: Any, **options: Any) -> Any:
        _note(path)
        return look(path, *more, **options)

    return noted


if __name__ == "__main__":
    os.stat, os.lstat = _noting(os.stat), _noting(os.lstat)  # These two functions do not raise audit events.
    sys.addaudithook(lambda event, details: event in ("open", "os.scandir", "os.listdir") and _note(details[0]))
    runpy.run_module("backstay", run_name="__main__", alter_sys=True)
