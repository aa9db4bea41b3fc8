"""The response formats that a client can request with the `Accept` header: full objects, a table, or metadata only."""

from collections.abc import Sequence
from datetime import datetime
from enum import Enum
from http import HTTPStatus

from backstay.kube.objects import Objects
from backstay.kube.printers.column_selection import section_of
from backstay.kube.printers.columns import Cell, Column, Context
from backstay.kube.printers.tables import UNREADABLE, row_of
from backstay.kube.read_only_api import events
from backstay.kube.read_only_api.discovery import ServedType
from backstay.kube.read_only_api.status import Failure
from backstay.kube.safe_access import mapping
from backstay.kube.values import JsonObject, KubernetesObject

_META = "meta.k8s.io/v1"
_METADATA = "PartialObjectMetadata"
_JSON = ("application/json", "application/*", "*/*", "")


class Form(Enum):
    """A response format. The value is the `as` parameter of the `Accept` header."""

    WHOLE = ""
    TABLE = "Table"
    METADATA = _METADATA


def form_of(accept: str) -> Form:
    """Return the first supported format in an `Accept` header, or raise `Failure` if there is none."""
    for offer in accept.split(","):
        media_type, *rest = (part.strip() for part in offer.split(";"))
        parameters = dict(part.partition("=")[::2] for part in rest)
        name = parameters.get("as", "").removesuffix("List")
        if media_type in _JSON and parameters.get("v", "v1") == "v1" and name in (form.value for form in Form):
            return Form(name)
    raise Failure(HTTPStatus.NOT_ACCEPTABLE, "only application/json is served")


class Representation:
    """A renderer for objects of one type in one response format.

    `include` is the `includeObject` setting for table rows: `None`, `Metadata` or `Object`.
    """

    def __init__(self, form: Form, served: ServedType, objects: Objects, now: datetime, include: str) -> None:
        self._form, self._served, self._objects = form, served, objects
        self._context, self._include = Context(now), include

    def single(self, found: KubernetesObject) -> JsonObject:
        """Render one decoded object for a get response or a watch event."""
        assert found.json is not None
        if self._form is Form.TABLE:
            return self._table([found], {"resourceVersion": str(found.mod_revision)}, is_single=True)
        return self._item(found.json)

    def listed(self, found: Sequence[KubernetesObject], metadata: JsonObject) -> JsonObject:
        """Render a list response. Objects that cannot be decoded are included only in the table format."""
        if self._form is Form.TABLE:
            return self._table(found, metadata)
        head = self.without_content(metadata)
        items = [self._item(each.json) for each in found if each.json is not None]
        return {**head, "kind": f"{head['kind']}List", "items": items}

    def without_content(self, metadata: JsonObject) -> JsonObject:
        """Return an object that has only type information and `metadata`, as used for watch bookmarks."""
        if self._form is Form.WHOLE:
            return {"kind": self._served.resource.kind, "apiVersion": self._served.api_version, "metadata": metadata}
        return {"kind": self._form.value, "apiVersion": _META, "metadata": metadata}

    def _item(self, json: JsonObject) -> JsonObject:
        return self._whole(json) if self._form is Form.WHOLE else _metadata_of(json)

    def _whole(self, json: JsonObject) -> JsonObject:
        return events.from_core(json) if self._served.resource.group == events.GROUP else json

    def _table(self, found: Sequence[KubernetesObject], metadata: JsonObject, *, is_single: bool = False) -> JsonObject:
        section = section_of(self._served.stored.resource, found, self._objects, is_single=is_single)
        rows = [(row_of(section.columns, item, self._context), item) for item in section.items]
        return {
            **self.without_content(metadata),
            "columnDefinitions": [
                _definition(column, [cells[index] for cells, _ in rows]) for index, column in enumerate(section.columns)
            ],
            "rows": [{"cells": cells, "object": self._included(item)} for cells, item in rows],
        }

    def _included(self, item: JsonObject) -> JsonObject | None:
        if self._include == "None":
            return None
        return self._whole(item) if self._include == "Object" and UNREADABLE not in item else _metadata_of(item)


def _metadata_of(json: JsonObject) -> JsonObject:
    return {"kind": _METADATA, "apiVersion": _META, "metadata": mapping(json, "metadata")}


def _definition(column: Column, cells: list[Cell]) -> JsonObject:
    is_integer = bool(cells) and all(type(cell) is int for cell in cells)
    return {
        "name": column.title,
        "type": "integer" if is_integer else "string",
        "format": "name" if column.is_name else "",
        "description": "",
        "priority": int(column.wide),
    }
