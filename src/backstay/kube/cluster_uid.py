"""Identifies clusters by the UID of their kube-system namespace, which cannot be deleted."""

from backstay.kube.objects import Objects
from backstay.kube.safe_access import text


def why_other_cluster(before: Objects, after: Objects) -> str:
    """Return the reason why `after` appears to be a different cluster from `before`, or "" if it is the same or this
    cannot be determined.
    """
    old, new = (objects.get(objects.find("namespaces"), "kube-system") for objects in (before, after))
    if old is None:
        return ""
    opening = f"the {after.source.describe()} appears to be a different cluster, or has lost all of its data"
    if new is None:
        return f"{opening}: it has no kube-system namespace"
    uids = {text(namespace.json, "metadata", "uid") for namespace in (old, new)} - {""}
    return f"{opening}: its kube-system namespace has a different UID" if len(uids) > 1 else ""


def is_same_etcd(one: Objects, other: Objects) -> bool:
    """Check whether both sources have the same kube-system namespace, created at the same revision. Their revisions are
    only comparable if they do.
    """
    own, others = (objects.get(objects.find("namespaces"), "kube-system") for objects in (one, other))
    if own is None or others is None:
        return False
    return own.create_revision == others.create_revision and not why_other_cluster(one, other)
