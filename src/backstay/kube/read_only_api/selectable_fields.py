"""Refuses a field selector with a field that its type does not have. The answer would be an empty list, which looks true."""

from collections.abc import Sequence
from http import HTTPStatus

from backstay.kube.objects import Choice, Objects
from backstay.kube.printers.columns import part
from backstay.kube.printers.field_selectors import FieldSelector
from backstay.kube.read_only_api.discovery import ServedType
from backstay.kube.read_only_api.status import Failure
from backstay.kube.redaction import redact
from backstay.kube.release import Release
from backstay.kube.safe_access import mappings, text
from backstay.kube.schema import message_name, shipped_table


def require_fields(selector: FieldSelector, served: ServedType, objects: Objects) -> None:
    """Raise `Failure`, in the words of an API server, unless the type's schema or one of its objects has each field."""
    message = message_name(served.api_version, served.resource.kind)
    for term in selector.terms:
        path = term.places[0]
        if term.path in ("metadata.name", "metadata.namespace") or _has_field(message, path, objects.release):
            continue
        if f".{term.path}" in _declared_fields(served, objects):
            continue
        if all(part(redact(obj).json, *path) is None for obj in objects.objects(Choice(served.resource))):
            raise Failure(HTTPStatus.BAD_REQUEST, f"field label not supported: {term.path}")


def _has_field(name: str, path: Sequence[str], release: Release) -> bool:
    message = shipped_table().find(name)
    if message is None or not path:
        return message is None and not path
    fields = (field for field in message.fields(release) if field.json == path[0] and not field.is_repeated)
    return any(len(path) == 2 if field.is_map else _has_field(field.type, path[1:], release) for field in fields)


def _declared_fields(served: ServedType, objects: Objects) -> list[str]:
    definition = objects.get(objects.find("customresourcedefinitions"), served.resource.group_resource)
    versions = mappings(definition.json, "spec", "versions") if definition is not None else ()
    return [text(field, "jsonPath") for version in versions for field in mappings(version, "selectableFields")]
