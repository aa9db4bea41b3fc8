"""Declares most backstay.toml settings as dataclass fields, each with a function that parses its value.

    watch: bool = field(default=True, metadata=setting(values.flag))

The known keys, most required keys and the Helm chart's schema (`python -m tools.chart_schema`) are derived from the
declared settings.
"""

import dataclasses
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

Reader = Callable[..., Any]
Schema = Mapping[str, Any]

_SCHEMAS: dict[Reader, Schema] = {}


class Setting(NamedTuple):
    """A setting in a configuration table. `read` converts its value and may raise `Wrong` or `Wrongs`."""

    read: Reader
    is_required: bool = False

    @property
    def schema(self) -> Schema:  # used by: tools/chart_schema.py
        """The JSON Schema for the setting's value."""
        return _SCHEMAS[self.read]


def accepts[Function: Reader](schema: Schema) -> Callable[[Function], Function]:
    """Return a decorator that registers the JSON Schema for a value parser. The parser may be stricter than the schema,
    but not more lenient.
    """

    def register(read: Function) -> Function:
        _SCHEMAS[read] = schema
        return read

    return register


def setting(read: Reader) -> Mapping[str, Reader]:
    """Return the dataclass field metadata that declares a setting parsed by `read`."""
    return {"read": read}


def settings_of(model: type) -> dict[str, Setting]:
    """Return the settings declared by a dataclass's fields. Fields without a default are required."""
    return {
        field.name: Setting(field.metadata["read"], is_required=field.default is dataclasses.MISSING)
        for field in dataclasses.fields(model)
        if "read" in field.metadata
    }
