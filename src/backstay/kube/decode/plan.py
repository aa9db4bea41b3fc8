"""Builds the plans for decoding protobuf messages into the JSON that a Kubernetes release returns. A plan maps wire
tags to decoding steps.

A tag is `number << 3 | wire type`, so a field with the wrong wire type does not match any step and is treated as
corruption. `template` and `structs` describe the fields that appear in the JSON even when they are not stored: empty
lists as `null` and structs as `{}`.
"""

import base64
from collections.abc import Callable
from enum import IntEnum
from typing import Any, NamedTuple

from backstay.formats.protowire import BYTES, FIXED64, VARINT
from backstay.kube.decode.special_types import CONVERTED, text
from backstay.kube.release import Release
from backstay.kube.schema import Field, Table
lazy from backstay.kube.decode.schemaless import fields_by_number


class StepKind(IntEnum):
    """The way in which a field is decoded. Kinds with a value lower than `TEXT` are encoded as varints."""

    INT = 0
    INT_IF_SET = 1
    BOOL = 2
    BOOL_IF_SET = 3
    INT_LIST = 4
    TEXT = 5
    TEXT_IF_SET = 6
    MESSAGE = 7
    MESSAGE_LIST = 8
    TEXT_LIST = 9
    TEXT_MAP = 10
    VALUE = 11
    VALUE_IF_SET = 12
    VALUE_LIST = 13
    VALUE_MAP = 14
    MESSAGE_MAP = 15
    INLINE = 16
    MESSAGE_IF_SET = 17
    PACKED = 18
    DOUBLE = 19


class FieldStep(NamedTuple):
    """The decoding step for one field.

    `how` is a parameter whose meaning depends on `kind`. It can be the decoding plan of a nested message, a conversion
    function or a bit width. For a double, it specifies whether a zero value is kept.
    """

    kind: StepKind
    name: str
    how: Any


def _schema_or_list(found: dict[str, Any]) -> Any:
    return found.get("jSONSchemas") or found.get("schema")


def _schema_or_bool(found: dict[str, Any]) -> Any:
    schema = found.get("schema")
    return schema if schema is not None else found.get("allows", False)


def _schema_or_texts(found: dict[str, Any]) -> Any:
    return found.get("property") or found.get("schema")


_EITHER_OR: dict[str, Callable[[dict[str, Any]], Any]] = {
    "JSONSchemaPropsOrArray": _schema_or_list,
    "JSONSchemaPropsOrBool": _schema_or_bool,
    "JSONSchemaPropsOrStringArray": _schema_or_texts,
}
"""The union types used in CRD schemas. API servers store CRDs as JSON, so these only appear as protobuf if other
software wrote them.
"""


_MANAGED_FIELDS = "managedFields"


class MessagePlan:
    """The decoding steps for one message type, keyed by wire tag."""

    __slots__ = ("finish", "message", "numbers", "steps", "structs", "template")

    def __init__(self, message: str) -> None:
        self.message = message
        self.steps: dict[int, FieldStep] = {}
        self.numbers: frozenset[int] = frozenset()
        self.template: dict[str, Any] = {}
        """The JSON of an empty message, excluding the fields in `structs`."""
        self.structs: tuple[tuple[str, MessagePlan, bool], ...] = ()
        """The nested messages that appear in the JSON even if they are absent from the stored value. Each entry holds
        the field name, the decoding plan and whether the message is inlined.
        """
        self.finish = _EITHER_OR.get(message.rpartition(".")[2])
        """The post-processing function for union types, which are represented in JSON by one of their fields instead of
        an object.
        """


