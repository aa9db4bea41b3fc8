"""Detect Secret values in text, whether they appear verbatim, in base64, hex, JSON or YAML, or in a combination of
these.

Tools store copies of whole objects in annotations in various formats, so the comparison ignores quotes, backslashes,
spaces and line breaks. This can produce false positives, but rarely misses a value.
"""

import base64
import binascii
import contextlib
import re
import zlib
from collections.abc import Iterable, Iterator
from itertools import chain

from backstay.kube.values import JsonObject

_FIELDS = ("data", "stringData")
_DEEPEST = 4
LARGEST = 4 << 20
"""The maximum total number of characters to search. Text that expands beyond this limit is assumed to contain the Secret."""
_MIN_SECRET_LENGTH = 4
"""The minimum length at which a value is matched as a substring. Shorter values must match a whole word, because a
value such as `1` occurs in almost any date.
"""

_CODED = re.compile(r"\\+(?:u([0-9a-fA-F]{4})|x([0-9a-fA-F]{2})|U([0-9a-fA-F]{8}))")
_LAYOUT = re.compile(r"\\+[nrtbf]|[\s\"']+|\\")
# Match any number of base64 lines of at least 40 characters, followed by a final line that may be shorter.
_BASE64 = re.compile(r"(?:[A-Za-z0-9+/_-]{40,}(?:\\+[nr]|\s)+)*[A-Za-z0-9+/_-]{4,}")
# Match three or more hex bytes, such as `646566`, `64:65:66` or `0x64, 0x65, 0x66`.
_HEX = re.compile(r"(?:(?:0x|\\+x)?[0-9a-fA-F]{2}[\s:,-]*){3,}")
_NO_DIGIT = re.compile(r"0x|[^0-9a-fA-F]+")
_URL_SAFE = str.maketrans("-_", "+/")
_GZIP = b"\x1f\x8b"


class SecretValues:
    """A matcher for the values in one or more versions of a Secret."""

    def __init__(self, *states: JsonObject | None) -> None:
        values = {value for state in states for value in _values(state) if value}
        needles = {_letters(_text(value)) for value in values} | {_coded(value) for value in values}
        self._long = tuple(needle for needle in needles if len(needle) >= _MIN_SECRET_LENGTH)
        short = "|".join(re.escape(needle) for needle in sorted(needles) if 0 < len(needle) < _MIN_SECRET_LENGTH)
        self._short = re.compile(rf"(?<![A-Za-z0-9])(?:{short})(?![A-Za-z0-9])") if short else None

    def occur_in(self, text: str) -> bool:
        """Check whether `text` contains any of the Secret's values in a supported encoding."""
        if not self._long and self._short is None:
            return False
        left = LARGEST
        layer: Iterable[str] = [text]
        for _ in range(_DEEPEST):
            searched: list[str] = []
            for candidate in layer:
                left -= len(candidate)
                if left < 0 or self._stand_in(candidate):
                    return True
                searched.append(candidate)
            # Decode lazily so that decoding stops at the size limit.
            layer = chain.from_iterable(map(_unwrapped, searched))
        return False

    def _stand_in(self, text: str) -> bool:
        if self._short is not None and self._short.search(text):
            return True
        letters = _letters(text)
        return any(secret in letters for secret in self._long)


def _values(state: JsonObject | None) -> Iterator[bytes]:
    for name in _FIELDS:
        held = (state or {}).get(name)
        for value in held.values() if isinstance(held, dict) else (held,):
            if isinstance(value, str):
                yield value.encode("utf-8", "surrogatepass")
                if name == "data" and (decoded := _decoded(value)) is not None:
                    yield decoded


def _letters(text: str) -> str:
    if "\\" in text:
        text = _CODED.sub(_character, text)
        text = text.encode("utf-16", "surrogatepass").decode("utf-16", "replace")
    return _LAYOUT.sub("", text)


def _character(found: re.Match[str]) -> str:
    number = int(found[1] or found[2] or found[3], 16)
    return chr(number) if number <= 0x10FFFF else ""


def _coded(value: bytes) -> str:
    return base64.b64encode(value).decode().rstrip("=")


def _text(value: bytes) -> str:
    try:
        return value.decode()
    except UnicodeDecodeError:
        return value.decode("latin-1")


def _unwrapped(text: str) -> Iterator[str]:
    """Yield the decoded form of each possible base64 or hex string in `text`, skipping base64 that does not decode to
    UTF-8. Most results are not meaningful text.
    """
    for found in _HEX.finditer(text):
        digits = _NO_DIGIT.sub("", found[0])
        # Decode from both the first and the second digit, because a letter just before the hex string can be mistaken
        # for its first digit.
        for start in (0, 1):
            yield _text(_unpacked(bytes.fromhex(digits[start : len(digits) - (len(digits) - start) % 2])))
    for found in _BASE64.finditer(text.replace("\\/", "/")):
        data = _decoded(_LAYOUT.sub("", found[0])) or b""
        with contextlib.suppress(UnicodeDecodeError):
            yield _unpacked(data).decode()


def _unpacked(data: bytes) -> bytes:
    if data.startswith(_GZIP):
        with contextlib.suppress(zlib.error):
            return zlib.decompressobj(wbits=31).decompress(data, LARGEST)
    return data


def _decoded(text: str) -> bytes | None:
    plain = text.translate(_URL_SAFE).rstrip("=")
    try:
        return base64.b64decode(plain + "=" * (-len(plain) % 4), validate=True)
    except binascii.Error, ValueError:
        return None
