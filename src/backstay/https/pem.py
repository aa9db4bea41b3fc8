"""Certificates and keys as other programs and Windows save them: with a byte-order mark, indented, or with empty lines.

OpenSSL and gRPC refuse such a file without naming it, so every reader of PEM files for a connection calls `tidy_pem` first.
"""

from __future__ import annotations

import codecs

_ENCODINGS = ((codecs.BOM_UTF8, "utf-8-sig"), (codecs.BOM_UTF16_LE, "utf-16"), (codecs.BOM_UTF16_BE, "utf-16"))


def saved_text(content: bytes, usual: str = "utf-8") -> str:
    """The text of a file with credentials, in the encoding of its byte-order mark, else in `usual`."""
    return content.decode(next((each for mark, each in _ENCODINGS if content.startswith(mark)), usual), "replace")


def tidy_pem(content: bytes) -> bytes:
    """The same certificates and keys, without indentation and empty lines. Content without PEM stays as it is."""
    # Text above a certificate may be in any encoding, and Latin-1 decodes all bytes.
    text = saved_text(content, "latin-1")
    if "-----BEGIN " not in text:
        return content
    lines: list[str] = []
    for line in map(str.strip, text.splitlines()):
        # An empty line matters only after the headers of a key that is encrypted in the old form.
        if line or (lines and ": " in lines[-1]):
            lines.append(line)
    return "".join(f"{line}\n" for line in lines).encode("latin-1", "replace")
