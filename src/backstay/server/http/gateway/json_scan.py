"""Parses JSON, and keeps the position of every value. The error messages are those of Go's `encoding/json`.

    {"key": "YQ=="}  ->  Node(OBJECT, at 0, [(Node(STRING, at 1, "key"), Node(STRING, at 8, "YQ=="))])

Python's `json` cannot be used: clients of etcd see Go's messages, and `protojson` reports line and column. Numbers stay text,
because it depends on the field whether 1.0 is allowed.
"""

import re
from collections.abc import Iterator
from enum import Enum, auto
from typing import NamedTuple

DEPTH_LIMIT = 128
"""The deepest nesting that is accepted. No useful transaction is that deep, and Python's stack is large enough for it."""
VALUES_LIMIT = 250_000
"""The most values in one message, enough for 60,000 operations in a transaction. A value of 2 bytes takes 200 bytes of memory."""

_SPACE = b" \t\r\n"
_STRING_RUN = re.compile(rb'[^"\\\x00-\x1f]*')
_NUMBER = re.compile(rb"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?")
_ESCAPES = {
    ord('"'): '"',
    ord("\\"): "\\",
    ord("/"): "/",
    ord("b"): "\b",
    ord("f"): "\f",
    ord("n"): "\n",
    ord("r"): "\r",
    ord("t"): "\t",
}
_HEX = frozenset(b"0123456789abcdefABCDEF")


class JsonType(Enum):
    """The type of a value."""

    OBJECT = auto()
    ARRAY = auto()
    STRING = auto()
    NUMBER = auto()
    BOOLEAN = auto()
    NULL = auto()


class Node(NamedTuple):
    """A value: its type, its position, its text (only the first byte of an object or array), and its content."""

    kind: JsonType
    at: int
    raw: str
    text: str = ""
    """A string's content."""
    items: tuple[Node, ...] = ()
    """An array's elements."""
    members: tuple[tuple[Node, Node], ...] = ()
    """An object's names and values."""

    def strings(self) -> Iterator[Node]:
        """Every string in this value, including names, in order."""
        if self.kind is JsonType.STRING:
            yield self
        for item in self.items:
            yield from item.strings()
        for name, value in self.members:
            yield name
            yield from value.strings()


class JsonError(Exception):
    """Raised for invalid JSON, with Go's message."""


class EndOfInput(JsonError):
    """Raised if the input has only white space."""


class Incomplete(JsonError):
    """Raised if the input ends inside a value."""

    def __init__(self) -> None:
        super().__init__("unexpected EOF")


def scan(data: bytes) -> tuple[Node, int]:
    """The first value of `data`, and the position after it. The rest is not read.

    Raises `EndOfInput`, `Incomplete`, or `JsonError` at the first invalid byte.
    """
    scanner = _Scanner(data)
    scanner.skip_space()
    if scanner.at >= len(data):
        raise EndOfInput
    node = scanner.value(0)
    return node, scanner.at


