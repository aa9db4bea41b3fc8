"""Prefilter stored values by their raw bytes, so that a text search needs to decode only a few of them.

Most of an object's text is stored verbatim. The exceptions are field names, numbers, times, durations, base64 and JSON
escapes. If the search text could be one of these, the filter rejects fewer values or is disabled:

    registry.example.com/web:1.4    stored verbatim, so it is filtered normally
    web                             could be base64, and is also part of the field name `webhooks`
    8080                            could be a number, so all values are decoded
"""

import functools
import json
import re

from backstay.errors import FormatError
from backstay.formats.kubernetes_storage import PROTOBUF_MAGIC
from backstay.kube.decode.special_types import CONVERTED
from backstay.kube.envelope import open_envelope
from backstay.kube.objects import Choice, Objects
from backstay.kube.release import Release
from backstay.kube.safe_access import mappings
from backstay.kube.schema import message_name, shipped_table
from backstay.kube.search import BASE64_FIELDS
from backstay.kube.values import UNDECODED
from backstay.sources.prefilter import Sieve

_NUMBER_OR_TIME = re.compile(r"[-+0-9e]*\.?[-+0-9e]*|[-0-9TZ:]*\.?[-0-9TZ:]*|[-0-9hmsuµn]*\.?[-0-9hmsuµn]*")
_BASE64 = re.compile(r"[A-Za-z0-9+/]*=*")
_ESCAPED = re.compile(r"[\x00-\x1f\x7f\"\\<>&\u2028\u2029\ufffd]")
_ESCAPES = (b"\\u", b"\\/")
"""JSON escape sequences that could hide the search text. Values that contain them are always decoded."""
_ALWAYS_DECODED = (b"CustomResourceDefinition", *(f'"kind":"{kind}"'.encode() for kind in BASE64_FIELDS))
"""Byte strings that identify the kinds that are always decoded before a search, because their decoded form can contain
text that does not appear in the stored JSON.
"""
_TYPE_AT = 6
_HIDDEN = "redacted: 0 bytes"


def sieve_for(wanted: str, release: Release, *, shows_secrets: bool = True, is_default: bool = False) -> Sieve | None:
    """Return a filter that quickly rules out values that cannot contain the case-sensitive search text `wanted`. Return
    None if every value has to be decoded.

    If `shows_secrets` is false, Secret values are assumed to be redacted before the search. Set `is_default` if the
    text may occur in a default value that a CRD defines. Defaults are not stored in the objects, so the filter then
    accepts all custom resources.
    """
    if not wanted or _NUMBER_OR_TIME.fullmatch(wanted) or _ESCAPED.search(wanted) or _is_printed(wanted):
        return None
    may_be_base64 = _BASE64.fullmatch(wanted) is not None

    @functools.cache
    def is_let_through(envelope_head: bytes) -> bool:
        try:
            envelope = open_envelope(envelope_head)
        except FormatError:
            return True
        holds_bytes = _holds_bytes(message_name(envelope.api_version, envelope.kind), release)
        is_hidden = envelope.kind == "Secret" and not shows_secrets
        return holds_bytes is None or (holds_bytes and may_be_base64 and not is_hidden)

    def lets_through(head: bytes) -> bool:
        if head.startswith(b"{"):
            return is_default or b'"kind":"' not in head or any(kind in head for kind in _ALWAYS_DECODED)
        # Inspect only the object's type, which is the first field of the protobuf envelope and is preceded by a length
        # byte.
        is_typed = head.startswith(PROTOBUF_MAGIC + b"\n") and len(head) > _TYPE_AT and head[_TYPE_AT - 1] < 0x80
        return not is_typed or is_let_through(head[: _TYPE_AT + head[_TYPE_AT - 1]])

    return Sieve((wanted.encode(), *_ESCAPES), lets_through)


def may_be_default(wanted: str, objects: Objects) -> bool:
    """Check whether the search text may occur in a default value that a CRD defines, or in the name of a field with a
    default. A search of the stored objects would miss such a match, because they do not contain the defaults.
    """
    definitions = objects.objects(Choice(objects.find("customresourcedefinitions")))
    schemas = (json.dumps(mappings(obj.json, "spec", "versions"), ensure_ascii=False) for obj in definitions)
    return any(wanted in schema and '"default":' in schema for schema in schemas)


@functools.cache
def _names() -> str:
    """Return the field names and other words that appear in decoded objects but not in their stored bytes."""
    table = shipped_table()
    found = {"kind", "apiVersion", "metadata", "resourceVersion", "true", "false", UNDECODED}
    for name in table.names():
        message = table.find(name)
        assert message is not None
        found.update(word.split(":")[1] for word in message.words)
    return "\n".join(sorted(found))


def _is_printed(wanted: str) -> bool:
    """Check whether the search text could match something that backstay adds when it prints an object: a field name or
    the placeholder for a redacted Secret value.
    """
    return wanted in _names() or re.sub(r"\d+", "0", wanted) in _HIDDEN


@functools.cache
def _holds_bytes(message: str, release: Release) -> bool | None:
    """Check whether `message` contains a field that is printed as base64. Return None if the message is unknown."""
    table, waiting, seen = shipped_table(), [message], {message}
    if table.find(message) is None:
        return None
    while waiting:
        found = table.find(waiting.pop())
        for field in found.fields(release) if found is not None else ():
            if field.type == "bytes":
                return True
            if "." in field.type and field.type not in seen and field.type not in CONVERTED:
                seen.add(field.type)
                waiting.append(field.type)
    return False
