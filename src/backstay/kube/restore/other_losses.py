"""The objects that are still missing after a restore, because they lie outside its selection."""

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
"""Their lists are long, and a restore does not create them by themselves."""


def absent_objects(objects: Objects, living: Living) -> Iterator[KubernetesObject]:
    """The objects of a source that the cluster lacks. Only these are decoded."""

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
    """Whether only a restore brings a deleted object back. A volume whose disk went with its claim is not offered."""
    why = left_out(obj.identity, obj.json, context)
    creator = creator_of(obj.identity, obj.json or {}, why, context)
    return creator is Creator.NOBODY and why not in (Left.DATA, Left.UNKNOWN, Left.REMOVED)


def without_leftovers(missing: Sequence[KubernetesObject], ending_namespaces: Set[str]) -> list[KubernetesObject]:
    """Leave out the objects of namespaces that were already being deleted. They can only come back with their namespace."""
    lost_earlier = ending_namespaces - {obj.identity.name for obj in missing if obj.identity.kind == "Namespace"}
    return [obj for obj in missing if obj.identity.namespace not in lost_earlier]


def naming(objects: Sequence[KubernetesObject]) -> list[str]:
    """The arguments with which one `kube restore` selects `objects`, in all their namespaces."""
    return [full_name_of(identity) for identity in _outermost(objects)]


def uncovered(objects: Sequence[KubernetesObject], named: Sequence[KubernetesObject]) -> list[Identity]:
    """Return the `objects` that a restore of `named` does not select."""
    selected = _outermost(named)
    return [identity for identity in _outermost(objects) if identity not in selected]


def with_commands(
    missing: list[KubernetesObject], restore: Command, revoked: Set[Reference], *, is_same_accident: bool
) -> OtherLosses:
    """Describe the `missing` objects: one command for most, and one each for those that could grant access."""
    ordinary = [obj for obj in missing if not requires_name(obj.identity) and Reference.to(obj.identity) not in revoked]
    withheld = uncovered(missing, ordinary)
    return OtherLosses(
        objects=missing,
        command=fragment("{} {}", restore, arguments(naming(ordinary))) if ordinary else "",
        is_same_accident=is_same_accident,
        withheld=[(identity, fragment("{} {}", restore, full_name_of(identity))) for identity in withheld],
    )


def summary(objects: Sequence[KubernetesObject]) -> str:
    """The names of `objects` for people, such as `namespaces/pay (4 objects), configmaps/shop/menu`."""
    names = [
        full_name_of(identity) + (f" ({counted(count, 'object')})" if count > 1 else "")
        for identity, count in _outermost(objects).items()
    ]
    more = f" and {len(names) - _MOST_NAMED} more" if len(names) > _MOST_NAMED else ""
    return ", ".join(names[:_MOST_NAMED]) + more


def _outermost(objects: Sequence[KubernetesObject]) -> Counter[Identity]:
    """A namespace or a definition among `objects` stands for the objects in it. Each name has the number that it stands for."""
    identities = {Reference.to(obj.identity): obj.identity for obj in objects}
    return Counter(
        identities.get(Reference("", "Namespace", "", identity.namespace))
        or identities.get(definition_of(identity), identity)
        for identity in sorted(identities.values())
    )
