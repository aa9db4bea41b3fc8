r"""Selects etcd keys by prefix or by a glob pattern over path segments.

    /registry/pods/                   all keys with this prefix
    /registry/*/production/*          `*` matches one or more bytes within a segment
    /registry/**/web                  `**` matches anything, including slashes
    /registry/a\*b                    an escaped asterisk matches a literal asterisk

A pattern must match the whole key. Only keys that start with `prefix` can match, so a longer literal part before the
first asterisk may reduce the amount of data read.
"""

import re
from bisect import bisect_left
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

lazy from backstay.repository.records import Seek
lazy from backstay.sources.key_text import key_bytes


@dataclass(frozen=True, slots=True)
class Selection:
    """A key filter. If `pattern` is None, it selects every key that starts with `prefix`."""

    prefix: bytes = b""
    pattern: re.Pattern[bytes] | None = None
    text: str = field(default="", compare=False)
    seek: Seek | None = field(default=None, compare=False)
    """An optional hint that identifies keys the caller does not need. Repository sources skip these keys, but other
    sources may still return them.
    """

    @classmethod
    def parse(cls, text: str) -> Selection:
        """Parse a key prefix or glob pattern. An empty string selects all keys."""
        parts = _split(text)
        prefix = key_bytes(parts[0])
        if len(parts) == 1:
            return cls(prefix, None, text)
        pattern = b"".join(_GLOBS.get(part) or re.escape(key_bytes(part)) for part in parts)
        return cls(prefix, re.compile(pattern, re.DOTALL), text)

    @property
    def matches(self) -> Callable[[bytes], object]:
        """A predicate that returns a true value for selected keys. When looping over many keys, read this property once
        before the loop.
        """
        if self.pattern is not None:
            return self.pattern.fullmatch
        prefix = self.prefix
        return lambda key: key.startswith(prefix)

    def __str__(self) -> str:
        return self.text or "all keys"


def seek_among(keys: Iterable[bytes]) -> Seek:
    """Return a `Selection.seek` function that skips every key not in `keys`."""
    wanted = sorted(keys)
    return lambda key: wanted[index] if (index := bisect_left(wanted, key)) < len(wanted) else None


_GLOBS = {"*": rb"[^/]+", "**": rb".*"}


def _split(text: str) -> list[str]:
    """Split `text` into alternating literal parts and wildcards. The first part is always literal and may be empty."""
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
