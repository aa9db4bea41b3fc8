"""Prepares text for terminals: escapes control characters in data so that they cannot move the cursor, and colours
severity labels.

Most output passes through `escape` before it is coloured, including results (`result.py`), messages (`reporter.py`) and
long lists (`Printed`, `painted`). Data formats are written unchanged to files and pipes. `ctl` does not escape its
stdout because that output must match etcdctl's.
"""

import re
import sys
from collections.abc import Mapping
from types import TracebackType
from typing import Self, TextIO

import click

from backstay.cli import invocation

_CONTROL = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069\ud800-\udfff]")
_BEFORE_LABEL = re.compile(r"\n(?=[^\S\n]*(?:Error|warning|where|why|next|log|code|note):)")


def terminal_text(text: str) -> str:
    """Escape control characters in `text` if stdout is a terminal. Newlines and tabs are preserved."""
    return escape(text) if sys.stdout.isatty() else text


def escape(text: str) -> str:
    r"""Escape control characters in the form `\u001b`, which is also valid in JSON strings."""
    return text if text.isascii() and text.isprintable() else _CONTROL.sub(_escaped, text)


def escape_message(text: str) -> str:
    """Escape the control characters in a message. Newlines are also escaped where the text after them could be mistaken
    for a separate error or warning.
    """
    return _BEFORE_LABEL.sub(r"\\n", escape(text))


def _escaped(found: re.Match[str]) -> str:
    return f"\\u{ord(found[0]):04x}"


class Printed:
    """A context manager that buffers text for stdout. Short output is printed on exit, and long output is flushed in
    chunks.

    As a result, a command that fails early does not print partial output, and very large output does not exhaust
    memory.
    """

    _HELD = 1 << 20

    def __init__(self) -> None:
        self._held: list[str] = []
        self._size = 0

    def write(self, text: str) -> None:
        """Append `text` to the buffer, flushing it if it is full."""
        self._held.append(text)
        self._size += len(text)
        if self._size >= self._HELD:
            self._flush()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if kind is None:
            self._flush()

    def _flush(self) -> None:
        text = "".join(self._held)
        self._held, self._size = [], 0
        click.echo(terminal_text(text), nl=False)


_LABELS = re.compile(
    r"^(?:(ERROR:?|Error:|DAMAGED:|FAILED:)|(WARNING:?|warning:|INCOMPLETE:)|(GOOD:|OK:)|(NOTE|CAUSE:|NEXT:))(?=\s)",
    re.MULTILINE,
)
_FOREGROUND = ("red", "yellow", "green", None)


def wants_colours(stream: TextIO | None = None, environment: Mapping[str, str] | None = None) -> bool:
    """Check whether `stream` (stdout by default) is a terminal on which colour is enabled."""
    environment = invocation.current().environment if environment is None else environment
    terminal = (stream or sys.stdout).isatty()
    return terminal and not environment.get("NO_COLOR") and environment.get("TERM") != "dumb"


def painted(text: str, colour: str, colours: bool) -> str:
    """Escape `text`, and apply `colour` if `colours` is true."""
    return click.style(escape(text), fg=colour) if colours and colour else escape(text)


def coloured(text: str) -> str:
    """Colour the severity label at the start of each line."""

    def paint(found: re.Match[str]) -> str:
        colour = _FOREGROUND[(found.lastindex or 1) - 1]
        return click.style(found[0], fg=colour, bold=True)

    return _LABELS.sub(paint, text)
