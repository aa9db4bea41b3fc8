"""Detects whether Kubernetes has started to delete an object, which the API server indicates by setting
`metadata.deletionTimestamp`.

    6b 38 73 00  12 len { 0a len { ... 4a len TIME } }      protobuf: 2 the object, 1 its metadata, 9 deletionTimestamp
    {"metadata":{"deletionTimestamp":"..."}}                JSON, and the same map in CBOR after d9 d9 f7

These field numbers are the same for every type, so no schema is needed.
"""

import json
from datetime import UTC, datetime
from typing import Any

from backstay.errors import FormatError
from backstay.formats import cbor, protowire
from backstay.formats.encryption_metadata import KEY_PREFIX, MARK, name_of
from backstay.formats.kubernetes_storage import CBOR_MAGIC, KUBERNETES_PREFIXES, PROTOBUF_MAGIC
from backstay.formats.mvcc import KeyValue
from backstay.formats.size_limits import MOST_VALUES, has_too_many_values

_FIELD = "deletionTimestamp"
_PROTOBUF_PATH = (2, 1, 9)
_CREATION_PATH = (2, 1, 8)
_METADATA_PATH = (2, 1)
_MANAGED = 17
_MANAGER = 1
_SECONDS = 1


def is_terminating(item: KeyValue) -> bool | None:
    """Check whether the value is an object with a `deletionTimestamp`. Return None if this cannot be determined, which
    can happen if the value is encrypted or corrupt.
    """
    value = item.value
    # The API server never sets `deletionTimestamp` on a newly created object.
    unknown = False if item.version == 1 else None
    if value.startswith(MARK):
        is_other_data = name_of(value).startswith(KEY_PREFIX) and not item.key.startswith(KUBERNETES_PREFIXES)
        return False if is_other_data else unknown
    try:
        if value.startswith(PROTOBUF_MAGIC):
            return bool(_message_at(value, _PROTOBUF_PATH))
        if _FIELD.encode() not in value or not value.lstrip().startswith((b"{", CBOR_MAGIC)):
            return False
        document = _document(value)
    except FormatError, ValueError, RecursionError:
        return unknown
    metadata = document.get("metadata") if isinstance(document, dict) else None
    return isinstance(metadata, dict) and bool(metadata.get(_FIELD))


def creation_time(value: bytes) -> float | None:
    """Return the `creationTimestamp` of a stored object as Unix time, or None if it is missing or unreadable."""
    return _timestamp(value, "creationTimestamp", _CREATION_PATH)


def deletion_time(value: bytes) -> float | None:
    """Return the `deletionTimestamp` of a stored object as Unix time, or None if it is missing or unreadable."""
    return _timestamp(value, _FIELD, _PROTOBUF_PATH)


def field_managers(value: bytes) -> list[str]:
    """Return the manager names in a stored object's `managedFields`, or an empty list if the object is unreadable."""
    try:
        if value.startswith(PROTOBUF_MAGIC):
            fields = protowire.read_fields(_message_at(value, _METADATA_PATH))
            entries = [content for number, _, content in fields if number == _MANAGED and isinstance(content, bytes)]
            return [_first_field(entry, _MANAGER).decode() for entry in entries]
        document = _document(value)
        return [str(entry["manager"]) for entry in document["metadata"]["managedFields"]]
    except FormatError, ValueError, LookupError, TypeError, RecursionError:
        return []


def _timestamp(value: bytes, field: str, path: tuple[int, ...]) -> float | None:
    try:
        if value.startswith(PROTOBUF_MAGIC):
            time = {number: content for number, _, content in protowire.read_fields(_message_at(value, path))}
            return datetime.fromtimestamp(int(time[_SECONDS]), UTC).timestamp()
        document = _document(value)
        return datetime.fromisoformat(document["metadata"][field]).timestamp()
    except FormatError, ValueError, LookupError, TypeError, OverflowError, OSError, RecursionError:
        return None


def _document(value: bytes) -> Any:
    if value.startswith(CBOR_MAGIC):
        return cbor.decode(value)
    if has_too_many_values(value, MOST_VALUES):
        raise ValueError("the JSON document contains too many values")
    return json.loads(value)


def _message_at(value: bytes, path: tuple[int, ...]) -> bytes:
    message = value[len(PROTOBUF_MAGIC) :]
    for wanted in path:
        message = _first_field(message, wanted)
    return message


def _first_field(message: bytes, wanted: int) -> bytes:
    found = (content for number, _, content in protowire.read_fields(message) if number == wanted)
    return next((content for content in found if isinstance(content, bytes)), b"")
