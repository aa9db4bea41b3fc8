"""Parses YAML configuration in the same way as the API server's libraries, and records the line number of each value.

These inputs show the rules that matter:

* `name: 2024-12-10` is a string, not a date.
* `name: 010` is a number, so it is rejected where a string is expected.
* `secret: |` produces a value that ends with a line break, which Go's base64 decoder ignores.
* `---` starts another document. Everything after the first document is ignored.
* `name: a, name: b` is rejected, because one of the two values would be lost.
"""

import re
from dataclasses import dataclass, field
from typing import Any, NamedTuple, NoReturn

import yaml

from backstay.formats.yaml_limits import require_bounded
from backstay.text.odd_characters import odd_line

_TAG = "tag:yaml.org,2002:"
_LONGEST_PATH = 300
"""The length beyond which a YAML path is no longer extended, which limits memory use. Values nested below such a path
use its line number.
"""


class Unquoted(NamedTuple):
    """An unquoted YAML scalar that is not a string. `kind` is `number` or `boolean`."""

    text: str
    kind: str


class Mistake(Exception):
    """A YAML parse error, with the reason, the line number and an optional suggested fix."""

    def __init__(self, why: str, line: int, next_step: str = "") -> None:
        super().__init__(why)
        self.why, self.line, self.next_step = why, line, next_step


@dataclass(frozen=True, slots=True)
class Document:
    """A parsed YAML document.

    `value` consists of mappings, lists, strings, None and `Unquoted`. `lines` maps each path, such as
    `resources[0].providers`, to its line number.
    """

    value: Any
    lines: dict[str, int] = field(default_factory=dict)

    def line(self, path: str) -> int:
        """Return the line number of `path`, falling back to its nearest known ancestor."""
        while path and path not in self.lines:
            path = path[: max(path.rfind("."), path.rfind("["), 0)]
        return self.lines.get(path, 1)


def read_document(text: str, *, lines_before: int = 0) -> Document:
    """Parse the first YAML document in `text`, adding `lines_before` to its line numbers. Raises `Mistake`."""
    try:
        document = _first_document(text)
    except Mistake as mistake:
        mistake.line += lines_before
        raise
    return Document(document.value, {path: line + lines_before for path, line in document.lines.items()})


def _first_document(text: str) -> Document:
    try:
        require_bounded(text, _Loader, only_first=True)
        node = next(iter(yaml.compose_all(text, _Loader)), None)
    except yaml.MarkedYAMLError as problem:
        mark = problem.problem_mark or problem.context_mark
        _refuse(text, problem.problem or "it is not valid YAML", mark.line + 1 if mark is not None else 1)
    except yaml.reader.ReaderError as problem:
        _refuse(
            text, f"it contains the control character {problem.character!r}", text.count("\n", 0, problem.position) + 1
        )
    except ValueError as problem:
        raise Mistake(str(problem), 1) from None
    if node is None or (isinstance(node, yaml.ScalarNode) and not node.value):
        raise Mistake("its first document is empty", 1)
    document = Document(None)
    return Document(_Reading(document.lines).value(node, ""), document.lines)


def plain(value: Any) -> Any:
    """Replace each `Unquoted` in `value` with a Python number or boolean, so that it can be serialised as YAML. A
    scalar that PyYAML cannot convert becomes a string.
    """
    if isinstance(value, Unquoted):
        try:
            return yaml.safe_load(value.text)
        except ValueError, yaml.YAMLError:  # For example, `0x_` or a number with thousands of digits.
            return value.text
    if isinstance(value, dict):
        return {name: plain(element) for name, element in value.items()}
    return [plain(element) for element in value] if isinstance(value, list) else value


def write_document(value: Any) -> str:
    """Serialise `value` as YAML that the API server parses to the same value."""
    return yaml.dump(value, Dumper=_Dumper, sort_keys=False)


def _refuse(text: str, why: str, line: int) -> NoReturn:
    number, what, next_step = odd_line(text, line)
    if what:
        raise Mistake(f"{why}: the line contains {what}", number, next_step) from None
    raise Mistake(why, line) from None


class _Loader(yaml.SafeLoader):
    """A YAML loader that recognises the same numbers and booleans as Go's YAML library."""

    yaml_implicit_resolvers: dict[str | None, list[tuple[str, re.Pattern[str]]]] = {}  # noqa: RUF012 - where PyYAML looks


for _name, _pattern, _first in (
    ("bool", r"y|Y|yes|Yes|YES|on|On|ON|true|True|TRUE|n|N|no|No|NO|off|Off|OFF|false|False|FALSE", "yYnNtTfFoO"),
    ("null", r"~|null|Null|NULL|", ["~", "n", "N", ""]),
    ("int", r"[-+]?(0b[01_]+|0o[0-7_]+|0x[0-9a-fA-F_]+|[0-9][0-9_]*)", "-+0123456789"),
    (
        "float",
        r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?|[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)",
        "-+0123456789.",
    ),
    ("merge", r"<<", "<"),
):
    _Loader.add_implicit_resolver(_TAG + _name, re.compile(rf"(?:{_pattern})\Z"), list(_first))


class _Dumper(yaml.SafeDumper):
    """A YAML dumper that quotes strings that Go would parse as another type. It does not emit aliases, which would be
    unexpected in a configuration file.
    """

    yaml_implicit_resolvers = _Loader.yaml_implicit_resolvers

    def ignore_aliases(self, data: Any) -> bool:
        return True


class _Reading:
    def __init__(self, lines: dict[str, int]) -> None:
        self._lines = lines
        self._made: dict[int, Any] = {}
        """The cached value of each anchor, so that it is built only once however often it is referenced."""

    def value(self, node: yaml.Node, path: str) -> Any:
        line = node.start_mark.line + 1
        self._lines.setdefault(path, line)
        if isinstance(node, yaml.ScalarNode):
            return _scalar(node)
        if id(node) in self._made:
            return self._made[id(node)]
        if isinstance(node, yaml.SequenceNode):
            made: Any = [self.value(child, _below(path, f"[{index}]")) for index, child in enumerate(node.value)]
        else:
            made = self._mapping(node, path)
        self._made[id(node)] = made
        return made

    def _mapping(self, node: yaml.Node, path: str) -> dict[str, Any]:
        made: dict[str, Any] = {}
        merged: dict[str, Any] = {}
        for key, content in node.value:
            if key.tag == f"{_TAG}merge":
                found = self.value(content, _below(path, ".<<"))
                for element in found if isinstance(found, list) else [found]:
                    if not isinstance(element, dict):
                        raise Mistake("`<<` must be followed by a map or a list of maps", key.start_mark.line + 1)
                    merged |= {name: value for name, value in element.items() if name not in merged}
                continue
            if not isinstance(key, yaml.ScalarNode):
                raise Mistake("a field name must not be a list or a map", key.start_mark.line + 1)
            name = str(key.value)
            if name in made:
                raise Mistake(f"`{name}` is specified twice", key.start_mark.line + 1, "remove the duplicate")
            own = _below(path, f".{name}" if path else name)
            self._lines.setdefault(own, key.start_mark.line + 1)
            made[name] = self.value(content, own)
        return {**merged, **made}


def _below(path: str, step: str) -> str:
    return path if len(path) > _LONGEST_PATH else path + step


def _scalar(node: yaml.ScalarNode) -> Any:
    tag = str(node.tag).removeprefix(_TAG)
    if tag == "null":
        return None
    if tag in ("int", "float", "bool"):
        return Unquoted(str(node.value), "boolean" if tag == "bool" else "number")
    return str(node.value)
