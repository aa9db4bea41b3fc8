"""Track the namespaces and CRDs in a running etcd, normally by applying the changes since the last check. A full
listing is needed only on the first check, after changes were missed, or if the tracked list no longer matches etcd.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from backstay.formats.deletion_timestamp import creation_time, is_terminating
from backstay.formats.kubernetes_storage import KUBERNETES_PREFIXES
lazy from backstay.backups.deletions.changes import Change
lazy from backstay.etcd.client import Client
lazy from backstay.etcd.messages.results import Header, KeyValue
lazy from backstay.etcd.messages.transactions import prefix_end
lazy from backstay.sources.live_history import as_stored

NAMESPACES = tuple(f"{prefix.decode()}namespaces/" for prefix in KUBERNETES_PREFIXES)
DEFINITIONS = tuple(
    f"{prefix.decode()}apiextensions.k8s.io/customresourcedefinitions/" for prefix in KUBERNETES_PREFIXES
)
LONG_AGO = 0.0
"""The fallback creation time for an object that already existed at the first check and has no readable timestamp. The
object is assumed to be old, so that deleting it triggers a backup.
"""


class Item(NamedTuple):
    """A namespace or CRD. `created` is a Unix timestamp."""

    create_revision: int
    created: float
    is_terminating: bool


class Inventory(NamedTuple):
    """The namespaces and CRDs that exist at `revision`, keyed by etcd key. `since` is the time at which this host
    started tracking etcd's current revision history.
    """

    cluster_id: int
    revision: int
    since: float
    items: Mapping[str, Item]

    def has_whole(self, key: str) -> bool:
        """Check whether `key` exists and is not terminating."""
        return key in self.items and not self.items[key].is_terminating


def present_header(client: Client) -> Header:
    """Return a response header with the cluster ID and current revision. Client errors are propagated."""
    return client.kv.range(NAMESPACES[0].encode(), count_only=True).header


def read_inventory(
    client: Client, header: Header, last: Inventory | None, changes: Sequence[Change] | None, now: float
) -> Inventory:
    """Return the inventory of namespaces and CRDs at the revision in `header`.

    `last` is the previous inventory. `changes` lists the changes since then, or is None if some were missed. If the
    cluster has changed or its revision has decreased, tracking starts again and the `since` time is reset. Client
    errors are propagated.
    """
    if last is not None and last.cluster_id == header.cluster_id and last.revision <= header.revision:
        items: dict[str, Item] = {}
        for directory in (*NAMESPACES, *DEFINITIONS):
            items |= _updated_items(client, directory, header.revision, last, changes, now)
        if _birth_of_cluster(items) == _birth_of_cluster(last.items):
            return last._replace(revision=header.revision, items=items)
    return Inventory(
        cluster_id=header.cluster_id,
        revision=header.revision,
        since=now,
        items=dict(_first_items(client, header.revision)),
    )


def deleted_between(before: Inventory, after: Inventory) -> dict[str, Item]:
    """Return the items that were deleted, started terminating or were recreated between `before` and `after`. An etcd
    restore normally does not count.
    """
    if before.since != after.since:
        return {}
    deleted = {
        key: item
        for key, item in before.items.items()
        if not item.is_terminating and after.items.get(key) != item
        if key not in after.items or after.items[key].create_revision >= item.create_revision
    }
    never_seen_whole = {
        key: item for key, item in after.items.items() if item.is_terminating and key not in before.items
    }
    return deleted | never_seen_whole


def encode_inventory(inventory: Inventory) -> bytes:
    """Serialise the inventory to JSON."""
    return json.dumps(inventory._asdict(), separators=(",", ":")).encode()


def decode_inventory(data: bytes) -> Inventory:
    """Parse the output of `encode_inventory`. Raises `ValueError`, `TypeError`, `LookupError` or `AttributeError` if
    the data is invalid.
    """
    value = json.loads(data)
    items = {key: Item(int(item[0]), float(item[1]), bool(item[2])) for key, item in value["items"].items()}
    return Inventory(
        cluster_id=int(value["cluster_id"]), revision=int(value["revision"]), since=float(value["since"]), items=items
    )


def _first_items(client: Client, revision: int) -> Iterator[tuple[str, Item]]:
    """List all namespaces and CRDs. CRD values are not read because they can total a hundred megabytes."""
    for directory in (*NAMESPACES, *DEFINITIONS):
        for page in client.kv.range_pages(directory.encode(), revision=revision, keys_only=directory in DEFINITIONS):
            yield from ((_key_of(stored), _item_of(stored, LONG_AGO)) for stored in page.items)


def _updated_items(
    client: Client, directory: str, revision: int, last: Inventory, changes: Sequence[Change] | None, now: float
) -> dict[str, Item]:
    start = directory.encode()
    known = {key: item for key, item in last.items.items() if key.startswith(directory)}

    def read(keys: Iterable[bytes]) -> Iterator[tuple[str, Item]]:
        for stored in filter(None, (client.kv.get(key, revision=revision) for key in keys)):
            item = _item_of(stored, now)
            if is_known(stored):
                item = item._replace(created=known[_key_of(stored)].created)
            yield _key_of(stored), item

    def is_known(stored: KeyValue) -> bool:
        return _key_of(stored) in known and known[_key_of(stored)].create_revision == stored.create_revision

    if changes is not None:
        changed = {change.key for change in changes if change.key.startswith(start)}
        items = {key: item for key, item in known.items() if key.encode() not in changed} | dict(read(changed))
        # Compare the result with etcd's key count to detect a restore. The revision alone is not enough, because a
        # restored etcd may already be past the last revision that this host saw. Counting does not read any values.
        if client.kv.range(start, range_end=prefix_end(start), revision=revision, count_only=True).count == len(items):
            return items
    listed = [one for page in client.kv.range_pages(start, revision=revision, keys_only=True) for one in page.items]
    unchanged = (_key_of(one) for one in listed if is_known(one) and one.mod_revision <= last.revision)
    # Read the objects that were terminating again. A restore may have brought them back with their old revisions, which
    # would make them look unchanged.
    items = {key: known[key] for key in unchanged if not known[key].is_terminating}
    return items | dict(read(one.key for one in listed if _key_of(one) not in items))


def _item_of(stored: KeyValue, first_seen: float) -> Item:
    return Item(
        create_revision=stored.create_revision,
        created=creation_time(stored.value) or first_seen,
        is_terminating=bool(is_terminating(as_stored(stored))),
    )


def _key_of(stored: KeyValue) -> str:
    return stored.key.decode(errors="backslashreplace")


def _birth_of_cluster(items: Mapping[str, Item]) -> list[Item | None]:
    """Return the kube-system namespace entries, which identify the cluster because the API server does not allow them
    to be deleted.
    """
    return [items.get(f"{directory}kube-system") for directory in NAMESPACES]
