"""Reads PEM files as Go's programs do, which accept more than OpenSSL.

Other programs and Windows save certificates and keys with a byte-order mark, indented, or with empty lines. OpenSSL and gRPC
refuse such a file without naming it, so every reader of PEM files for a connection calls `tidy_pem` first. `blocks_of` also skips
text around the blocks. A file may hold a certificate and its key.
"""

import base64
import binascii
import re
from typing import NamedTuple

_BLOCK = re.compile(rb"-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END \1-----", re.DOTALL)
_HEADERS = re.compile(rb"\s*(?:[A-Za-z-]+:[^\n]*\n)+")


class Block(NamedTuple):
    """One block. `headers` is empty, except for a private key in OpenSSL's old encrypted format."""

    label: str
    headers: bytes
    der: bytes

    @property
    def is_key(self) -> bool:
        """Whether the block is a private key."""
        return self.label.endswith("PRIVATE KEY")

    def text(self) -> bytes:
        """The block as PEM text with lines of 64 characters, which OpenSSL accepts."""
        data = base64.b64encode(self.der)
        lines = b"\n".join(data[start : start + 64] for start in range(0, len(data), 64))
        label = self.label.encode()
        headers = self.headers + b"\n\n" if self.headers else b""
        return b"-----BEGIN %b-----\n%b%b\n-----END %b-----\n" % (label, headers, lines, label)


def blocks_of(content: bytes) -> list[Block]:
    """The readable blocks of a file, in their order."""
    found = []
    for label, body in _BLOCK.findall(content):
        headers = _HEADERS.match(body)
        body = body[headers.end() :] if headers else body
        try:
            der = base64.b64decode(b"".join(body.split()), validate=True)
        except binascii.Error:
            continue
        found.append(Block(label.decode(), headers[0].strip() if headers else b"", der))
    return found


def tidy_pem(content: bytes) -> bytes:
    """The same certificates and keys, without indentation and empty lines. Content without PEM stays as it is."""
    # Text above a certificate may be in any encoding, and Latin-1 decodes all bytes.
    text = content.removeprefix(b"\xef\xbb\xbf").decode("latin-1")
    if "-----BEGIN " not in text:
        return content
    lines: list[str] = []
    for line in map(str.strip, text.splitlines()):
        # An empty line matters only after the headers of a key that is encrypted in the old form.
        if line or (lines and ": " in lines[-1]):
            lines.append(line)
    return "".join(f"{line}\n" for line in lines).encode("latin-1", "replace")
