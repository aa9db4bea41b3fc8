"""Tracks the keys removed by a reported mass deletion until they are restored. This module does no I/O.

The warning and the retention hold are resolved separately. The warning clears when 90% of the keys exist again, because
controllers re-create some objects under new names. A backup stays on hold until all of its deleted keys exist again,
plus `KEPT_AFTER_RESTORE`, because only names are compared and a re-created object may have different content.

Pods and Jobs that belong to a controller are replaced automatically. Other pods and Jobs are tracked, but only in the
affected namespaces, because elsewhere they are routinely created and deleted. They affect the hold but not the warning,
since a finished Job cannot be restored.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import NamedTuple

from backstay.formats.deletion import DeletedKeys, MassDeletion
from backstay.formats.kubernetes_storage import KUBERNETES_PREFIXES
from backstay.history.fingerprint import KeyTable, is_workload, key_hash

KEPT_AFTER_RESTORE = timedelta(days=30)
NAMESPACES = "namespaces"


class FollowedDeletion(NamedTuple):
    """A mass deletion and the hashes of the affected keys. There is one list of hashes for each resource and namespace.
    It contains the deleted keys first, followed by the keys that may still be deleted.
    """

    deletion: MassDeletion
    hashes: Sequence[Sequence[int]]


def find_deletion(backup: str, before: KeyTable, after: KeyTable, *, is_reported: bool) -> FollowedDeletion:
    """Find the keys that have been deleted since `backup`, by comparing the backup's keys (`before`) with a later list
    (`after`). Pods and Jobs are included only if their namespace has also lost other objects.

    The deletion may still be in progress, so the result also lists keys that may be deleted next. These are the
    remaining keys of each namespace that accounts for more than 10% of the deleted keys.
    """
    present = set(after.hashes)
    names = {folder.namespace for folder in before.folders}
    namespaces = {key: name for name in names for key in _keys_of_namespace(name)}
    gone: dict[tuple[str, str], list[int]] = {}
    left: dict[tuple[str, str], list[int]] = {}
    hit: Counter[str] = Counter()
    for key, folder in before.followed_keys():
        namespace = namespaces.get(key, folder.namespace)
        (left if key in present else gone).setdefault((folder.resource, namespace), []).append(key)
        hit[namespace] += key not in present and not is_workload(folder.resource)
    gone = {(resource, name): keys for (resource, name), keys in gone.items() if hit[name]}
    tenth = hit.total() / 10
    left = {(resource, name): keys for (resource, name), keys in left.items() if name and hit[name] > tenth}
    gone |= {group: [] for group in left if group not in gone}
    groups = tuple(
        DeletedKeys(resource=resource, namespace=namespace, deleted=len(keys), missing=len(keys))
        for (resource, namespace), keys in gone.items()
    )
    has_objects = any(before.resources or ()) and _birth_of_cluster(before) == _birth_of_cluster(after)
    deletion = MassDeletion(backup=backup, groups=groups, has_objects=has_objects, is_reported=is_reported)
    return FollowedDeletion(deletion, [keys + left.get(group, []) for group, keys in gone.items()])


def count_missing(followed: FollowedDeletion, state: KeyTable, now: datetime) -> FollowedDeletion:
    """Recount how many keys from a mass deletion are missing from `state`, and return the updated deletion. A key that
    was restored and then deleted again counts as missing.
    """
    present = set(state.hashes)
    groups, hashes = [], []
    for group, keys in zip(followed.deletion.groups, followed.hashes, strict=True):
        left = keys[group.deleted :] if followed.deletion.restored is None else ()
        deleted = [*keys[: group.deleted], *(key for key in left if key not in present)]
        groups.append(replace(group, deleted=len(deleted), missing=sum(key not in present for key in deleted)))
        hashes.append([*deleted, *(key for key in left if key in present)])
    deletion = replace(followed.deletion, groups=tuple(groups))
    lasting = replace(deletion, groups=tuple(group for group in groups if not is_workload(group.resource)))
    if deletion.is_reported and deletion.restored is None and 10 * lasting.missing <= lasting.deleted:
        deletion = replace(deletion, restored=now.timestamp())
    return FollowedDeletion(deletion, hashes)


def _keys_of_namespace(name: str) -> list[int]:
    return [key_hash(prefix + f"{NAMESPACES}/{name}".encode()) for prefix in KUBERNETES_PREFIXES]


def _birth_of_cluster(table: KeyTable) -> list[int]:
    """Identify the Kubernetes cluster by returning the create revision of its `kube-system` namespace. This revision
    changes if all keys are deleted directly in etcd, because the namespace is then recreated.
    """
    return [
        table.create_revisions[table.hashes.index(key)]
        for key in _keys_of_namespace("kube-system")
        if key in table.hashes
    ]
