"""Decodes protobuf messages with the Rust extension, which uses the same plans as the `message` module and returns the
same objects.

If the input is corrupt or contains fields that are not in the plan, decoding falls back to `message.MessageReader`.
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
"""The conversion functions that the Rust extension implements natively, mapped to their numeric IDs."""
_JSON = 5


class NativeReader:
    """Decodes messages with the Rust extension. Each plan is registered with the extension on first use."""

    def __init__(self) -> None:
        self._decoder = native.extension.MessageDecoder()
        self._numbers: dict[MessagePlan, int] = {}
        self.value: Callable[[bytes], JsonObject | None] = self._decoder.value
        """Decodes a stored value. Returns None if its type was not registered with `remember` or the Python decoder is
        required.
        """

    def read(self, plan: MessagePlan, data: bytes, start: int, end: int) -> Any:
        """Decode the message in `data[start:end]`, or return None if the Python decoder is required."""
        number = self._numbers.get(plan)
        return self._decoder.read(data, start, end, self._learn(plan) if number is None else number)

    def remember(self, head: bytes, api_version: str, kind: str, plan: MessagePlan) -> None:
        """Register a type for decoding with the `value` method. `head` is the prefix of the type's stored values: the
        magic bytes and the type metadata.

        Types that need post-processing, or that have their own `kind` or `apiVersion` field, are not registered.
        """
        if plan.finish is None and not any(step.name in ("kind", "apiVersion") for step in plan.steps.values()):
            number = self._decoder.reserve()
            self._fill(number, plan, {"kind": kind, "apiVersion": api_version, **plan.template})
            self._decoder.remember(head, number)

    def _learn(self, plan: MessagePlan) -> int:
        known = self._numbers.get(plan)
        if known is not None:
            return known
        # A message type may contain itself, so register its decoding plan before adding the fields.
        number = self._numbers[plan] = self._decoder.reserve()
        self._fill(number, plan, plan.template)
        return number

    def _fill(self, number: int, plan: MessagePlan, template: JsonObject) -> None:
        steps = [(tag, int(step.kind), step.name, *self._how(step)) for tag, step in plan.steps.items()]
        structs = [(name, self._learn(inner), is_inline) for name, inner, is_inline in plan.structs]
        self._decoder.fill(number, steps, template, structs, plan.finish)

    def _how(self, step: FieldStep) -> tuple[int, Callable[[bytes, int, int], Any] | None]:
        """Return the parameter that the Rust extension needs to decode a field, and a Python conversion function if one
        is needed. The parameter is a plan ID, a bit width or a conversion ID.
        """
        if isinstance(step.how, MessagePlan):
            return self._learn(step.how), None
        if step.how is special_types.raw:
            return _JSON, step.how  # The extension falls back to the Python function for unusual JSON.
        if callable(step.how):
            number = _CONVERSIONS.get(step.how)
            return (0, step.how) if number is None else (number, None)
        return (step.how or 0) if step.kind is not StepKind.DOUBLE else 0, None
