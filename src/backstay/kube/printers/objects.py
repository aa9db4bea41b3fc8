"""How `kubectl get` prepares objects for printing: managed fields are hidden, several objects become one list."""

from collections.abc import Callable, Iterable, Iterator

from backstay.kube.values import JsonObject


def without_managed_fields(item: JsonObject) -> JsonObject:
    """`item` without `metadata.managedFields`; `item` itself stays unchanged."""
    metadata = item.get("metadata")
    if not isinstance(metadata, dict) or "managedFields" not in metadata:
        return item
    return {**item, "metadata": {name: value for name, value in metadata.items() if name != "managedFields"}}


def as_list(items: Iterable[JsonObject]) -> JsonObject:
    """The List that `kubectl` prints for several objects."""
    return {"apiVersion": "v1", "items": list(items), "kind": "List", "metadata": {"resourceVersion": ""}}


def list_in_parts(items: Iterable[JsonObject], write: Callable[[JsonObject], str], between: str) -> Iterator[str]:
    """The text of `write` for the List of `items`, item by item; `between` separates two items."""
    head, tail = write(as_list([{}])).split("{}", 1)
    head = head[: head.rindex("\n") + 1]
    is_empty = True
    for item in items:
        text = write(as_list([item]))
        yield (head if is_empty else between) + text[len(head) : len(text) - len(tail)]
        is_empty = False
    yield write(as_list([])) if is_empty else tail