class _Scanner:
    def __init__(self, data: bytes) -> None:
        self.data = data
        self.at = 0
        self.left = VALUES_LIMIT

    def skip_space(self) -> None:
        data, at = self.data, self.at
        while at < len(data) and data[at] in _SPACE:
            at += 1
        self.at = at

    def peek(self) -> int:
        if self.at >= len(self.data):
            raise Incomplete
        return self.data[self.at]

    def fail(self, context: str) -> JsonError:
        return JsonError(f"invalid character {_quoted(self.data[self.at])} {context}")

    def value(self, depth: int) -> Node:
        if depth > DEPTH_LIMIT:
            raise JsonError("exceeded max depth")
        self.left -= 1
        if self.left < 0:
            raise JsonError(f"more than {VALUES_LIMIT:,} values")
        byte = self.peek()
        if byte == 0x7B:
            return self.object(depth)
        if byte == 0x5B:
            return self.array(depth)
        if byte == 0x22:
            return self.string()
        if byte == 0x2D or 0x30 <= byte <= 0x39:
            return self.number()
        for word, kind in ((b"true", JsonType.BOOLEAN), (b"false", JsonType.BOOLEAN), (b"null", JsonType.NULL)):
            if byte == word[0]:
                return self.literal(word, kind)
        raise self.fail("looking for beginning of value")

    def literal(self, word: bytes, kind: JsonType) -> Node:
        start = self.at
        for offset, expected in enumerate(word):
            self.at = start + offset
            if self.peek() != expected:
                raise self.fail(f"in literal {word.decode()} (expecting {_quoted(expected)})")
        self.at = start + len(word)
        return Node(kind, start, word.decode())

    def number(self) -> Node:
        start = self.at
        found = _NUMBER.match(self.data, start)
        self.at = start if found is None else found.end()
        following = self.data[self.at : self.at + 1]
        if found is None:  # a minus sign without digits
            self.at = start + 1
            self.peek()
            raise self.fail("in numeric literal")
        if following == b".":
            self.at += 1
            self.peek()
            raise self.fail("after decimal point in numeric literal")
        if following in (b"e", b"E"):
            self.at += 1
            if self.peek() in b"+-":
                self.at += 1
                self.peek()
            raise self.fail("in exponent of numeric literal")
        return Node(JsonType.NUMBER, start, found.group().decode("ascii"))

    def string(self) -> Node:
        start = self.at
        parts: list[str] = []
        self.at += 1
        while True:
            run = _STRING_RUN.match(self.data, self.at)
            assert run is not None  # the pattern also matches an empty string
            parts.append(run.group().decode("utf-8", "replace"))
            self.at = run.end()
            byte = self.peek()
            if byte == 0x22:
                self.at += 1
                raw = self.data[start : self.at].decode("utf-8", "replace")
                return Node(JsonType.STRING, start, raw, "".join(parts))
            if byte != 0x5C:
                raise self.fail("in string literal")
            self.at += 1
            parts.append(self.escape())

    def escape(self) -> str:
        byte = self.peek()
        if byte in _ESCAPES:
            self.at += 1
            return _ESCAPES[byte]
        if byte != 0x75:
            raise self.fail("in string escape code")
        code = self.hexadecimal()
        if 0xD800 <= code < 0xDC00 and self.data[self.at : self.at + 2] == b"\\u":
            before = self.at
            self.at += 1
            low = self.hexadecimal()
            if 0xDC00 <= low < 0xE000:
                return chr(0x10000 + (code - 0xD800 << 10) + (low - 0xDC00))
            self.at = before
        return "\ufffd" if 0xD800 <= code < 0xE000 else chr(code)

    def hexadecimal(self) -> int:
        self.at += 1
        start = self.at
        for _ in range(4):
            if self.peek() not in _HEX:
                raise self.fail("in \\u hexadecimal character escape")
            self.at += 1
        return int(self.data[start : self.at], 16)

    def array(self, depth: int) -> Node:
        start = self.at
        self.at += 1
        items: list[Node] = []
        self.skip_space()
        if self.peek() == 0x5D:
            self.at += 1
            return Node(JsonType.ARRAY, start, "[")
        while True:
            self.skip_space()
            items.append(self.value(depth + 1))
            self.skip_space()
            byte = self.peek()
            if byte == 0x5D:
                self.at += 1
                return Node(JsonType.ARRAY, start, "[", items=tuple(items))
            if byte != 0x2C:
                raise self.fail("after array element")
            self.at += 1

    def object(self, depth: int) -> Node:
        start = self.at
        self.at += 1
        members: list[tuple[Node, Node]] = []
        self.skip_space()
        if self.peek() == 0x7D:
            self.at += 1
            return Node(JsonType.OBJECT, start, "{")
        while True:
            self.skip_space()
            if self.peek() != 0x22:
                raise self.fail("looking for beginning of object key string")
            name = self.string()
            self.skip_space()
            if self.peek() != 0x3A:
                raise self.fail("after object key")
            self.at += 1
            self.skip_space()
            members.append((name, self.value(depth + 1)))
            self.skip_space()
            byte = self.peek()
            if byte == 0x7D:
                self.at += 1
                return Node(JsonType.OBJECT, start, "{", members=tuple(members))
            if byte != 0x2C:
                raise self.fail("after object key:value pair")
            self.at += 1


def _quoted(byte: int) -> str:
    if byte == 0x27:
        return "'\\''"
    if byte == 0x22:
        return "'\"'"
    special = {0x07: "\\a", 0x08: "\\b", 0x09: "\\t", 0x0A: "\\n", 0x0B: "\\v", 0x0C: "\\f", 0x0D: "\\r", 0x5C: "\\\\"}
    if byte in special:
        return f"'{special[byte]}'"
    if byte < 0x20 or byte == 0x7F:
        return f"'\\x{byte:02x}'"
    return f"'{chr(byte)}'"  # like Go, this shows a byte from 0x80 on as the Unicode character with this number
