"""Converts CustomResourceDefinitions (CRDs) to the form that API servers return, and lists the resources that they
define.

Every release up to 1.37 stores CRDs as v1beta1 JSON, in which several versions can share one schema, but serves them as
v1. In v1beta1, the schema, subresources and columns are each specified either at the top level or per version, never
both.

    stored v1beta1                                          served v1
    spec.validation                                         spec.versions[*].schema
    spec.subresources, additionalPrinterColumns, ...        spec.versions[*].subresources, ...
    spec.additionalPrinterColumns[].JSONPath                jsonPath
    spec.conversion.webhookClientConfig                     spec.conversion.webhook.clientConfig
    spec.preserveUnknownFields absent                       true; false is omitted
    spec.version                                            omitted; used as the only version if spec.versions is empty
"""

from collections.abc import Iterable, Iterator
from typing import Any, TypeGuard

from backstay.kube.resources import Resource
from backstay.kube.values import JsonObject

GROUP = "apiextensions.k8s.io"
KIND = "CustomResourceDefinition"
V1 = f"{GROUP}/v1"
V1BETA1 = f"{GROUP}/v1beta1"

_PER_VERSION = ("subresources", "selectableFields")


def is_v1beta1(value: JsonObject) -> bool:
    """Check whether `value` is a CRD in its stored v1beta1 form."""
    return value.get("apiVersion") == V1BETA1 and value.get("kind") == KIND


def as_v1(value: JsonObject) -> JsonObject:
    """Convert a stored CRD to v1. Malformed parts do not raise an error."""
    spec = value.get("spec")
    if not isinstance(spec, dict):
        return {**value, "apiVersion": V1}
    spec = dict(spec)
    version = spec.pop("version", None)
    versions = spec.get("versions")
    if not versions and version:
        versions = [{"name": version, "served": True, "storage": True}]
    validation = spec.pop("validation", None)
    columns = spec.pop("additionalPrinterColumns", None)
    shared = {name: spec.pop(name) for name in _PER_VERSION if name in spec}
    if isinstance(versions, list):
        spec["versions"] = [_version(entry, validation, columns, shared) for entry in versions]
    if isinstance(spec.get("conversion"), dict):
        spec["conversion"] = _conversion(spec["conversion"])
    if spec.get("preserveUnknownFields", True) is False:
        spec.pop("preserveUnknownFields")
    else:
        spec["preserveUnknownFields"] = True
    return {**value, "apiVersion": V1, "spec": spec}


def _version(value: Any, validation: Any, columns: Any, shared: dict[str, Any]) -> Any:
    if not isinstance(value, dict):
        return value
    version = dict(value)
    if validation is not None:
        version.setdefault("schema", validation)
    if columns is not None:
        version.setdefault("additionalPrinterColumns", columns)
    for name, part in shared.items():
        version.setdefault(name, part)
    if isinstance(version.get("additionalPrinterColumns"), list):
        version["additionalPrinterColumns"] = [_column(column) for column in version["additionalPrinterColumns"]]
    return version


def _column(value: Any) -> Any:
    if not isinstance(value, dict):
        return value
    return {"jsonPath" if name == "JSONPath" else name: element for name, element in value.items()}


def _conversion(value: JsonObject) -> JsonObject:
    conversion = dict(value)
    client = conversion.pop("webhookClientConfig", None)
    versions = conversion.pop("conversionReviewVersions", None)
    if client is not None or (versions is not None and conversion.get("strategy") == "Webhook"):
        webhook: JsonObject = {}
        if client is not None:
            webhook["clientConfig"] = client
        webhook["conversionReviewVersions"] = versions
        conversion["webhook"] = webhook
    return conversion


def resources_of(definitions: Iterable[JsonObject]) -> Iterator[Resource]:
    """Yield the resource that each CRD defines, accepting both the stored and the served form. CRDs without a valid
    name are skipped.
    """
    for definition in definitions:
        spec = definition.get("spec")
        names = spec.get("names") if isinstance(spec, dict) else None
        if not isinstance(spec, dict) or not isinstance(names, dict):
            continue
        group, plural, kind = spec.get("group"), names.get("plural"), names.get("kind")
        if not (_is_name(group) and "." in group and _is_name(plural) and isinstance(kind, str)):
            # A custom group must contain a dot; otherwise, its etcd keys could collide with a built-in resource.
            continue
        singular = names.get("singular")
        yield Resource(
            group,
            plural,
            kind,
            spec.get("scope") != "Cluster",
            f"{group}/{plural}",
            _texts(names.get("shortNames")),
            singular if isinstance(singular, str) and singular else kind.lower(),
            is_custom=True,
            categories=_texts(names.get("categories")),
        )


def _is_name(value: object) -> TypeGuard[str]:
    return isinstance(value, str) and bool(value) and "/" not in value


def _texts(value: object) -> tuple[str, ...]:
    return tuple(element for element in value if isinstance(element, str)) if isinstance(value, list) else ()
