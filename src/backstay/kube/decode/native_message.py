"""Decodes messages with the Rust extension, which follows the same plans as `message` and returns the same objects.

The extension gives up on damage and on fields that the plans do not have; `message.MessageReader` then reads the object.
"""

from collections.abc import Callable
from typing import Any

from backstay.kube.decode import special_types
from backstay.kube.decode.plan import FieldStep, MessagePlan, StepKind
from backstay.kube.values import JsonObject
from backstay.runtime import native

_CONVERSIONS: dict[Callable[..., Any], int] = {
    special_types.text: 0,
    special_types.quantity: 1,
    special_types.int_or_string: 2,
    special_types.time: 3,
    special_types.micro_time: 4,
}
"""The conversions that the extension does itself, with the number that it uses for each."""
_JSON = 5


class NativeReader:
    """Reads messages by plans; each plan is passed to the extension on first use."""

    def __init__(self) -> None:
        self._decoder = native.extension.MessageDecoder()
        self._numbers: dict[MessagePlan, int] = {}
        self.value: Callable[[bytes], JsonObject | None] = self._decoder.value
        """The object in a stored value. None if its type was not passed to `remember`, or if `message` has to read the value."""

    def read(self, plan: MessagePlan, data: bytes, start: int, end: int) -> Any:
        """The JSON object of the message in data[start:end]; None if `message` has to read it."""
        number = self._numbers.get(plan)
        return self._decoder.read(data, start, end, self._learn(plan) if number is None else number)

    def remember(self, head: bytes, api_version: str, kind: str, plan: MessagePlan) -> None:
        """Make `value` read every value that begins with `head`, which is the magic and the type."""
        if plan.finish is None and not any(step.name in ("kind", "apiVersion") for step in plan.steps.values()):
            number = self._decoder.reserve()
            self._fill(number, plan, {"kind": kind, "apiVersion": api_version, **plan.template})
            self._decoder.remember(head, number)

    def _learn(self, plan: MessagePlan) -> int:
        known = self._numbers.get(plan)
        if known is not None:
            return known
        number = self._numbers[plan] = self._decoder.reserve()  # before the fields are added: a type may contain itself
        self._fill(number, plan, plan.template)
        return number

    def _fill(self, number: int, plan: MessagePlan, template: JsonObject) -> None:
        steps = [(tag, int(step.kind), step.name, *self._how(step)) for tag, step in plan.steps.items()]
        structs = [(name, self._learn(inner), is_inline) for name, inner, is_inline in plan.structs]
        self._decoder.fill(number, steps, template, structs, plan.finish)

    def _how(self, step: FieldStep) -> tuple[int, Callable[[bytes, int, int], Any] | None]:
        """How to read the field: a number (of a plan, of bits or of a conversion), and the Python function if one is needed."""
        if isinstance(step.how, MessagePlan):
            return self._learn(step.how), None
        if step.how is special_types.raw:
            return _JSON, step.how  # the extension calls the function for unusual JSON
        if callable(step.how):
            number = _CONVERSIONS.get(step.how)
            return (0, step.how) if number is None else (number, None)
        return (step.how or 0) if step.kind is not StepKind.DOUBLE else 0, None
