"""Find objects that were both created and deleted between two points in time, and therefore do not appear in a
comparison of the two.
"""

from backstay.formats.mvcc import KeyValue
from backstay.kube.compare.noise import STANDARD
from backstay.kube.objects.cluster import Objects
from backstay.kube.printers.columns import items
from backstay.kube.values import Identity, KubernetesObject
from backstay.sources.selection import Selection
from backstay.text.values import Revision


def short_lived(before: Objects, after: Objects, namespace: str | None = None) -> list[Identity]:
    """Return the objects without an owner that were created and deleted between `before` and `after`.

    The result is limited to the revision history that `after` retains. Events, heartbeats and similar objects are
    omitted. Errors from reading the sources are propagated.
    """
    since, last = Revision(before.revision + 1), after.revision
    created: dict[bytes, KeyValue] = {}
    gone: dict[bytes, Identity] = {}
    for (main, _, is_deletion), item in after.source.records(Selection(), since):
        if main > last:
            break
        if is_deletion:
            known = created.pop(item.key, None)
            obj = after.decode(known) if known is not None else None
            if obj is not None and _is_wanted(obj, namespace):
                gone[item.key] = obj.identity
        elif item.create_revision >= since:
            gone.pop(item.key, None)
            created[item.key] = item
    return [identity for key, identity in gone.items() if before.source.get(key, before.settings.at) is None]


def _is_wanted(obj: KubernetesObject, namespace: str | None) -> bool:
    if not obj.identity.resource or (namespace is not None and obj.identity.namespace != namespace):
        return False
    return not STANDARD.leaves_out_object(obj) and not items(obj.json, "metadata", "ownerReferences")
