"""Text for terminals: control characters in data are escaped, so that they cannot move the cursor, and severities get colours.

Every way out of a command passes `escape` before it adds its own colours: results (`result.py`), messages (`reporter.py`), and
long lists (`Printed`, `painted`). Data formats keep their bytes in files and pipes. `ctl` does not use this module, because its
output must equal that of etcdctl.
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
    """`text` for stdout: escaped on a terminal. Line breaks and tabs stay."""
    return escape(text) if sys.stdout.isatty() else text


def escape(text: str) -> str:
    """Write control characters as `\\u001b`, which is also valid in JSON strings."""
    return text if text.isascii() and text.isprintable() else _CONTROL.sub(_escaped, text)


def escape_message(text: str) -> str:
    """Escape control characters, and any line break after which quoted text would pass for a line of an error or a warning."""
    return _BEFORE_LABEL.sub(r"\\n", escape(text))


def _escaped(found: re.Match[str]) -> str:
    return f"\\u{ord(found[0]):04x}"


class Printed:
    """Buffers text for stdout in a `with` block: a short text is printed at the end, a long text in parts.

    So a command that fails early prints nothing, and a gigabyte of output does not fill the memory.
    """

    _HELD = 1 << 20

    def __init__(self) -> None:
        self._held: list[str] = []
        self._size = 0

    def write(self, text: str) -> None:
        """Add text."""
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
    """Whether `stream`, which is standard output unless given, is a terminal with colours."""
    environment = invocation.current().environment if environment is None else environment
    terminal = (stream or sys.stdout).isatty()
    return terminal and not environment.get("NO_COLOR") and environment.get("TERM") != "dumb"


def painted(text: str, colour: str, colours: bool) -> str:
    """`text`, escaped; in a colour if `colours` is true."""
    return click.style(escape(text), fg=colour) if colours and colour else escape(text)


def coloured(text: str) -> str:
    """Colour the severity at the beginning of each line."""

    def paint(found: re.Match[str]) -> str:
        colour = _FOREGROUND[(found.lastindex or 1) - 1]
        return click.style(found[0], fg=colour, bold=True)

    return _LABELS.sub(paint, text)
