"""Decodes a typed protobuf message into the JSON object that an API server returns. This is the pure-Python
implementation, tuned for speed.

The reader follows a `MessagePlan` field by field, then adds the fields that appear in the JSON but are not stored. The
nesting depth and number of messages are limited, because the input may be malicious. Corrupt input raises `FormatError`
with the offset.
"""

import struct
from typing import Any

from backstay.errors import FormatError
from backstay.formats import protowire
from backstay.formats.protowire import read_varint
from backstay.kube.decode.plan import FieldStep, MessagePlan, StepKind
from backstay.kube.decode.special_types import signed32

MAX_DEPTH = 64
"""The maximum nesting depth. Real objects are far shallower: a pod with volumes has nine levels, and CRD schemas are
stored as JSON.
"""

MESSAGE_LIMIT = 100_000
"""The maximum number of messages in one object. An empty message takes two bytes but can expand to hundreds of bytes of JSON."""

_DOUBLE = struct.Struct("<d")

# Use plain integers for the step kinds, because they are compared several times per field.
_INT, _INT_IF_SET, _BOOL, _BOOL_IF_SET = map(
    int, (StepKind.INT, StepKind.INT_IF_SET, StepKind.BOOL, StepKind.BOOL_IF_SET)
)
_INT_LIST, _TEXT, _TEXT_IF_SET, _MESSAGE = map(
    int, (StepKind.INT_LIST, StepKind.TEXT, StepKind.TEXT_IF_SET, StepKind.MESSAGE)
)
_MESSAGE_LIST, _TEXT_LIST, _TEXT_MAP = map(int, (StepKind.MESSAGE_LIST, StepKind.TEXT_LIST, StepKind.TEXT_MAP))
_VALUE, _VALUE_IF_SET, _VALUE_LIST = map(int, (StepKind.VALUE, StepKind.VALUE_IF_SET, StepKind.VALUE_LIST))
_VALUE_MAP, _MESSAGE_MAP, _INLINE = map(int, (StepKind.VALUE_MAP, StepKind.MESSAGE_MAP, StepKind.INLINE))
_MAPS = (_VALUE_MAP, _MESSAGE_MAP)
_MESSAGE_IF_SET, _DOUBLE_KIND = map(int, (StepKind.MESSAGE_IF_SET, StepKind.DOUBLE))


