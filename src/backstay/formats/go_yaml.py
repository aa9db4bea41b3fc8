"""Parses YAML the way Go libraries do, for etcd's `--config-file`, kubelet manifests and the configuration of k3s and
k0s.

    heartbeat: 010     the number 8; but `12:30` and `2026-12-24` are strings
    enabled: yes       true
    ---                the end of the first document; `load_yaml` does not read later ones

Pass file contents as bytes so that the parser decodes them as Go does: as UTF-8, or as UTF-16 if there is a byte-order
mark. This module does no I/O.
"""

import re
from collections.abc import Iterator, Sequence
from functools import cache
from typing import Any

lazy import yaml

from backstay.text.odd_characters import SAVE_AS_UTF_8, odd_line
lazy from backstay.formats.yaml_limits import require_bounded

_TAG = "tag:yaml.org,2002:"
_LONGEST_INTEGER = 1000
_WORDS: tuple[tuple[str, str, Sequence[str]], ...] = (
    ("bool", r"y|Y|yes|Yes|YES|on|On|ON|true|True|TRUE|n|N|no|No|NO|off|Off|OFF|false|False|FALSE", "yYnNtTfFoO"),
    ("null", r"~|null|Null|NULL|", ("~", "n", "N", "")),
    ("int", r"[-+]?(0b[01_]+|0o?[0-7_]+|0x[0-9a-fA-F_]+|0|[1-9][0-9_]*)", "-+0123456789"),
    ("float", r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?|[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)", "-+0123456789."),
    ("merge", r"<<", "<"),
)  # fmt: skip


@cache
def _loader() -> type[yaml.SafeLoader]:
    """Return a loader with libyaml's parser that recognises numbers and booleans as Go's library does."""

    class Loader(getattr(yaml, "CSafeLoader", yaml.SafeLoader)):  # type: ignore[misc]  # chosen at run time
        yaml_implicit_resolvers: dict[str, list[tuple[str, re.Pattern[str]]]] = {}  # noqa: RUF012 - PyYAML reads it from the class
        bool_values = yaml.SafeLoader.bool_values | {"y": True, "n": False}

    for name, pattern, first in _WORDS:
        Loader.add_implicit_resolver(_TAG + name, re.compile(rf"(?:{pattern})\Z"), list(first))
    Loader.add_constructor(_TAG + "int", _integer)
    return Loader


def _integer(loader: yaml.SafeLoader, node: yaml.ScalarNode) -> int | str:
    """Construct an integer. As in Go, an extremely long number remains a string, which also avoids a slow conversion."""
    return loader.construct_scalar(node) if len(node.value) > _LONGEST_INTEGER else loader.construct_yaml_int(node)


def load_yaml(content: bytes | str) -> Any:
    """Return the first YAML document, or None if there is none. Raises `ValueError` with the line number of a syntax error."""
    return next(load_documents(content, only_first=True), None)


def load_documents(content: bytes | str, *, only_first: bool = False) -> Iterator[Any]:
    """Yield each YAML document, parsed the way Helm and Talos parse it. Raises `ValueError` if the YAML is invalid."""
    try:
        require_bounded(content, _loader(), only_first=only_first)
        loader = _loader()(content)
        while loader.check_node() and (node := loader.get_node()) is not None:
            yield loader.construct_document(node)
            if only_first:
                return
    except yaml.MarkedYAMLError as problem:
        mark = problem.problem_mark or problem.context_mark
        line = mark.line + 1 if mark is not None else 1
        text = content.decode(errors="replace") if isinstance(content, bytes) else content
        number, odd, _ = odd_line(text.replace("\0", ""), line)
        why = f"the line contains {odd}" if odd else problem.problem or "invalid YAML"
        raise ValueError(f"line {number or line}: {why}") from problem
    except yaml.reader.ReaderError as problem:
        raise _not_text(problem) from None
    except yaml.YAMLError as problem:
        raise ValueError(" ".join(str(problem).split())) from problem
    except (LookupError, AttributeError, TypeError) as problem:  # PyYAML does not check a value against its tag
        raise ValueError("a value does not match its tag") from problem


def yaml_text(content: bytes) -> str:
    """Return the text of a YAML file as the parser decodes it, for callers that keep or edit the text. Raises `ValueError`."""
    try:
        encoding = yaml.reader.Reader(content).encoding
    except yaml.reader.ReaderError as problem:
        raise _not_text(problem) from None
    return content.decode(encoding).removeprefix("\ufeff")


def _not_text(problem: yaml.reader.ReaderError) -> ValueError:
    return ValueError(
        f"the file is not valid UTF-8 or contains a control character at position {problem.position}; {SAVE_AS_UTF_8}"
    )
