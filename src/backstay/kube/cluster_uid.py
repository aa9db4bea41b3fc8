"""Tells clusters apart by the uid of their namespace kube-system, which nobody can delete."""

from backstay.kube.objects import Objects
from backstay.kube.safe_access import text


def why_other_cluster(before: Objects, after: Objects) -> str:
    """Why `after` does not look like a later state of `before`; empty if it does, or if that is unknown."""
    old, new = (objects.get(objects.find("namespaces"), "kube-system") for objects in (before, after))
    if old is None:
        return ""
    opening = f"the {after.source.describe()} appears to be a different cluster, or has lost all of its data"
    if new is None:
        return f"{opening}: it has no kube-system namespace"
    uids = {text(namespace.json, "metadata", "uid") for namespace in (old, new)} - {""}
    return f"{opening}: its kube-system namespace has a different UID" if len(uids) > 1 else ""


def is_same_etcd(one: Objects, other: Objects) -> bool:
    """Whether both have the same kube-system, created at the same revision. Only then can their revisions be compared."""
    own, others = (objects.get(objects.find("namespaces"), "kube-system") for objects in (one, other))
    if own is None or others is None:
        return False
    return own.create_revision == others.create_revision and not why_other_cluster(one, other)
