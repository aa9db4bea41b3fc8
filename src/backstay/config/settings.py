"""How a setting of backstay.toml is declared: as a field of the model, with the function that reads its value.

    watch: bool = field(default=True, metadata=setting(values.flag))

From this line follow the known keys, the required ones, and the schema of the Helm chart (`python -m tools.chart_schema`).
"""

import dataclasses
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

Reader = Callable[..., Any]
Schema = Mapping[str, Any]

_SCHEMAS: dict[Reader, Schema] = {}


class Setting(NamedTuple):
    """One key of a table. `read` converts its value, or raises `Wrong`."""

    read: Reader
    is_required: bool = False

    @property
    def schema(self) -> Schema:  # used by: tools/chart_schema.py
        """The JSON Schema of its values."""
        return _SCHEMAS[self.read]


def accepts[Function: Reader](schema: Schema) -> Callable[[Function], Function]:
    """Give a reader the JSON Schema of its values. The reader may refuse more than the schema does, but not less."""

    def register(read: Function) -> Function:
        _SCHEMAS[read] = schema
        return read

    return register


def setting(read: Reader) -> Mapping[str, Reader]:
    """The metadata of a field that is a setting."""
    return {"read": read}


def settings_of(model: type) -> dict[str, Setting]:
    """The settings among the fields of a dataclass. Those without a default are required."""
    return {
        field.name: Setting(field.metadata["read"], is_required=field.default is dataclasses.MISSING)
        for field in dataclasses.fields(model)
        if "read" in field.metadata
    }
