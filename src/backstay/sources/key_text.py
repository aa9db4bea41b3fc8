r"""Converts etcd keys to text for display and JSON output. Non-printable bytes are escaped so that each key has exactly
one representation.

    b"/registry/pods/default/web"    /registry/pods/default/web
    b"/app/\x00\xff"                 /app/\x00\xff
    b"a\\b"                          a\\b
"""

import re

_ROW_BYTES = 16
_ESCAPE = re.compile(rb"\\(x[0-9A-Fa-f]{2}|[\\*])")


def key_text(key: bytes) -> str:
    r"""Return `key` as text. Backslashes are doubled, and bytes that are not printable UTF-8 are escaped as `\xNN`."""
    text = key.replace(b"\\", rb"\\").decode("utf-8", "backslashreplace")
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else _escaped(char) for char in text)


def key_bytes(text: str) -> bytes:
    r"""Convert escaped text back to a key. `\*` is a literal asterisk, and a backslash that does not start an escape
    sequence is kept as is.
    """
    return _ESCAPE.sub(_unescaped, text.encode("utf-8", "surrogateescape"))


def hex_lines(value: bytes) -> list[str]:
    """Return a hex dump of `value`. Each line contains the offset, 16 bytes in hex and their ASCII representation."""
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
