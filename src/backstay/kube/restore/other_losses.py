"""Report the objects that are still missing after a restore because they were not selected."""

from collections import Counter
from collections.abc import Iterator, Sequence, Set

from backstay.errors.suggest import Command, arguments, fragment
from backstay.kube.access_control import requires_name
from backstay.kube.export import ExportContext, Left, left_out
from backstay.kube.export.creators import Creator, creator_of
from backstay.kube.export.exclusions import is_record
from backstay.kube.export.references import Reference, definition_of
from backstay.kube.objects import Objects
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.remedies import full_name_of
from backstay.kube.restore.steps import OtherLosses
from backstay.kube.values import Identity, KubernetesObject
from backstay.text.plural import counted

_MOST_NAMED = 10
_OF_CONTROLLERS = ("replicasets", "controllerrevisions", "endpointslices", "nodes")
"""Resource types that are not checked, because they are expensive to list and are not restored on their own."""


def absent_objects(objects: Objects, living: Living) -> Iterator[KubernetesObject]:
    """Yield the objects in a source that are missing from the live cluster, without decoding the others.

    Transient objects such as Events, and the types in `_OF_CONTROLLERS`, are not checked.
    """

    def matters(group: str, resource: str) -> bool:
        return not is_record(group, resource) and resource not in _OF_CONTROLLERS

    keys = {
        head.key
        for head in objects.heads(seek=objects.seek(None, lambda each: matters(each.group, each.resource)))
        if head.identity.kind and matters(head.identity.group, head.identity.resource)
        if living.lacks(Reference.to(head.identity))
    }
    return objects.objects(only=keys) if keys else iter(())


def is_missed(obj: KubernetesObject, context: ExportContext) -> bool:
    """Check whether a deleted object needs to be restored because it will not be recreated automatically.

    The result is False for a volume whose disk was deleted with its PVC, and for an object whose type is unknown or no
    longer served.
    """
    why = left_out(obj.identity, obj.json, context)
    creator = creator_of(obj.identity, obj.json or {}, why, context)
    return creator is Creator.NOBODY and why not in (Left.DATA, Left.UNKNOWN, Left.REMOVED)


def without_leftovers(missing: Sequence[KubernetesObject], ending_namespaces: Set[str]) -> list[KubernetesObject]:
    """Return `missing` without the objects whose namespace was already being deleted.

    Such objects can only be restored together with their namespace, so they are kept if the namespace is also in
    `missing`.
    """
    lost_earlier = ending_namespaces - {obj.identity.name for obj in missing if obj.identity.kind == "Namespace"}
    return [obj for obj in missing if obj.identity.namespace not in lost_earlier]


def naming(objects: Sequence[KubernetesObject]) -> list[str]:
    """Return the `kube restore` arguments that select `objects` across all of their namespaces."""
    return [full_name_of(identity) for identity in _outermost(objects)]


def uncovered(objects: Sequence[KubernetesObject], named: Sequence[KubernetesObject]) -> list[Identity]:
    """Return the identities of those `objects` that would not be covered by restoring the objects in `named`."""
    selected = _outermost(named)
    return [identity for identity in _outermost(objects) if identity not in selected]


def with_commands(
    missing: list[KubernetesObject], restore: Command, revoked: Set[Reference], *, is_same_accident: bool
) -> OtherLosses:
    """Describe the `missing` objects and the commands that restore them.

    One command restores all ordinary objects. An object that could grant access, such as a role binding, gets its own
    command unless the main command already restores it.
    """
    ordinary = [obj for obj in missing if not requires_name(obj.identity) and Reference.to(obj.identity) not in revoked]
    withheld = uncovered(missing, ordinary)
    return OtherLosses(
        objects=missing,
        command=fragment("{} {}", restore, arguments(naming(ordinary))) if ordinary else "",
        is_same_accident=is_same_accident,
        withheld=[(identity, fragment("{} {}", restore, full_name_of(identity))) for identity in withheld],
    )


def summary(objects: Sequence[KubernetesObject]) -> str:
    """Format a short list of `objects` for display, such as `namespaces/pay (4 objects), configmaps/shop/menu`."""
    names = [
        full_name_of(identity) + (f" ({counted(count, 'object')})" if count > 1 else "")
        for identity, count in _outermost(objects).items()
    ]
    more = f" and {len(names) - _MOST_NAMED} more" if len(names) > _MOST_NAMED else ""
    return ", ".join(names[:_MOST_NAMED]) + more


def _outermost(objects: Sequence[KubernetesObject]) -> Counter[Identity]:
    """Group `objects` under their namespace or CRD if that is also in `objects`, and return the size of each group."""
    identities = {Reference.to(obj.identity): obj.identity for obj in objects}
    return Counter(
        identities.get(Reference("", "Namespace", "", identity.namespace))
        or identities.get(definition_of(identity), identity)
        for identity in sorted(identities.values())
    )
