"""Resolve `--at before-delete:KEY` to the last restore point before the deletion of the key began.

Kubernetes deletes many objects in stages: it sets `deletionTimestamp`, deletes the object's contents and finally
removes the key. At any restore point in between, the object is Terminating and a restored cluster would complete the
deletion. The timestamp cannot be read from an encrypted value, in which case the result includes a warning or the
request is rejected.
"""

import re

from backstay import errors
from backstay.errors.suggest import advice, fragment
from backstay.formats.deletion_timestamp import is_terminating
from backstay.formats.kubernetes_storage import KUBERNETES_PREFIXES
from backstay.formats.mvcc import KeyValue
from backstay.repository.archive.timeline import State, Timeline
from backstay.repository.points.key_history import KeyHistory, Version

_CONTAINER = re.compile(rb"/(namespaces|apiextensions\.k8s\.io/customresourcedefinitions)/[^/]+$")
"""Matches the keys of namespaces and CRDs, which always pass through Terminating while their contents are deleted."""
_SHOWN = 5


def before_delete(timeline: Timeline, name: str, *, only_backups: bool = False) -> State:
    """Return the last restore point at which the key `name` exists and is not Terminating.

    If `only_backups` is set, only the backups' own revisions are considered. Raises `PointNotFound`, `KeyUnavailable`
    or a read error.
    """
    key = name.encode("utf-8", "surrogateescape")
    versions = KeyHistory(timeline, key).versions(only_backups=only_backups)
    terminating: KeyValue | None = None
    for number, (item, state) in enumerate(versions):
        # Skip older objects that had the same name as the deleted object.
        if item is None or (terminating is not None and item.create_revision != terminating.create_revision):
            continue
        verdict = is_terminating(item)
        if verdict:
            terminating = item
        elif verdict is None and _CONTAINER.search(key):
            raise _unreadable(timeline, name, item, [Version(item, state), *versions])
        elif number == 0:
            raise _not_deleted(timeline, name, item, only_backups=only_backups)
        else:
            return state._replace(doubt=_doubt(timeline, name, item, state))
    if terminating is not None:
        raise errors.PointNotFound(
            f"the repository does not contain a restore point from before `{name}` was deleted",
            why="every stored version of the object is already Terminating (since revision "
            f"{terminating.mod_revision} or earlier)",
            next_step=advice(
                "use an older backup from another repository. Alternatively, if a version of the object that is "
                "already Terminating is acceptable, choose a backup from `backstay list REPO`"
            ),
        )
    raise errors.PointNotFound(
        f"the key `{name}` was not found in any backup",
        next_step=advice("check the key name; run `backstay keys REPO` to list the keys in the latest restore point"),
    )


def _doubt(timeline: Timeline, name: str, item: KeyValue, state: State) -> str:
    """Return a warning if a restored cluster might delete the object again, otherwise an empty string."""
    if is_terminating(item) is None:
        return (
            f"cannot check whether `{name}` was already Terminating at this restore point, because its value is "
            f"encrypted or corrupt; it was last modified at revision {item.mod_revision}"
        )
    key = _namespace_key(item.key)
    namespace = None if key is None else KeyHistory(timeline, key).at(state)
    if namespace is None or is_terminating(namespace) is False:
        return ""
    other = f"before-delete:{namespace.key.decode('utf-8', 'surrogateescape')}"
    return (
        f"the namespace of `{name}` {'is' if is_terminating(namespace) else 'may be'} Terminating at this restore "
        "point, and Kubernetes deletes all objects in a terminating namespace; to restore the entire namespace, use "
        f"`{fragment('--at {}', other)}`"
    )


def _namespace_key(key: bytes) -> bytes | None:
    """Return the etcd key of the object's namespace if `key` has the form PREFIX/RESOURCE/NAMESPACE/NAME."""
    prefix = next((prefix for prefix in KUBERNETES_PREFIXES if key.startswith(prefix)), None)
    parts = key.removeprefix(prefix or b"").split(b"/")
    return prefix + b"namespaces/" + parts[-2] if prefix is not None and parts[2:] else None


def _not_deleted(timeline: Timeline, name: str, item: KeyValue, *, only_backups: bool) -> errors.BackstayError:
    why = (
        f"the latest {'backup' if only_backups or not timeline.has_archive else 'restore point'} still contains the key"
    )
    if is_terminating(item) is None:
        why += "; its value is encrypted or corrupt, so the object may be Terminating"
    if not only_backups and timeline.has_archive and (problem := timeline.newest().problem) is not None:
        why += f"; newer changes cannot be read: {problem}"
    return errors.PointNotFound(
        f"the repository has no record of the key `{name}` being deleted",
        why=why,
        next_step="restore the latest backup with `--at latest`",
    )


def _unreadable(timeline: Timeline, name: str, item: KeyValue, versions: list[Version]) -> errors.BackstayError:
    """Return the error to raise when backstay cannot determine when an object's deletion began. For each of the
    object's most recent versions, the error lists the last restore point that contains that version.
    """
    states: dict[int, str] = {}
    for version, state in versions:
        if version is not None and version.create_revision == item.create_revision:
            revision = state.revision or timeline.facts(state.point).revision
            states.setdefault(version.version, f"{state.point.lineage}@{revision}")
    listed = ", ".join(f"version {number} until {at}" for number, at in list(states.items())[:_SHOWN])
    step = (
        "choose a time before the deletion; to find out when the deletion began, run `backstay kube history` with "
        "--encryption-config"
    )
    if 1 in states:
        step += f"; `{fragment('--at {}', states[1])}` is known to precede the deletion"
    return errors.PointNotFound(
        f"cannot determine when the deletion of `{name}` began",
        why="the object may have entered the Terminating state in one of these versions, which are "
        f"encrypted or corrupt: {listed}",
        next_step=step,
    )
