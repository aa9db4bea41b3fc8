"""Enforces size limits on YAML before it is loaded. Aliases are counted at their expanded size, because eleven lines
can expand to gigabytes.
"""

from dataclasses import dataclass
from typing import Any

import yaml

from backstay.formats.size_limits import MAX_DEPTH

MOST_VALUES = 500_000
MOST_VALUES_IN_PYTHON = 200_000
"""The maximum number of values for PyYAML's pure-Python parser, which is slower and uses more memory than libyaml."""
LARGEST_EXPANSION = 8 << 20
"""The maximum total size of all YAML alias expansions, in bytes."""


@dataclass(slots=True)
class _Size:
    values: int = 0
    text_bytes: int = 0
    depth: int = 0


class _Counter:
    """A running total of a YAML document's size, computed from parser events. Only the sizes of anchors and open
    collections are stored.
    """

    def __init__(self, most_values: int) -> None:
        self._most_values = most_values
        self._total = _Size()
        self._repeated_bytes = 0
        self._anchors: dict[str, _Size | None] = {}
        self._open: list[tuple[str | None, _Size]] = []
        """The stack of YAML sequences and mappings that are still being parsed. Each item holds the collection's
        anchor, the document's size when the collection began and the deepest nesting seen inside it.
        """

    def count(self, event: Any) -> None:
        if isinstance(event, yaml.ScalarEvent):
            size = _Size(1, len(event.value.encode("utf-8", "replace")))
            self._add(size)
            self._define(event.anchor, size)
        elif isinstance(event, yaml.AliasEvent):
            self._repeat(event.anchor or "")
        elif isinstance(event, yaml.CollectionStartEvent):
            start = _Size(self._total.values, self._total.text_bytes)
            self._add(_Size(1, 0, 1))
            self._define(event.anchor, None)
            self._open.append((event.anchor, start))
        elif isinstance(event, yaml.CollectionEndEvent):
            anchor, start = self._open.pop()
            size = _Size(self._total.values - start.values, self._total.text_bytes - start.text_bytes, start.depth + 1)
            self._add(_Size(depth=size.depth))
            self._define(anchor, size)

    def _define(self, anchor: str | None, size: _Size | None) -> None:
        if anchor is not None:
            self._anchors[anchor] = size

    def _repeat(self, anchor: str) -> None:
        size = self._anchors.get(anchor, _Size(1))  # An unknown anchor is reported later by the loader.
        if size is None:
            raise ValueError("the YAML contains a recursive alias")
        self._repeated_bytes += size.text_bytes
        if self._repeated_bytes > LARGEST_EXPANSION:
            raise ValueError(f"the YAML aliases expand to more than {LARGEST_EXPANSION >> 20} MiB")
        self._add(size)

    def _add(self, size: _Size) -> None:
        self._total.values += size.values
        self._total.text_bytes += size.text_bytes
        if self._total.values > self._most_values:
            raise ValueError(f"the YAML contains more than {self._most_values:,} values after expanding aliases")
        if len(self._open) + size.depth > MAX_DEPTH:
            raise ValueError(f"the YAML is nested more than {MAX_DEPTH} levels deep")
        if self._open:
            _, parent = self._open[-1]
            parent.depth = max(parent.depth, size.depth)


def require_bounded(content: bytes | str, loader: type[Any], *, only_first: bool = False) -> None:
    """Raise `ValueError` if the YAML documents in `content` together exceed a size limit. Syntax errors from `loader`
    are propagated.
    """
    counter = _Counter(MOST_VALUES_IN_PYTHON if issubclass(loader, yaml.parser.Parser) else MOST_VALUES)
    for event in yaml.parse(content, loader):
        counter.count(event)
        if only_first and isinstance(event, yaml.DocumentEndEvent):
            return
