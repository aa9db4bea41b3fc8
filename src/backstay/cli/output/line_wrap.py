"""Wraps text to the terminal width without breaking commands, timestamps or numbers with units.

Inside a `fitted()` block, tables, label-value pairs and paragraphs are fitted to the terminal. If BACKSTAY_HOST_ROOT is
the current directory, as in a lab, paths below it are printed as relative paths. Output to files and pipes is normally
left unchanged.
"""

import os
import re
import textwrap
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TextIO
lazy import shutil

from backstay.text.times import MONTHS

NARROWEST = 40
"""The minimum terminal width for wrapping. Narrower terminals would show only a word or two per line, which is hard to read."""

_width: ContextVar[int | None] = ContextVar("width", default=None)
_here: ContextVar[str] = ContextVar("here", default="")
_UNBROKEN = re.compile(
    r"`[^`\n]*`"
    rf"|\b\d\d? (?:{'|'.join(MONTHS)})\b(?: \d{{4}}\b)?(?: \d\d:[\d:]+)?(?: UTC)?"
    r"|\b\d{4}-\d\d-\d\d \d\d:[\d:]+(?: UTC)?"
    r"|\d (?:[kMGT]?B|s|min|h|days)\b"
)
_COMMAND_LINE = re.compile(r" +(?:[\w ]+:  +)?(?:sudo|backstay) ")
"""Matches an indented command line, optionally preceded by a label."""
_GLUE = "\x00"


@contextmanager
def fitted(stream: TextIO, environment: Mapping[str, str]) -> Iterator[None]:
    """Enable line wrapping within the `with` block if `stream` is a terminal that is at least `NARROWEST` columns wide.

    Tools such as `expect` often use a pseudo-terminal that does not report a width, in which case lines are not
    wrapped.
    """
    columns = 0
    if stream.isatty():
        columns = shutil.get_terminal_size((0, 0)).columns
    root = environment.get("BACKSTAY_HOST_ROOT", "").rstrip("/") if columns else ""
    width = _width.set(columns if columns >= NARROWEST else None)
    here = _here.set(f"{root}/" if root and os.path.realpath(root) == os.getcwd() else "")
    try:
        yield
    finally:
        _width.reset(width)
        _here.reset(here)


def width() -> int | None:
    """Return the maximum line width, or None if wrapping is disabled."""
    return _width.get()


def is_screen() -> bool:
    """Check whether output is being fitted to a terminal. This is false for files, pipes and terminals that are too
    narrow or of unknown width.
    """
    return _width.get() is not None


def from_here(text: str) -> str:
    """On a terminal, make paths in `text` relative if the host root is the current directory."""
    return text.replace(_here.get(), "") if _here.get() else text


def wrapped(text: str, room: int, *, indent: str = "") -> list[str]:
    """Wrap `text` to at most `room` columns. A word or backquoted command that is longer than that is placed on its own line."""
    glued = _UNBROKEN.sub(lambda found: found[0].replace(" ", _GLUE), text)
    lines = textwrap.wrap(glued, max(room, 1), subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)
    return [line.replace(_GLUE, " ") for line in lines] or [""]


def paragraph(text: str, *, indent: str = "  ") -> str:
    """Wrap `text` to the terminal width, prefixing continuation lines with `indent`."""
    text, limit = from_here(text), width()
    return text if limit is None or len(text) <= limit else "\n".join(wrapped(text, limit, indent=indent))


def wrapped_lines(text: str) -> str:
    """Wrap each line of `text` with a hanging indent, except indented backstay commands."""
    return "\n".join(
        from_here(line)
        if _COMMAND_LINE.match(line)
        else paragraph(line, indent=" " * (len(line) - len(line.lstrip()) + 2))
        for line in text.split("\n")
    )