class MessageReader:
    """Reads the protobuf messages of one object. `notes` collects unknown fields and other anomalies."""

    def __init__(self) -> None:
        self.notes: dict[str, None] = {}
        self._left = MESSAGE_LIMIT

    def read(self, plan: MessagePlan, data: bytes, start: int, end: int, depth: int = 0) -> Any:
        """Decode the message in `data[start:end]` into a JSON object. Raises `FormatError`."""
        self._left -= 1
        if depth > MAX_DEPTH or self._left < 0:
            raise FormatError(
                "the protobuf message is nested too deeply"
                if depth > MAX_DEPTH
                else "the object contains too many protobuf messages",
                offset=start,
            )
        out = plan.template.copy()
        steps = plan.steps
        position = start
        try:
            while position < end:
                tag = data[position]
                position += 1
                if tag >= 0x80:  # Two-byte tags are common, so decode them inline.
                    more = data[position]
                    if more < 0x80:
                        tag, position = tag & 0x7F | more << 7, position + 1
                    else:
                        tag, position = read_varint(data, position - 1, end)
                step = steps.get(tag)
                if step is None:
                    position = self._skip(plan, tag, data, position, end)
                    continue
                kind, name, how = step
                if kind == _DOUBLE_KIND:
                    position = self._double(out, step, data, position, end)
                    continue
                size = data[position]
                position += 1
                if size >= 0x80:
                    more = data[position]
                    if more < 0x80:
                        size, position = size & 0x7F | more << 7, position + 1
                    else:
                        size, position = read_varint(data, position - 1, end)
                if kind < _TEXT:  # The field is a varint, so `size` holds its value.
                    if kind >= _INT_LIST:
                        _list(out, name).append(_number(size, how))
                    elif kind >= _BOOL:
                        if size or kind == _BOOL:
                            out[name] = size != 0
                    elif size or kind == _INT:
                        out[name] = size if size < 0x80000000 else _number(size, how)
                    continue
                stop = position + size
                if stop > end:
                    raise FormatError(f"{plan.message}.{name} extends past the end of its message", offset=position)
                if kind <= _TEXT_IF_SET:
                    if size or kind == _TEXT:
                        try:
                            out[name] = data[position:stop].decode()
                        except UnicodeDecodeError:
                            out[name] = self._damaged_text(plan, name, data[position:stop])
                elif kind == _MESSAGE:
                    out[name] = self.read(how, data, position, stop, depth + 1)
                elif kind == _MESSAGE_LIST:
                    item = self.read(how, data, position, stop, depth + 1)
                    found = out.get(name)
                    if found is None:
                        out[name] = [item]
                    else:
                        found.append(item)
                elif kind == _TEXT_MAP:
                    self._text_entry(out, plan, name, data, position, stop)
                elif kind == _TEXT_LIST:
                    text = self._text(plan, name, data[position:stop])
                    found = out.get(name)
                    if found is None:
                        out[name] = [text]
                    else:
                        found.append(text)
                elif kind == _VALUE:
                    out[name] = how(data, position, stop)
                elif kind == _VALUE_IF_SET:
                    value = how(data, position, stop)
                    if value or (value == 0 and value is not False):
                        out[name] = value
                elif kind == _VALUE_LIST:
                    _list(out, name).append(how(data, position, stop))
                elif kind in _MAPS:
                    self._entry(out, plan, step, data, position, stop, depth)
                elif kind == _INLINE:
                    out.update(self.read(how, data, position, stop, depth + 1))
                elif kind == _MESSAGE_IF_SET:
                    if size:
                        out[name] = self.read(how, data, position, stop, depth + 1)
                else:
                    _list(out, name).extend(_packed(data, position, stop, how))
                position = stop
        except IndexError as problem:
            raise FormatError(f"{plan.message} is truncated", offset=end) from problem
        if position > end:
            raise FormatError(f"{plan.message} exceeds its declared size", offset=end)
        for name, struct_plan, is_inline in plan.structs:
            if is_inline:
                for key, value in self.read(struct_plan, b"", 0, 0, depth + 1).items():
                    out.setdefault(key, value)
            elif name not in out:
                out[name] = self.read(struct_plan, b"", 0, 0, depth + 1)
        return out if plan.finish is None else plan.finish(out)

    def _skip(self, plan: MessagePlan, tag: int, data: bytes, position: int, end: int) -> int:
        """Skip a field that the decoding plan does not list, and return the position after it."""
        number, wire = tag >> 3, tag & 7
        if not number or number > 0x1FFFFFFF:
            raise FormatError("a protobuf field has an invalid number", offset=position)
        if number in plan.numbers:
            raise FormatError(f"field {number} of {plan.message} has the wrong wire type, {wire}", offset=position)
        self.note(f"field {number} of {plan.message} is unknown")
        if wire == protowire.VARINT:
            return read_varint(data, position, end)[1]
        if wire == protowire.BYTES:
            size, position = read_varint(data, position, end)
        elif wire in (protowire.FIXED32, protowire.FIXED64):
            size = 4 if wire == protowire.FIXED32 else 8
        else:
            raise FormatError(f"Kubernetes does not use the protobuf wire type {wire}", offset=position)
        if size > end - position:
            raise FormatError("field extends past the end of its message", offset=position)
        return position + size

    def _entry(
        self, out: dict[str, Any], plan: MessagePlan, step: FieldStep, data: bytes, start: int, end: int, depth: int
    ) -> None:
        """Decode one map entry, in which field 1 is the key and field 2 is the value. A missing field is treated as empty."""
        kind, name, how = step
        key, value_at = "", (0, 0)
        for number, at, stop in _field_spans(data, start, end):
            if number == 1:
                key = self._text(plan, name, data[at:stop])
            elif number == 2:
                value_at = (at, stop)
        value = self.read(how, data, *value_at, depth + 1) if kind == _MESSAGE_MAP else how(data, *value_at)
        found = out.get(name)
        if found is None:
            out[name] = {key: value}
        else:
            found[key] = value

    def _text_entry(self, out: dict[str, Any], plan: MessagePlan, name: str, data: bytes, start: int, end: int) -> None:
        key_end = start + 2 + data[start + 1] if end - start > 3 else end
        # Fast path for the common case of a short key followed by a short value.
        if key_end + 1 < end and data[start] == 0x0A and data[start + 1] < 0x80 and data[key_end] == 0x12:
            value_start = key_end + 2
            if data[key_end + 1] < 0x80 and value_start + data[key_end + 1] == end:
                key = self._text(plan, name, data[start + 2 : key_end])
                value = self._text(plan, name, data[value_start:end])
                found = out.get(name)
                if found is None:
                    out[name] = {key: value}
                else:
                    found[key] = value
                return
        self._entry(out, plan, FieldStep(StepKind.VALUE_MAP, name, _plain_text), data, start, end, 0)

    def _text(self, plan: MessagePlan, name: str, data: bytes) -> str:
        try:
            return data.decode()
        except UnicodeDecodeError:
            return self._damaged_text(plan, name, data)

    def _damaged_text(self, plan: MessagePlan, name: str, data: bytes) -> str:
        self.note(f"{plan.message}.{name} is not valid UTF-8")
        return data.decode("utf-8", "replace")

    def _double(self, out: dict[str, Any], step: FieldStep, data: bytes, start: int, end: int) -> int:
        """Decode the double at `start` into `out` and return the position after it."""
        if start + 8 > end:
            raise FormatError(f"{step.name} is truncated", offset=end)
        number: float = _DOUBLE.unpack_from(data, start)[0]
        if number - number != 0:
            raise FormatError(f"{step.name} is infinite or NaN", offset=start)
        if number or step.how:
            out[step.name] = int(number) if number.is_integer() and abs(number) < 1e21 else number
        return start + 8

    def note(self, text: str) -> None:
        """Record a note, ignoring duplicates. At most 100 notes are kept, because a malicious object could produce
        arbitrarily many.
        """
        if len(self.notes) < 100:
            self.notes[text] = None


