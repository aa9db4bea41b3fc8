"""Wraps text to the width of a terminal, but never inside a command that people copy.

Inside `fitted()`, tables, pairs and sentences keep to the width of the terminal. If BACKSTAY_HOST_ROOT is the current
directory, as in a lab, paths in this directory are printed as relative paths. Output to files and pipes has whole lines and paths.
"""

from __future__ import annotations

import os
import re
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TextIO

NARROWEST = 40
"""On a narrower terminal, text is not wrapped, because lines of single words are hard to read."""

_width: ContextVar[int | None] = ContextVar("width", default=None)
_here: ContextVar[str] = ContextVar("here", default="")
_COMMAND = re.compile(r"`[^`\n]*`")
_GLUE = "\x00"


@contextmanager
def fitted(stream: TextIO, environment: Mapping[str, str]) -> Iterator[None]:
    """In this block, text is wrapped for `stream`, if it is a terminal with a known width.

    A program such as `expect` runs backstay in a pseudo-terminal, often without a width. Then lines are not wrapped.
    """
    columns = 0
    if stream.isatty():
        import shutil  # slow to import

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


def from_here(text: str) -> str:
    """`text` with paths relative to the current directory."""
    return text.replace(_here.get(), "") if _here.get() else text


def wrapped(text: str, room: int, *, indent: str = "") -> list[str]:
    """`text` in lines of at most `room` cells. A longer word or command in backticks gets its own line."""
    glued = _COMMAND.sub(lambda found: found[0].replace(" ", _GLUE), text)
    lines = textwrap.wrap(glued, max(room, 1), subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)
    return [line.replace(_GLUE, " ") for line in lines] or [""]


def paragraph(text: str, *, indent: str = "  ") -> str:
    """A paragraph; all lines but the first are indented by `indent`."""
    text, limit = from_here(text), width()
    return text if limit is None or len(text) <= limit else "\n".join(wrapped(text, limit, indent=indent))


def wrapped_lines(text: str) -> str:
    """Wrap each line of `text` by itself, and indent its further parts more than its beginning."""
    return "\n".join(paragraph(line, indent=" " * (len(line) - len(line.lstrip()) + 2)) for line in text.split("\n"))


def column_widths(natural: Sequence[int], least: Sequence[int], room: int) -> list[int]:
    """Reduce the widths to a sum of at most `room`: the widest columns first, and none below its `least`."""
    widths = list(natural)
    while sum(widths) > room:
        able = [index for index, column_width in enumerate(widths) if column_width > least[index]]
        if not able:
            break
        widths[max(able, key=widths.__getitem__)] -= 1
    return widths


def chopped(text: str, room: int) -> Iterator[str]:
    """Break a long word into parts of at most `room` cells, after a slash if possible."""
    while len(text) > room:
        end = text.rfind("/", 1, room) + 1 or room
        yield text[:end]
        text = text[end:]
    yield text
