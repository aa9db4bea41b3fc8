"""Table columns for custom resources, built from the `additionalPrinterColumns` of their CRD."""

from typing import Any

from backstay.errors import FormatError
from backstay.kube.printers.ages import age, moment_of
from backstay.kube.printers.columns import AGE, NAME, Cell, Column, Context, items, number, text
from backstay.kube.printers.jsonpath import Template, read_template, value_text
from backstay.kube.values import JsonObject


def custom_columns(definition: JsonObject | None, version: str) -> tuple[Column, ...]:
    """Return the columns that a CRD defines for `version`, defaulting to name and age."""
    for entry in items(definition, "spec", "versions"):
        if entry.get("name") == version:
            columns = tuple(_column(column) for column in items(entry, "additionalPrinterColumns"))
            return (NAME, *columns) if columns else (NAME, AGE)
    return (NAME, AGE)


def _column(column: JsonObject) -> Column:
    path, kind = text(column, "jsonPath"), text(column, "type")
    try:
        template = read_template(f"{{{path}}}")
    except FormatError:
        # The API server would reject this path, but an invalid CRD must not prevent its objects from being listed.
        return Column(text(column, "name"), lambda _item, _context: None)

    def cell(item: JsonObject, context: Context) -> Cell:
        return _cell(template, kind, item, context)

    return Column(text(column, "name"), cell, wide=number(column, "priority") != 0)


def _cell(template: Template, kind: str, item: JsonObject, context: Context) -> Cell:
    try:
        found = template.find(item)
    except FormatError:
        return None
    if not found or not found[0]:
        return None
    value: Any = found[0][0]
    if kind == "string":
        return "<no value>" if value is None else value_text(value)
    if kind == "date" and isinstance(value, str):
        return "<invalid>" if moment_of(value) is None else age(value, context.now)
    if kind == "boolean" and isinstance(value, bool):
        return value
    if isinstance(value, int | float) and not isinstance(value, bool):
        if kind == "integer":
            return int(value)
        if kind == "number":
            # The API server sends cells as JSON, so a float with no fractional part is displayed as an integer.
            return int(value) if abs(value) < 1 << 63 and value == int(value) else float(value)
    return None
