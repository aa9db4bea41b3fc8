"""Runs a command in copies of a `RepositoryCli`'s directory: python command_then_die.py DIRECTORY WORD...

The process for the copy `killed-N` kills itself before its N-th call that changes a file. The last one is not killed.
"""

import itertools
import os
import shutil
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

from backstay.cli.app import run

STEPS = itertools.count(1)


def counted(call: Callable[..., Any], last: int) -> Callable[..., Any]:
    def step(*arguments: Any, **options: Any) -> Any:
        if next(STEPS) == last:
            os.kill(os.getpid(), signal.SIGKILL)
        return call(*arguments, **options)

    return step


def run_in(host: Path, words: list[str]) -> int:
    os.chdir(host)
    return run(words, {**os.environ, "BACKSTAY_STATE_DIR": f"{host}/state"})


def main(original: Path, words: list[str]) -> int:
    run_in(original, [*words, "--dry-run"])  # loads the modules once for all children
    status = -signal.SIGKILL
    last = 0
    while status == -signal.SIGKILL:
        last += 1
        host = shutil.copytree(original, original.with_name(f"killed-{last}"))
        if os.fork() == 0:
            for name in ("write", "writev", "fsync", "link", "rename", "replace", "unlink"):
                setattr(os, name, counted(getattr(os, name), last))
            os._exit(run_in(host, [*words, "--yes"]))
        status = os.waitstatus_to_exitcode(os.wait()[1])
    shutil.rmtree(host)
    return status


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]), sys.argv[2:]))
