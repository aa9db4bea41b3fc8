"""Finds the stored values that may contain a text, by their bytes, so that only a few values must be decoded.

Most text of an object is stored byte for byte. Exceptions are field names, numbers, times, durations, base64, and escapes in
JSON. If the searched text could be one of these, the sieve rejects fewer values, or none.

    registry.example.com/web:1.4    is stored as it is
    web                 may be in base64, so types with binary fields pass; and it is part of the field name `webhooks`
    8080                may be a number, so everything passes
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
"""If a JSON value contains one of these escapes, it may contain the searched text in escaped form."""
_ALWAYS_DECODED = (b"CustomResourceDefinition", *(f'"kind":"{kind}"'.encode() for kind in BASE64_FIELDS))
"""In JSON, these kinds may have a text that is not stored as it is."""
_TYPE_AT = 6
_HIDDEN = "redacted: 0 bytes"


def sieve_for(wanted: str, release: Release, *, shows_secrets: bool = True, is_default: bool = False) -> Sieve | None:
    """The sieve for the text `wanted`, whose case matters; None if every value may contain the text.

    Without `shows_secrets`, the values of Secrets are hidden before the search. With `is_default`, all custom objects pass.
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
        # Keep only the type, which comes first. The byte before it is its length.
        is_typed = head.startswith(PROTOBUF_MAGIC + b"\n") and len(head) > _TYPE_AT and head[_TYPE_AT - 1] < 0x80
        return not is_typed or is_let_through(head[: _TYPE_AT + head[_TYPE_AT - 1]])

    return Sieve((wanted.encode(), *_ESCAPES), lets_through)


def may_be_default(wanted: str, objects: Objects) -> bool:
    """Whether a definition may give custom objects a default with `wanted` in its name or value. Defaults are not stored."""
    definitions = objects.objects(Choice(objects.find("customresourcedefinitions")))
    schemas = (json.dumps(mappings(obj.json, "spec", "versions"), ensure_ascii=False) for obj in definitions)
    return any(wanted in schema and '"default":' in schema for schema in schemas)


@functools.cache
def _names() -> str:
    """The field names and other words that the decoder adds: a decoded object contains them, its stored bytes do not."""
    table = shipped_table()
    found = {"kind", "apiVersion", "metadata", "resourceVersion", "true", "false", UNDECODED}
    for name in table.names():
        message = table.find(name)
        assert message is not None
        found.update(word.split(":")[1] for word in message.words)
    return "\n".join(sorted(found))


def _is_printed(wanted: str) -> bool:
    """Whether `wanted` may be part of a field name, or of the text that replaces a Secret's value."""
    return wanted in _names() or re.sub(r"\d+", "0", wanted) in _HIDDEN


@functools.cache
def _holds_bytes(message: str, release: Release) -> bool | None:
    """Whether a field in `message` is printed as base64; None if the message is unknown."""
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
