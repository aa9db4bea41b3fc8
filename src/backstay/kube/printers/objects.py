"""Prepare objects for printing as `kubectl get` does, by hiding `managedFields` and wrapping multiple objects in a List."""

from collections.abc import Callable, Iterable, Iterator

from backstay.kube.values import JsonObject


def without_managed_fields(item: JsonObject) -> JsonObject:
    """Return `item` without `metadata.managedFields`. The argument is not modified."""
    metadata = item.get("metadata")
    if not isinstance(metadata, dict) or "managedFields" not in metadata:
        return item
    return {**item, "metadata": {name: value for name, value in metadata.items() if name != "managedFields"}}


def as_list(items: Iterable[JsonObject]) -> JsonObject:
    """Wrap objects in the `List` that kubectl prints for multiple results."""
    return {"apiVersion": "v1", "items": list(items), "kind": "List", "metadata": {"resourceVersion": ""}}


def list_in_parts(items: Iterable[JsonObject], write: Callable[[JsonObject], str], between: str) -> Iterator[str]:
    """Serialise a List of `items` incrementally with `write`, yielding one chunk per item. `between` is the separator
    between items.
    """
    head, tail = write(as_list([{}])).split("{}", 1)
    head = head[: head.rindex("\n") + 1]
    is_empty = True
    for item in items:
        text = write(as_list([item]))
        yield (head if is_empty else between) + text[len(head) : len(text) - len(tail)]
        is_empty = False
    yield write(as_list([])) if is_empty else tail
