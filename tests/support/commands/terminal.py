"""`backstay` on a terminal of 80 columns, with what a person types."""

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


@contextmanager
def pseudo_terminal(screen: TextIO) -> Iterator[TextIO]:
    """A real terminal, also for a child process. After the block, `screen` has all that was written to it."""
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
            os.write(theirs, _END)  # a server that the command has started may keep the terminal open
            reader.join()
            screen.write(seen.partition(_END)[0].decode(errors="replace"))


@contextmanager
def pseudo_terminals_here(columns: int = COLUMNS) -> Iterator[None]:
    """In this block, stdout and stderr of the test's own process are real terminals. `capsys` then has their text."""
    with pseudo_terminal(sys.stdout) as out, pseudo_terminal(sys.stderr) as err, pytest.MonkeyPatch.context() as patch:
        for name, value in {"COLUMNS": str(columns), "LINES": str(ROWS), "TERM": "xterm"}.items():
            patch.setenv(name, value)
        patch.setattr(sys, "stdout", out)
        patch.setattr(sys, "stderr", err)
        yield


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
