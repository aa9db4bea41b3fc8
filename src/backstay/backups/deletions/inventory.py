"""The namespaces and definitions in a running etcd. A look without a change transfers no key and no value."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from backstay.etcd.client import Client
from backstay.etcd.messages.results import KeyValue
from backstay.etcd.messages.transactions import prefix_end
from backstay.formats.deletion_timestamp import creation_time, is_terminating
from backstay.formats.kubernetes_storage import KUBERNETES_PREFIXES
from backstay.sources.live_history import as_stored

NAMESPACES = tuple(f"{prefix.decode()}namespaces/" for prefix in KUBERNETES_PREFIXES)
DEFINITIONS = tuple(
    f"{prefix.decode()}apiextensions.k8s.io/customresourcedefinitions/" for prefix in KUBERNETES_PREFIXES
)
LONG_AGO = 0.0
"""The time of a creation before the first look, if the value does not tell it. In doubt, a deletion is saved."""


class Item(NamedTuple):
    """A namespace or a definition. `created` is in seconds since 1970."""

    create_revision: int
    created: float
    is_terminating: bool


class Inventory(NamedTuple):
    """The `items` by their keys, at `revision`. This host has followed this history of etcd `since` a time."""

    cluster_id: int
    revision: int
    since: float
    items: Mapping[str, Item]

    def has_whole(self, key: str) -> bool:
        """Whether `key` exists, and its deletion has not begun."""
        return key in self.items and not self.items[key].is_terminating


def read_inventory(client: Client, last: Inventory | None, now: float) -> Inventory:
    """The present inventory. If etcd was emptied or restored after the `last` one, `since` is new. Raises the client's errors."""
    header = client.kv.range(NAMESPACES[0].encode(), count_only=True).header
    if last is not None and last.cluster_id == header.cluster_id and last.revision <= header.revision:
        items: dict[str, Item] = {}
        for directory in (*NAMESPACES, *DEFINITIONS):
            items |= _updated_items(client, directory, header.revision, last, now)
        if _birth_of_cluster(items) == _birth_of_cluster(last.items):
            return last._replace(revision=header.revision, items=items)
    return Inventory(
        cluster_id=header.cluster_id,
        revision=header.revision,
        since=now,
        items=dict(_first_items(client, header.revision)),
    )


def deleted_between(before: Inventory, after: Inventory) -> dict[str, Item]:
    """What was whole `before`, and is gone, terminating or created again `after`. A restore of etcd is no deletion."""
    if before.since != after.since:
        return {}
    deleted = {
        key: item for key, item in before.items.items() if not item.is_terminating and after.items.get(key) != item
    }
    never_seen_whole = {
        key: item for key, item in after.items.items() if item.is_terminating and key not in before.items
    }
    return deleted | never_seen_whole


def encode_inventory(inventory: Inventory) -> bytes:
    """The content of its file."""
    return json.dumps(inventory._asdict(), separators=(",", ":")).encode()


def decode_inventory(data: bytes) -> Inventory:
    """The reverse of `encode_inventory`. Raises `ValueError`, `TypeError`, `LookupError` or `AttributeError`."""
    value = json.loads(data)
    items = {key: Item(int(item[0]), float(item[1]), bool(item[2])) for key, item in value["items"].items()}
    return Inventory(
        cluster_id=int(value["cluster_id"]), revision=int(value["revision"]), since=float(value["since"]), items=items
    )


def _first_items(client: Client, revision: int) -> Iterator[tuple[str, Item]]:
    """The values of definitions are not read, because they can take a hundred megabytes."""
    for directory in (*NAMESPACES, *DEFINITIONS):
        for page in client.kv.range_pages(directory.encode(), revision=revision, keys_only=directory in DEFINITIONS):
            yield from ((_key_of(stored), _item_of(stored, LONG_AGO)) for stored in page.items)


def _updated_items(client: Client, directory: str, revision: int, last: Inventory, now: float) -> dict[str, Item]:
    start = directory.encode()
    end = prefix_end(start)
    items = {key: item for key, item in last.items.items() if key.startswith(directory)}

    def read(listed: KeyValue) -> Item:
        item = _item_of(client.kv.get(listed.key, revision=revision) or listed, now)
        known = items.get(_key_of(listed))
        if known is not None and known.create_revision == item.create_revision:
            return item._replace(created=known.created)
        return item

    changed = client.kv.range(
        start, range_end=end, revision=revision, min_mod_revision=last.revision + 1, keys_only=True
    )
    items |= {_key_of(listed): read(listed) for listed in changed.items}
    if changed.count == len(items):  # etcd counts the whole range, whatever the filter is
        return items
    every = client.kv.range(start, range_end=end, revision=revision, keys_only=True).items
    return {_key_of(listed): items.get(_key_of(listed)) or read(listed) for listed in every}


def _item_of(stored: KeyValue, first_seen: float) -> Item:
    return Item(
        create_revision=stored.create_revision,
        created=creation_time(stored.value) or first_seen,
        is_terminating=bool(is_terminating(as_stored(stored))),
    )


def _key_of(stored: KeyValue) -> str:
    return stored.key.decode(errors="backslashreplace")


def _birth_of_cluster(items: Mapping[str, Item]) -> list[Item | None]:
    """Nobody can delete kube-system through the API server."""
    return [items.get(f"{directory}kube-system") for directory in NAMESPACES]
