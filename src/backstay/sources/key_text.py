"""Converts keys to text, for people and JSON. Bytes that are not printable are escaped, so every key has exactly one spelling.

b"/registry/pods/default/web"    /registry/pods/default/web
b"/app/\\x00\\xff"                 /app/\\x00\\xff
b"a\\\\b"                          a\\\\b
"""

import re

_ROW_BYTES = 16
_ESCAPE = re.compile(rb"\\(x[0-9A-Fa-f]{2}|[\\*])")


def key_text(key: bytes) -> str:
    """`key` as text: backslashes are doubled, and bytes that are not printable UTF-8 become `\\xNN`."""
    text = key.replace(b"\\", rb"\\").decode("utf-8", "backslashreplace")
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else _escaped(char) for char in text)


def key_bytes(text: str) -> bytes:
    """The key for `text`; a backslash that does not begin an escape stands for itself, and `\\*` is an asterisk."""
    return _ESCAPE.sub(_unescaped, text.encode("utf-8", "surrogateescape"))


def hex_lines(value: bytes) -> list[str]:
    """A hex dump: offset, sixteen bytes, and their ASCII text in each line."""
    lines = []
    for offset in range(0, len(value), _ROW_BYTES):
        row = value[offset : offset + _ROW_BYTES]
        text = "".join(chr(byte) if 0x20 <= byte < 0x7F else "." for byte in row)
        lines.append(f"{offset:08x}  {row.hex(' '):<47}  {text}")
    return lines


def _escaped(character: str) -> str:
    return "".join(f"\\x{byte:02x}" for byte in character.encode())


def _unescaped(found: re.Match[bytes]) -> bytes:
    inner = found[1]
    return bytes([int(inner[1:], 16)]) if inner[:1] == b"x" else inner
