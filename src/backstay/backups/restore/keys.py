"""Implement `backstay restore-keys`, which restores individual keys to a running etcd while clients continue to write.

    steps = plan_keys(values, selections, client)        compares each key with the running etcd
    write_keys(steps, values, selections, client)        writes the keys in batched transactions

A transaction fails if any of its keys has changed since the plan was made, and is then retried without those keys.
Concurrent writes are therefore never overwritten, and running the command again skips the keys that have already been
restored.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass
from enum import Enum

from backstay import errors
from backstay.errors.suggest import OWN, advice, suggest
from backstay.etcd.client import Client
from backstay.etcd.messages.results import RangeResult
from backstay.etcd.messages.transactions import Compare, Operation
from backstay.formats.mvcc import KeyValue
from backstay.kube.keys import COMPACTION_KEY, PREFIXES
from backstay.sources import Selection, Source, key_text
from backstay.sources.live import LiveSource
from backstay.text.values import Revision

_BATCH_KEYS = 64
_BATCH_BYTES = 512 << 10
"""The approximate size limit of a transaction with several keys. By default, etcd allows 128 operations and 1.5 MiB per
request.
"""
_KUBERNETES = tuple(f"{prefix}/".encode() for prefix in PREFIXES)
_PROTOBUF, _ENCRYPTED = b"k8s\x00", b"k8s:enc:"

Values = Callable[[Selection], Iterable[KeyValue]]
"""A function that returns the values to restore for a selection, sorted by key."""


class KeyAction(Enum):
    """The action planned for a key. The values appear in the JSON output."""

    CREATE = "create"
    OVERWRITE = "overwrite"
    CONFLICT = "conflict"
    """The key has a different value in the cluster, which is not overwritten."""
    KEEP = "keep"
    """The key already has the same value in the cluster as in the source."""
    LEAVE = "leave"
    """The key is skipped because its lease has expired, which means that it was a lock or session that is no longer held."""


@dataclass(slots=True)
class KeyStep:
    """The planned action for one key. The `living` field is the mod revision that the key had in the running cluster
    when the plan was made, or 0 if the key did not exist.
    """

    key: bytes
    action: KeyAction
    living: Revision
    size: int


def exactly(key: bytes) -> Selection:
    """Return a selection that matches exactly `key`, excluding longer keys with that prefix."""
    return Selection(key, re.compile(re.escape(key), re.DOTALL))


def values_at(source: Source, selections: Sequence[Selection], at: Revision) -> Values:
    """Return a function that reads values from `source` at revision `at`. Raise `KeyNotFound` if any selection matches no keys."""
    for selection in selections:
        _require_keys(source, selection, at)
    return lambda selection: source.items(selection, at)


def plan_keys(
    values: Values, selections: Sequence[Selection], client: Client, overwrite: Set[bytes] = frozenset()
) -> list[KeyStep]:
    """Plan the action for each selected key. Raise `KubernetesKey` if a key is managed by a Kubernetes API server or
    its value is encrypted.
    """
    steps: dict[bytes, KeyStep] = {}
    living, leases = LiveSource(client), frozenset(client.lease.leases())
    for selection in selections:
        for item, there in _pairs(values(selection), living.items(selection)):
            _require_foreign_to_kubernetes(item)
            if there is not None and there.value == item.value:
                action = KeyAction.KEEP
            elif there is not None and item.key not in overwrite:
                action = KeyAction.CONFLICT
            elif item.lease and item.lease not in leases:
                action = KeyAction.LEAVE
            else:
                action = KeyAction.CREATE if there is None else KeyAction.OVERWRITE
            revision = Revision(there.mod_revision if there is not None else 0)
            steps[item.key] = KeyStep(item.key, action, revision, len(item.value))
    return list(steps.values())


def write_keys(
    steps: Iterable[KeyStep],
    values: Values,
    selections: Sequence[Selection],
    client: Client,
    report: Callable[[int], None] = lambda size: None,
) -> int:
    """Write the keys that are to be created or overwritten, and return the number written.

    A step is marked as a conflict if its key has changed since the plan was made.
    """
    planned = {step.key: step for step in steps if step.action in (KeyAction.CREATE, KeyAction.OVERWRITE)}
    written = 0
    for batch in _batches(_once(planned, (key_value for selection in selections for key_value in values(selection)))):
        written += _put(client, batch, planned)
        report(sum(len(key_value.value) for key_value in batch))
    return written


def _put(client: Client, items: Sequence[KeyValue], planned: Mapping[bytes, KeyStep]) -> int:
    """Write the items whose keys have not changed since the plan in a single transaction, and return the number written."""
    while items:
        unchanged = tuple(Compare.mod_revision(written.key, "=", planned[written.key].living) for written in items)
        puts = tuple(Operation.put(written.key, written.value, lease=written.lease) for written in items)
        reads = tuple(Operation.range(written.key, keys_only=True) for written in items)
        try:
            answer = client.kv.txn(unchanged, puts, reads)
        except errors.BackstayError:
            leases = frozenset(client.lease.leases()) if any(item.lease for item in items) else frozenset()
            ended = [item for item in items if item.lease and item.lease not in leases]
            if not ended:
                raise
            for item in ended:  # These leases expired after the plan was made.
                planned[item.key].action = KeyAction.LEAVE
            items = [item for item in items if item not in ended]
            continue
        if answer.succeeded:
            break
        found = (current for part in answer.responses if isinstance(part, RangeResult) for current in part.items)
        revisions = {current.key: current.mod_revision for current in found}
        for item in items:
            if revisions.get(item.key, 0) != planned[item.key].living:
                planned[item.key].action = KeyAction.CONFLICT
        items = [written for written in items if planned[written.key].action is not KeyAction.CONFLICT]
    return len(items)


def _pairs(wanted: Iterable[KeyValue], living: Iterator[KeyValue]) -> Iterator[tuple[KeyValue, KeyValue | None]]:
    """Yield each wanted key paired with its current value in the cluster, or None. Both inputs must be sorted by key."""
    there = next(living, None)
    for item in wanted:
        while there is not None and there.key < item.key:
            there = next(living, None)
        yield item, there if there is not None and there.key == item.key else None


def _once(wanted: Iterable[bytes], items: Iterable[KeyValue]) -> Iterator[KeyValue]:
    """Yield each wanted item once, even if several selections contain the same key."""
    left = set(wanted)
    for item in items:
        if item.key in left:
            left.remove(item.key)
            yield item


def _batches(items: Iterable[KeyValue]) -> Iterator[list[KeyValue]]:
    batch: list[KeyValue] = []
    size = 0
    for item in items:
        if batch and (len(batch) == _BATCH_KEYS or size + len(item.value) > _BATCH_BYTES):
            yield batch
            batch, size = [], 0
        batch.append(item)
        size += len(item.key) + len(item.value)
    if batch:
        yield batch


def _require_keys(source: Source, selection: Selection, at: Revision) -> None:
    if next(source.keys(selection, at, sizes=False), None) is None:
        name = key_text(selection.prefix)
        raise errors.KeyNotFound(
            "nothing was written because the source does not contain a key "
            f"{name if selection.pattern else f'with the prefix {name}'}",
            where=f"revision {at or source.revision}",
            next_step=advice(
                "check the key name with `backstay keys SOURCE --deleted`; if it is correct, choose an older backup, "
                "or an older revision with --revision"
            ),
        )


def _require_foreign_to_kubernetes(item: KeyValue) -> None:
    is_of_kubernetes = item.key == COMPACTION_KEY or item.key.startswith(_KUBERNETES)
    if item.value.startswith(_ENCRYPTED) and not is_of_kubernetes:
        raise errors.KubernetesKey(
            f"nothing was written because the value of {key_text(item.key)} is encrypted",
            next_step=advice(
                "if `backstay serve` encrypted the value, add --encryption-config with the server's key file. If a "
                "Kubernetes API server encrypted it, restore the object with `backstay kube restore SOURCE TYPE/NAME`"
            ),
        )
    if is_of_kubernetes or item.value.startswith(_PROTOBUF):
        raise errors.KubernetesKey(
            f"nothing was written because the key {key_text(item.key)} is managed by Kubernetes",
            next_step="restore Kubernetes objects through the API server with "
            f"`{suggest(OWN, 'backstay kube restore SOURCE TYPE/NAME')}`",
        )
