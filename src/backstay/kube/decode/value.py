"""Decodes one unencrypted value in protobuf (using the schema table), JSON, CBOR or YAML. CRDs are converted to their
served form.

    ValueDecoder(plans).decode(value) -> Decoded(encoding, json, problem, notes, text)

Values come from untrusted files, so decoding errors are returned as a `Problem` instead of being raised.
"""

from typing import Any, NamedTuple

from backstay.errors import FormatError
from backstay.formats import cbor, protowire
from backstay.kube import crds
from backstay.kube.decode import text_json, text_yaml
from backstay.kube.decode.message import MessageReader
from backstay.kube.decode.native_message import NativeReader
from backstay.kube.decode.plan import MessagePlan, Plans
from backstay.kube.envelope import Envelope, encoding_of, open_envelope
from backstay.kube.schema import message_name
from backstay.kube.values import UNDECODED, Encoding, JsonObject, Problem
from backstay.runtime import native
lazy from backstay.kube.decode.schemaless import fields_by_number

_make = tuple.__new__
_METADATA = "meta.v1.ObjectMeta"
_TYPE_TAG = 0x0A
_SMALLEST_ENVELOPE = 12
_TEXT_LIMIT = 64 << 10
"""The number of bytes kept from a plain-text value. These values are not objects, but the user may still want to read them."""


class Decoded(NamedTuple):
    """The result of decoding an unencrypted value. `api_version` and `kind` describe the stored form, before any conversion."""

    encoding: Encoding
    api_version: str
    kind: str
    json: JsonObject | None
    problem: Problem | None
    notes: tuple[str, ...]
    text: str


class ValueDecoder:
    """Decodes stored values into the JSON that a given Kubernetes release returns."""

    def __init__(self, plans: Plans) -> None:
        self._plans = plans
        self._native = NativeReader() if native.absent is None else None

    def decode(self, value: bytes) -> Decoded:
        """Decode an unencrypted value. Errors are returned in the result instead of being raised."""
        if self._native is not None and (found := self._native.value(value)) is not None:
            return _make(Decoded, (Encoding.PROTOBUF, found["apiVersion"], found["kind"], found, None, (), ""))
        encoding, plain = encoding_of(value)
        if encoding is Encoding.PROTOBUF:
            return self._protobuf(plain)
        if encoding in _READERS:
            return _document(encoding, plain)
        if encoding is Encoding.TEXT:
            return Decoded(encoding, "", "", None, None, (), plain[:_TEXT_LIMIT].decode("utf-8", "replace"))
        problem = Problem("no-object", "the value is empty" if not value else "the value's encoding is not recognised")
        return Decoded(encoding, "", "", None, problem, (), "")

    def _remember(self, value: bytes, envelope: Envelope, plan: MessagePlan | None) -> None:
        """Register this type with the Rust extension so that later values are decoded natively, unless the type needs
        conversion in Python.
        """
        is_own = ".openshift.io/" in envelope.api_version or envelope.kind == "CustomResourceDefinition"
        is_plain = len(value) > _SMALLEST_ENVELOPE and value[4] == _TYPE_TAG and value[5] < 0x80
        if plan is not None and is_plain and not is_own and self._native is not None:
            self._native.remember(value[: 6 + value[5]], envelope.api_version, envelope.kind, plan)

    def _protobuf(self, value: bytes) -> Decoded:
        try:
            envelope = open_envelope(value)
        except FormatError as problem:
            return _damaged(Encoding.PROTOBUF, "", "", None, problem)
        plan = self._plans.find(message_name(envelope.api_version, envelope.kind))
        if plan is None and envelope.api_version == "v1":  # Status and similar kinds do not belong to an API group.
            plan = self._plans.find(f"meta.v1.{envelope.kind}")
        reader = MessageReader()
        problem_found: Problem | None = None
        json: Any
        if plan is None:
            json = self._generic(envelope)
            problem_found = Problem("unknown-type", f"{envelope.api_version or 'no version'} {envelope.kind}")
        elif envelope.content_encoding:
            json = self._generic(envelope)
            problem_found = Problem("unknown-type", f"content encoding {envelope.content_encoding!r}")
        else:
            try:
                span = plan, envelope.data, envelope.start, envelope.end
                json = self._native.read(*span) if self._native is not None else None
                if json is None:
                    json = reader.read(*span)
            except (FormatError, RecursionError) as problem:
                return _damaged(
                    Encoding.PROTOBUF, envelope.api_version, envelope.kind, self._generic(envelope), problem
                )  # fmt: skip
        if not isinstance(json, dict):  # Some types are not represented as a JSON object.
            json, problem_found = (
                self._generic(envelope),
                Problem("unknown-type", f"{envelope.kind} is not an object kind"),
            )
        if problem_found is None:
            self._remember(value, envelope, plan)
        if ".openshift.io/" in envelope.api_version:
            json = without_wrappers(message_name(envelope.api_version, envelope.kind), json)
        full = {"kind": envelope.kind, "apiVersion": envelope.api_version, **json}
        if crds.is_v1beta1(full) and problem_found is None:
            full = crds.as_v1(full)
        return Decoded(
            Encoding.PROTOBUF, envelope.api_version, envelope.kind, full, problem_found, tuple(reader.notes), ""
        )

    def _generic(self, envelope: Envelope) -> JsonObject:
        """Decode a message of an unknown type. Field 1 is decoded as metadata, which all kinds share, and the other
        fields are shown by number.
        """
        fields = fields_by_number(envelope.data, envelope.start, envelope.end)
        json: JsonObject = {}
        metadata = self._metadata(envelope)
        if metadata is not None:
            fields.pop("1", None)
            json["metadata"] = metadata
        return {**json, UNDECODED: fields}

    def _metadata(self, envelope: Envelope) -> JsonObject | None:
        plan = self._plans.find(_METADATA)
        try:
            span = _first_message(envelope.data, envelope.start, envelope.end)
            if plan is None or span is None:
                return None
            metadata: JsonObject = MessageReader().read(plan, envelope.data, *span)
            return metadata
        except FormatError, RecursionError:
            return None


