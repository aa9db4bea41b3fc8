"""Detects the encoding of a value from its first bytes: protobuf in the Kubernetes envelope, JSON, CBOR, YAML or text.

6b 38 73 00                  "k8s" NUL, then a runtime.Unknown:
    0a len  { 0a apiVersion, 12 kind }      runtime.TypeMeta: 1 apiVersion, 2 kind
                                            (meta/v1.TypeMeta differs: 1 kind, 2 apiVersion)
    12 len  object                          the message identified by apiVersion and kind
    1a 00   contentEncoding                 22 00   contentType: both always empty
d9 d9 f7                     CBOR (feature gate CBORServingAndStorage)
7b                           JSON, ends with a newline
"k8s:enc:"                   encrypted at rest: see `encryption`
"azhzAA"                     base64-encoded protobuf, left over from etcd 2

6b 38 73 00  0a 09 0a 02 76 31 12 03 50 6f 64  12 02 0a 00  1a 00 22 00       v1 Pod with empty metadata
"""

import base64
import binascii
from typing import NamedTuple

from backstay.errors import FormatError
from backstay.formats import protowire
from backstay.formats.kubernetes_storage import CBOR_MAGIC, PROTOBUF_MAGIC
from backstay.kube.values import Encoding

ENCRYPTED_MAGIC = b"k8s:enc:"
_BASE64_MAGIC = b"azhzAA"
_WHITE_SPACE = b" \t\r\n"
_YAML_STARTS = (b"apiVersion:", b"kind:", b"---", b"metadata:", b"spec:", b"data:")


class Envelope(NamedTuple):
    """A parsed protobuf envelope: the object's type, and its start and end offsets in `data`."""

    api_version: str
    kind: str
    data: bytes
    start: int
    end: int
    content_encoding: str


def encoding_of(value: bytes) -> tuple[Encoding, bytes]:
    """Detect the encoding of an unencrypted value and return it with the value. Base64-encoded protobuf is returned decoded."""
    if value.startswith(PROTOBUF_MAGIC):
        return Encoding.PROTOBUF, value
    if value.startswith(CBOR_MAGIC):
        return Encoding.CBOR, value
    start = value[:64].lstrip(_WHITE_SPACE)[:1] or value.lstrip(_WHITE_SPACE)[:1]
    if start == b"{":
        return Encoding.JSON, value
    if value.startswith(_BASE64_MAGIC):
        try:
            return Encoding.PROTOBUF, base64.b64decode(value, validate=True)
        except binascii.Error:
            return Encoding.TEXT, value
    if value.startswith(_YAML_STARTS):
        return Encoding.YAML, value
    return (Encoding.TEXT if _is_text(value) else Encoding.BINARY), value


def open_envelope(value: bytes) -> Envelope:
    """Parse the protobuf envelope in `value`, which must begin with the magic bytes. Raises `FormatError`."""
    api_version = kind = encoding = ""
    start = end = len(value)
    position, size = len(PROTOBUF_MAGIC), len(value)
    while position < size:
        tag, position = protowire.read_varint(value, position, size)
        if tag & 7 != protowire.BYTES:
            raise FormatError("a field in the protobuf envelope has the wrong wire type", offset=position)
        length, position = protowire.read_varint(value, position, size)
        stop = position + length
        if stop > size:
            raise FormatError("the protobuf object is truncated", offset=position)
        number = tag >> 3
        if number == 1:
            api_version, kind = _type_meta(value, position, stop)
        elif number == 2:
            start, end = position, stop
        elif number == 3:
            encoding = value[position:stop].decode("utf-8", "replace")
        position = stop
    return Envelope(api_version, kind, value, start, end, encoding)


def _type_meta(value: bytes, start: int, end: int) -> tuple[str, str]:
    api_version = kind = ""
    for number, _, content in protowire.read_fields(value, start, end):
        if isinstance(content, bytes):
            if number == 1:
                api_version = content.decode("utf-8", "replace")
            elif number == 2:
                kind = content.decode("utf-8", "replace")
    return api_version, kind


def _is_text(value: bytes) -> bool:
    try:
        text = value.decode("utf-8")
    except UnicodeDecodeError:
        return False
    return all(char.isprintable() or char in "\n\r\t" for char in text)