def _list(out: dict[str, Any], name: str) -> list[Any]:
    """Return the list for a repeated field, creating it on first use. The caller appends in place, because building a
    new list per element would be too slow.
    """
    found: list[Any] | None = out.get(name)
    if found is None:
        found = out[name] = []
    return found


def _number(value: int, bits: int) -> int | bool:
    if bits == 64:
        return protowire.signed64(value)
    return signed32(value) if bits == 32 else value != 0


def _plain_text(data: bytes, start: int, end: int) -> str:
    return data[start:end].decode("utf-8", "replace")


def _packed(data: bytes, position: int, end: int, bits: int) -> list[int]:
    found = []
    while position < end:
        value, position = read_varint(data, position, end)
        found.append(_number(value, bits))
    return found


def _field_spans(data: bytes, position: int, end: int) -> list[tuple[int, int, int]]:
    """Return (number, start, end) for each length-delimited field of a map entry."""
    found = []
    while position < end:
        tag, position = read_varint(data, position, end)
        if tag & 7 != protowire.BYTES:
            raise FormatError("a protobuf map entry has the wrong wire type", offset=position)
        size, position = read_varint(data, position, end)
        if size > end - position:
            raise FormatError("a protobuf map entry is truncated", offset=position)
        found.append((tag >> 3, position, position + size))
        position += size
    return found
