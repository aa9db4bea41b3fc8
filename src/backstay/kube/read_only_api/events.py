"""The `events.k8s.io` API group, which exposes the core group's Events with some fields renamed."""

from backstay.kube.printers.field_selectors import FieldSelector
from backstay.kube.values import JsonObject

GROUP = "events.k8s.io"
_RENAMED = {
    "involvedObject": "regarding",
    "message": "note",
    "reportingComponent": "reportingController",
    "source": "deprecatedSource",
    "firstTimestamp": "deprecatedFirstTimestamp",
    "lastTimestamp": "deprecatedLastTimestamp",
    "count": "deprecatedCount",
}
_IN_CORE = {new: old for old, new in _RENAMED.items()}


def from_core(event: JsonObject) -> JsonObject:
    """Convert a core Event to `events.k8s.io/v1`."""
    renamed = {_RENAMED.get(name, name): value for name, value in event.items() if value != ""}
    return {**renamed, "apiVersion": f"{GROUP}/v1"}


def core_selector(selector: FieldSelector) -> FieldSelector:
    """Translate the field names in an `events.k8s.io` field selector to those of core Events."""
    terms = []
    for term in selector.terms:
        first, dot, rest = term.path.partition(".")
        terms.append(term._replace(path=_IN_CORE.get(first, first) + dot + rest))
    return FieldSelector(tuple(terms))
