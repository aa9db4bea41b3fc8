"""`backstay` on a terminal of 80 columns, with what a person types."""

from __future__ import annotations

import io
import os
import pty
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import pytest

COLUMNS = 80
ROWS = 24


class Terminal(io.StringIO):
    """A stream that a person looks at."""

    def isatty(self) -> bool:
        return True


@contextmanager
def terminal_here(*, with_stderr: bool = True) -> Iterator[Terminal]:
    """In this block, commands that run in the test's own process print to a terminal."""
    terminal = Terminal()
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("COLUMNS", str(COLUMNS))
        patch.setenv("LINES", str(ROWS))
        patch.setattr(sys, "stdout", terminal)
        if with_stderr:
            patch.setattr(sys, "stderr", terminal)
        yield terminal


def on_a_terminal(
    *arguments: str, environment: Mapping[str, str], typed: str = "", directory: Path | None = None, until: str = ""
) -> tuple[int, str]:
    """The exit status, and all that the person saw. After the text `until`, the command is ended."""
    ours, theirs = pty.openpty()
    command = [sys.executable, "-m", "backstay", *arguments, "--progress", "never"]
    variables = {"PATH": os.environ["PATH"], "TERM": "xterm", "COLUMNS": str(COLUMNS), **environment}
    with subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs, env=variables, cwd=directory) as process:
        os.close(theirs)
        os.write(ours, typed.encode())
        said = b""
        try:
            while chunk := os.read(ours, 65536):
                said += chunk
                if until and until.encode() in said:
                    process.terminate()
                    break
        except OSError:  # Linux says so when the last one has closed the terminal
            pass
        status = process.wait()
    os.close(ours)
    said = b"".join(said.partition(until.encode())[:2]) if until else said
    return status, said.decode().replace("\r\n", "\n")
