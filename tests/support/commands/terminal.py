"""Helpers for running `backstay` on an 80-column terminal with simulated user input."""

import io
import os
import pty
import subprocess
import sys
import threading
import tty
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import TextIO

import pytest

COLUMNS = 80
ROWS = 24
_END = b"\0the end\0"


class Terminal(io.StringIO):
    """An in-memory output stream that appears to be a terminal."""

    def isatty(self) -> bool:
        return True


@contextmanager
def terminal_here(*, with_stderr: bool = True) -> Iterator[Terminal]:
    """Redirect the output of in-process commands to a mock terminal for the duration of the block."""
    terminal = Terminal()
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("COLUMNS", str(COLUMNS))
        patch.setenv("LINES", str(ROWS))
        patch.setattr(sys, "stdout", terminal)
        if with_stderr:
            patch.setattr(sys, "stderr", terminal)
        yield terminal


@contextmanager
def pseudo_terminal(screen: TextIO) -> Iterator[TextIO]:
    """Yield a real pseudo-terminal that subprocesses can also use. When the block exits, everything written to it is
    copied to `screen`.
    """
    ours, theirs = pty.openpty()
    tty.setraw(theirs)
    seen = bytearray()

    def read() -> None:
        while _END not in seen:
            seen.extend(os.read(ours, 65536))

    reader = threading.Thread(target=read, daemon=True)
    reader.start()
    with open(ours, "rb"), open(theirs, "w", buffering=1) as stream:
        try:
            yield stream
        finally:
            stream.flush()
            # Write an end marker, because a server started by the command may keep the terminal open.
            os.write(theirs, _END)
            reader.join()
            screen.write(seen.partition(_END)[0].decode(errors="replace"))


@contextmanager
def pseudo_terminals_here(columns: int = COLUMNS) -> Iterator[None]:
    """Connect this process's stdout and stderr to pseudo-terminals during the block. The output is available from
    `capsys` afterwards.
    """
    with pseudo_terminal(sys.stdout) as out, pseudo_terminal(sys.stderr) as err, pytest.MonkeyPatch.context() as patch:
        for name, value in {"COLUMNS": str(columns), "LINES": str(ROWS), "TERM": "xterm"}.items():
            patch.setenv(name, value)
        patch.setattr(sys, "stdout", out)
        patch.setattr(sys, "stderr", err)
        yield


def on_a_terminal(
    *arguments: str, environment: Mapping[str, str], typed: str = "", directory: Path | None = None, until: str = ""
) -> tuple[int, str]:
    """Run backstay on a pseudo-terminal and return its exit status and output. If `until` is given, the command is
    terminated once that text appears.
    """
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
        except OSError:  # Linux raises EIO once the last process has closed the terminal.
            pass
        status = process.wait()
    os.close(ours)
    said = b"".join(said.partition(until.encode())[:2]) if until else said
    return status, said.decode().replace("\r\n", "\n")
