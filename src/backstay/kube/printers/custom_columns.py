"""Print tables with user-defined columns, as in `-o custom-columns=NAME:.metadata.name,IMAGE:.spec.containers[*].image`."""

from collections.abc import Iterable
from typing import NamedTuple

from backstay.errors import FormatError
from backstay.kube.printers.jsonpath import Template, go_text, read_template, relaxed
from backstay.kube.printers.tables import Arrange, in_memory
from backstay.kube.printers.tabwriter import visible
from backstay.kube.values import JsonObject


class CustomColumn(NamedTuple):
    """A user-defined column: a heading and the JSONPath that selects its values."""

    title: str
    template: Template


def read_custom_columns(line: str) -> tuple[CustomColumn, ...]:
    """Parse a `custom-columns` specification, or raise `FormatError` if it is invalid."""
    columns = []
    for element in line.split(","):
        title, colon, path = element.partition(":")
        if not colon or not title or not path:
            raise FormatError(
                f"{element!r} is not a valid column specification", offset=0, why="the expected format is HEADING:PATH"
            )
        columns.append(CustomColumn(title, read_template(relaxed(path))))
    return tuple(columns)


def draw_custom_columns(
    columns: tuple[CustomColumn, ...],
    items: Iterable[JsonObject],
    *,
    headers: bool = True,
    arrange: Arrange = in_memory,
) -> Iterable[str]:
    """Render the table as chunks of text. A cell shows `<none>` if its path does not match anything."""
    heading = ([column.title for column in columns],) if headers else ()
    return arrange(heading, ((item, [_cell(column.template, item) for column in columns]) for item in items))


def _cell(template: Template, item: JsonObject) -> str:
    found = [go_text(value) for values in template.find(item) for value in values]
    return visible(",".join(found)) if found else "<none>"
