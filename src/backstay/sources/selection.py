"""Selects keys by a prefix, or by a pattern over the segments of a path.

    /registry/pods/                   all keys with this prefix
    /registry/*/production/*          `*` is one or more bytes within one segment
    /registry/**/web                  `**` is anything, slashes included
    /registry/a\\*b                    an escaped asterisk stands for itself

A pattern must match the whole key. Sources read only keys below `prefix`, so a longer part before the first asterisk means less
to read.
"""

import re
from bisect import bisect_left
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

lazy from backstay.repository.records import Seek
lazy from backstay.sources.key_text import key_bytes


@dataclass(frozen=True, slots=True)
class Selection:
    """A selection of keys. If `pattern` is None, it selects every key below `prefix`."""

    prefix: bytes = b""
    pattern: re.Pattern[bytes] | None = None
    text: str = field(default="", compare=False)
    seek: Seek | None = field(default=None, compare=False)
    """A hint: the caller does not need the keys that it skips. A repository leaves them out; other sources may return them."""

    @classmethod
    def parse(cls, text: str) -> Selection:
        """The selection for `text`; the empty text selects every key."""
        parts = _split(text)
        prefix = key_bytes(parts[0])
        if len(parts) == 1:
            return cls(prefix, None, text)
        pattern = b"".join(_GLOBS.get(part) or re.escape(key_bytes(part)) for part in parts)
        return cls(prefix, re.compile(pattern, re.DOTALL), text)

    @property
    def matches(self) -> Callable[[bytes], object]:
        """A function that returns a true value for each selected key. A loop over many keys should read this property once."""
        if self.pattern is not None:
            return self.pattern.fullmatch
        prefix = self.prefix
        return lambda key: key.startswith(prefix)

    def __str__(self) -> str:
        return self.text or "all keys"


def seek_among(keys: Iterable[bytes]) -> Seek:
    """A `Selection.seek` that skips all keys except `keys`."""
    wanted = sorted(keys)
    return lambda key: wanted[index] if (index := bisect_left(wanted, key)) < len(wanted) else None


_GLOBS = {"*": rb"[^/]+", "**": rb".*"}


def _split(text: str) -> list[str]:
    """`text` split into literal parts and globs, in order; the first part is literal and may be empty."""
    parts, literal, position = [], "", 0
    while position < len(text):
        if text[position] == "\\":
            literal += text[position : position + 2]
            position += 2
        elif text[position] == "*":
            end = position
            while end < len(text) and text[end] == "*":
                end += 1
            parts += [literal, "*" if end - position == 1 else "**"]
            literal, position = "", end
        else:
            literal += text[position]
            position += 1
    return [*parts, literal] if parts else [literal]
