"""Wraps text to the width of a terminal, but never inside a command that people copy, a time, or a number with its unit.

Inside `fitted()`, tables, pairs and sentences keep to the width of the terminal. If BACKSTAY_HOST_ROOT is the current
directory, as in a lab, paths in this directory are printed as relative paths. Output to files and pipes has whole lines and paths.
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
"""On a narrower terminal, text is not wrapped, because lines of single words are hard to read."""

_width: ContextVar[int | None] = ContextVar("width", default=None)
_here: ContextVar[str] = ContextVar("here", default="")
_UNBROKEN = re.compile(
    r"`[^`\n]*`"
    rf"|\b\d\d? (?:{'|'.join(MONTHS)})\b(?: \d{{4}}\b)?(?: \d\d:[\d:]+)?(?: UTC)?"
    r"|\b\d{4}-\d\d-\d\d \d\d:[\d:]+(?: UTC)?"
    r"|\d (?:[kMGT]?B|s|min|h|days)\b"
)
_COMMAND_LINE = re.compile(r" +(?:[\w ]+:  +)?(?:sudo|backstay) ")
"""An indented line that is a command, perhaps after a label."""
_GLUE = "\x00"


@contextmanager
def fitted(stream: TextIO, environment: Mapping[str, str]) -> Iterator[None]:
    """In this block, text is wrapped for `stream`, if it is a terminal with a known width.

    A program such as `expect` runs backstay in a pseudo-terminal, often without a width. Then lines are not wrapped.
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
    """The largest width of a line; None if lines are not wrapped."""
    return _width.get()


def is_screen() -> bool:
    """Whether the text goes to a terminal with a known width, and not to a file or a pipe."""
    return _width.get() is not None


def from_here(text: str) -> str:
    """`text` with paths relative to the current directory."""
    return text.replace(_here.get(), "") if _here.get() else text


def wrapped(text: str, room: int, *, indent: str = "") -> list[str]:
    """`text` in lines of at most `room` cells. A longer word or command in backticks gets its own line."""
    glued = _UNBROKEN.sub(lambda found: found[0].replace(" ", _GLUE), text)
    lines = textwrap.wrap(glued, max(room, 1), subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)
    return [line.replace(_GLUE, " ") for line in lines] or [""]


def paragraph(text: str, *, indent: str = "  ") -> str:
    """A paragraph; all lines but the first are indented by `indent`."""
    text, limit = from_here(text), width()
    return text if limit is None or len(text) <= limit else "\n".join(wrapped(text, limit, indent=indent))


def wrapped_lines(text: str) -> str:
    """Wrap each line of `text` by itself, and indent its further parts more than its beginning. Commands stay whole."""
    return "\n".join(
        from_here(line)
        if _COMMAND_LINE.match(line)
        else paragraph(line, indent=" " * (len(line) - len(line.lstrip()) + 2))
        for line in text.split("\n")
    )
