"""HPACK encoding and decoding (RFC 7541) of gRPC headers.

Requests do not use the dynamic table or Huffman coding, so identical calls produce identical bytes. Uncommon responses
are decoded with `hpack`.
"""

import functools
from collections.abc import Callable, Mapping

lazy from hpack import Decoder, HPACKError

from backstay.etcd.http2.frames import ProtocolError

_POST, _HTTP, _HTTPS = 0x83, 0x86, 0x87
_PATH, _AUTHORITY = b"\x04", b"\x01"
_NEW_NAME, _SECRET_NAME = b"\x00", b"\x10"
"""The HPACK prefixes for a header with a literal name. `_SECRET_NAME` marks the header as never indexed, so proxies
must not store its value.
"""


def request_headers(
    path: str, authority: str, *, is_tls: bool, seconds: float | None, token: str, requires_leader: bool
) -> bytes:
    """Encode the request headers for a call. `seconds` is sent to the server as the gRPC timeout."""
    block = _common_headers(path, authority, is_tls)
    if seconds is not None:
        block += _NEW_NAME + _text("grpc-timeout") + _text(_timeout(seconds))
    if token:
        block += _SECRET_NAME + _text("token") + _text(token)
    if requires_leader:
        block += _NEW_NAME + _text("hasleader") + _text("true")
    return block


@functools.lru_cache(128)
def _common_headers(path: str, authority: str, is_tls: bool) -> bytes:
    block = bytes((_POST, _HTTPS if is_tls else _HTTP)) + _PATH + _text(path) + _AUTHORITY + _text(authority)
    for name, value in (("content-type", "application/grpc"), ("te", "trailers"), ("user-agent", "backstay")):
        block += _NEW_NAME + _text(name) + _text(value)
    return block


def _text(text: str) -> bytes:
    data = text.encode()
    size = len(data)
    if size < 0x7F:
        return bytes((size,)) + data
    prefix, rest = bytearray(b"\x7f"), size - 0x7F
    while rest >= 0x80:
        prefix.append(rest & 0x7F | 0x80)
        rest >>= 7
    prefix.append(rest)
    return bytes(prefix) + data


def _timeout(seconds: float) -> str:
    """Format a `grpc-timeout` value, which is limited to eight digits."""
    milliseconds = max(1, round(seconds * 1000))
    return f"{milliseconds}m" if milliseconds < 10**8 else f"{min(milliseconds // 1000, 10**8 - 1)}S"


_GRPC = {b":status": b"200", b"content-type": b"application/grpc"}
USUAL: Mapping[bytes, Mapping[bytes, bytes]] = {
    bytes.fromhex("885f8b1d75d0620d263d4c4d6564"): _GRPC,
    bytes.fromhex("40889acac8b21234da8f013040899acac8b5254207317f00"): {b"grpc-status": b"0", b"grpc-message": b""},
    bytes.fromhex("40889acac8b21234da8f0130"): {b"grpc-status": b"0"},
    # etcd sends this block on TLS connections. Its browser-related headers are omitted from the decoded value.
    bytes.fromhex(
        "88409419085421621ea4d87a161d141fc2d3947216c47f9919085ad3f4a10f524b52564faacbf4a0ed4ce7b0dec6931eaf40941908542162"
        "1ea4d87a161d141fc2d495339e447f9cd7ab76ffa53160dff4a6ad7bf26ad3bbe94d7c37fd297f067c1bf07f54012a5f8b1d75d0620d263d"
        "4c4d656440854d833505b388c565645b72469b517e89c565645b415081cc5f7e91c565645b72469b50b5f2a466a10b5d355f"
    ): _GRPC,
}
"""The decoded form of the header blocks that etcd usually sends.

Most commands receive only these blocks and therefore avoid importing `hpack`, which would take 10% of their run time.
"""


class HeaderReader:
    """A decoder for the header blocks of one connection, which must be passed to it in order."""

    def __init__(self) -> None:
        self._earlier: list[bytes] = []
        """The header blocks that were looked up in the table of common blocks (`USUAL`) instead of being decoded. HPACK
        is stateful, so the decoder must process them before it can decode any other block.
        """
        self._decode: Callable[[bytes], dict[bytes, bytes]] | None = None

    def read(self, block: bytes) -> Mapping[bytes, bytes]:
        """Decode a header block into a mapping of names to values. Raises `ProtocolError` if the block is invalid."""
        if self._decode is None:
            if (usual := USUAL.get(block)) is not None:
                self._earlier.append(block)
                return usual
            self._decode = _decoder()
            for earlier in self._earlier:
                self._decode(earlier)
        return self._decode(block)


def _decoder() -> Callable[[bytes], dict[bytes, bytes]]:
    decoder = Decoder()

    def decode(block: bytes) -> dict[bytes, bytes]:
        try:
            return dict(decoder.decode(block, raw=True))
        except HPACKError as problem:
            raise ProtocolError(f"the server sent HTTP/2 headers that cannot be decoded ({problem})") from problem

    return decode