class Plans:
    """The decoding plans for one Kubernetes release, built on first use. Skipping managed fields halves the decoding time."""

    def __init__(self, table: Table, release: Release, *, with_managed_fields: bool = True) -> None:
        self._table = table
        self.release = release
        self._with_managed_fields = with_managed_fields
        self._made: dict[str, MessagePlan | None] = {}

    def find(self, message: str) -> MessagePlan | None:
        """Return the plan for `message`, or None if the type is not in the schema table."""
        if message not in self._made:
            self._make(message)
        return self._made[message]

    def _make(self, message: str) -> None:
        found = self._table.find(message)
        if found is None:
            self._made[message] = None
            return
        # Register the plan before adding its fields, because a type may be recursive.
        plan = self._made[message] = MessagePlan(message)
        structs: list[tuple[str, MessagePlan, bool]] = []
        fields = found.fields(self.release)
        for field in fields:
            self._add(plan, field, structs)
        plan.numbers = frozenset(field.number for field in fields)
        plan.structs = tuple(structs)

    def _add(self, plan: MessagePlan, field: Field, structs: list[tuple[str, MessagePlan, bool]]) -> None:
        number, name = field.number, field.json
        if name == _MANAGED_FIELDS and not self._with_managed_fields:
            plan.steps[number << 3 | BYTES] = FieldStep(StepKind.VALUE_IF_SET, name, _nothing)
            return
        convert = _converter(field.type)
        inner = self.find(field.type) if convert is None and "." in field.type else None
        if field.is_map or field.is_repeated:
            if field.is_known and not field.omits_empty:
                plan.template[name] = None
            if field.is_map:
                plan.steps[number << 3 | BYTES] = _map_step(name, field.type, convert, inner)
            else:
                _add_list(plan, field, convert, inner)
            return
        if inner is not None:
            kind = StepKind.INLINE if field.is_inline else StepKind.MESSAGE
            if not field.is_known and not field.is_pointer and kind is StepKind.MESSAGE:
                kind = StepKind.MESSAGE_IF_SET
            plan.steps[number << 3 | BYTES] = FieldStep(kind, name, inner)
            if field.is_known and not field.is_pointer:
                structs.append((name, inner, field.is_inline))
            elif field.is_known and not field.omits_empty:
                plan.template[name] = None
            return
        # These types are structs in Go, and `omitempty` never omits a struct.
        is_struct = field.type in CONVERTED
        prints_absent = field.is_known and (
            (is_struct and not field.is_pointer and not field.omits_zero) or not field.omits_empty
        )
        if prints_absent:
            plan.template[name] = None if field.is_pointer else _absent(field.type, convert)
        keeps_zero = field.is_pointer or prints_absent
        wire, step = _single_step(name, field.type, convert, keeps_zero)
        plan.steps[number << 3 | wire] = step


def _converter(kind: str) -> Callable[[bytes, int, int], Any] | None:
    return _base64 if kind == "bytes" else CONVERTED.get(kind)


def _base64(data: bytes, start: int, end: int) -> str:
    return base64.standard_b64encode(data[start:end]).decode("ascii")


def _nothing(data: bytes, start: int, end: int) -> None:
    """Discard the value of a skipped field."""


def _absent(kind: str, convert: Callable[[bytes, int, int], Any] | None) -> Any:
    """Return the JSON value for a field of this type when the field is not stored."""
    if kind == "string":
        return ""
    if kind == "bool":
        return False
    if kind == "bytes":
        return None
    return convert(b"", 0, 0) if convert is not None else 0


def _single_step(
    name: str, kind: str, convert: Callable[[bytes, int, int], Any] | None, keeps_zero: bool
) -> tuple[int, FieldStep]:
    if convert is not None:
        return BYTES, FieldStep(StepKind.VALUE if keeps_zero else StepKind.VALUE_IF_SET, name, convert)
    if kind == "string":
        return BYTES, FieldStep(StepKind.TEXT if keeps_zero else StepKind.TEXT_IF_SET, name, None)
    if kind == "bool":
        return VARINT, FieldStep(StepKind.BOOL if keeps_zero else StepKind.BOOL_IF_SET, name, None)
    if kind == "double":
        return FIXED64, FieldStep(StepKind.DOUBLE, name, keeps_zero)
    if kind in ("int32", "int64"):
        return VARINT, FieldStep(StepKind.INT if keeps_zero else StepKind.INT_IF_SET, name, int(kind[3:]))
    # The message type is not in the schema table, so show its fields by number.
    return BYTES, FieldStep(StepKind.VALUE, name, _unknown)


def _add_list(
    plan: MessagePlan, field: Field, convert: Callable[[bytes, int, int], Any] | None, inner: MessagePlan | None
) -> None:
    number, name = field.number, field.json
    if inner is not None:
        step = FieldStep(StepKind.MESSAGE_LIST, name, inner)
    elif convert is not None:
        step = FieldStep(StepKind.VALUE_LIST, name, convert)
    elif field.type == "string":
        step = FieldStep(StepKind.TEXT_LIST, name, None)
    elif field.type in ("int32", "int64", "bool"):
        bits = 1 if field.type == "bool" else int(field.type[3:])
        plan.steps[number << 3 | VARINT] = FieldStep(StepKind.INT_LIST, name, bits)
        step = FieldStep(StepKind.PACKED, name, bits)
    else:
        step = FieldStep(StepKind.VALUE_LIST, name, _unknown)
    plan.steps[number << 3 | BYTES] = step


def _map_step(
    name: str, kind: str, convert: Callable[[bytes, int, int], Any] | None, inner: MessagePlan | None
) -> FieldStep:
    if inner is not None:
        return FieldStep(StepKind.MESSAGE_MAP, name, inner)
    if kind == "string":
        return FieldStep(StepKind.TEXT_MAP, name, text)
    return FieldStep(StepKind.VALUE_MAP, name, convert or _unknown)


def _unknown(data: bytes, start: int, end: int) -> Any:
    return fields_by_number(data, start, end)