def _first_message(data: bytes, start: int, end: int) -> tuple[int, int] | None:
    """Return the start and end offsets of field 1, which is always written first."""
    if start >= end or data[start] != 0x0A:
        return None
    size, position = protowire.read_varint(data, start + 1, end)
    return (position, position + size) if position + size <= end else None


_READERS = {
    Encoding.JSON: text_json.decode,
    Encoding.CBOR: cbor.decode,
    Encoding.YAML: text_yaml.decode,
}


def _document(encoding: Encoding, value: bytes) -> Decoded:
    """Decode a JSON, CBOR or YAML value. Objects are returned as stored, except that CRDs are converted to v1."""
    try:
        json = _READERS[encoding](value)
    except (FormatError, RecursionError) as problem:
        text = value[:_TEXT_LIMIT].decode("utf-8", "replace") if encoding is not Encoding.CBOR else ""
        return _damaged(encoding, "", "", None, problem)._replace(text=text)
    if not isinstance(json, dict):
        text = value[:_TEXT_LIMIT].decode("utf-8", "replace") if encoding is not Encoding.CBOR else ""
        return Decoded(encoding, "", "", None, Problem("no-object", "the value is not an object"), (), text)
    api_version, kind = _text(json.get("apiVersion")), _text(json.get("kind"))
    if crds.is_v1beta1(json):
        json = crds.as_v1(json)
    lack = None if api_version and kind else Problem("no-object", "apiVersion or kind is missing")
    return Decoded(encoding, api_version, kind, json, lack, (), "")


def _damaged(
    encoding: Encoding, api_version: str, kind: str, json: JsonObject | None, problem: FormatError | RecursionError
) -> Decoded:
    if isinstance(problem, FormatError):
        why = f"{problem.what} at offset {problem.offset}" + (f": {problem.why}" if problem.why else "")
    else:
        why = "nested too deeply"
    full = None if json is None else {"kind": kind, "apiVersion": api_version, **json}
    return Decoded(encoding, api_version, kind, full, Problem("damaged", why), (), "")


def _text(value: Any) -> str:
    return value if isinstance(value, str) else ""


# --- OpenShift ---
#
# OpenShift wraps some lists and maps in a separate message, because protobuf does not distinguish an empty list from a
# missing one. The JSON form has no such wrapper. For example, `spec.triggers` in a DeploymentConfig is a plain list in
# JSON, but in protobuf it is a message whose `items` field contains the list.


_FIELDS = {
    "openshift.apps.v1.DeploymentConfig": (("spec", "triggers"),),
    "openshift.build.v1.Build": (("spec", "nodeSelector"),),
    "openshift.build.v1.BuildConfig": (("spec", "nodeSelector"),),
    "openshift.quota.v1.ClusterResourceQuota": (("status", "namespaces"),),
}


def without_wrappers(message: str, json: JsonObject) -> JsonObject:
    """Unwrap OpenShift's list and map wrappers in place, so that `json` matches the API server's output, and return it."""
    for part, name in _FIELDS.get(message, ()):
        holder = json.get(part)
        if isinstance(holder, dict) and isinstance(holder.get(name), dict):
            holder[name] = holder[name].get("items")
    return json
