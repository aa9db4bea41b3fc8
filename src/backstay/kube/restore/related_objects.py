"""Find objects that the user did not select but that a selected object refers to.

The planner already adds the dependencies of built-in kinds and the dependents of any owner. Custom resources do not
declare which of their fields are references, so this module recognises references by the Kubernetes API naming
conventions. Examples are a `resourceRef` field that contains a `name`, and a field such as `gatewayClassName`.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from backstay.kube.access_control import requires_name
from backstay.kube.export.references import CONTAINERS
from backstay.kube.helm import release_of, revision_of
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import Identity, JsonObject, KubernetesObject

_REFERENCE_SUFFIXES = ("ref", "refs", "reference", "references")


class _Mention(NamedTuple):
    """A possible reference to another object. `field` is the name of the enclosing field, in lower case and without
    punctuation.
    """

    name: str
    field: str
    kind: str
    namespace: str

    def matches(self, target: Identity, own_namespace: str) -> bool:
        if target.namespace and target.namespace != (self.namespace or own_namespace):
            return False
        if self.namespace and not target.namespace and not self.kind:
            return False
        if self.kind:
            return self.kind == target.kind
        if target.kind.lower() in self.field:
            return True
        return self.field.endswith(_REFERENCE_SUFFIXES) and not is_of_kubernetes(target.group)


def referred_objects(selected: Iterable[JsonObject], candidates: Sequence[KubernetesObject]) -> list[KubernetesObject]:
    """Return the `candidates` that a selected object refers to, directly or through another candidate.

    Namespaces and CRDs are not returned, because selecting one would also select all of its objects. Objects that must
    be specified by name (see `requires_name`) are also omitted.
    """
    unrelated = [obj for obj in candidates if obj.identity.kind not in CONTAINERS and not requires_name(obj.identity)]
    related: list[KubernetesObject] = []
    pending = list(selected)
    while pending and unrelated:
        found = _referred_by(pending.pop(), unrelated)
        keys = {obj.key for obj in found}
        unrelated = [obj for obj in unrelated if obj.key not in keys]
        related += found
        pending += [obj.json or {} for obj in found]
    return related


def _referred_by(referrer: JsonObject, candidates: Sequence[KubernetesObject]) -> list[KubernetesObject]:
    if revision_of(referrer):  # A Helm release record refers to every object in its release.
        return [obj for obj in candidates if release_of(obj.json) == release_of(referrer)]
    content = {name: value for name, value in referrer.items() if name != "metadata"}
    mentions: dict[str, list[_Mention]] = {}
    for part in (content, mapping(referrer, "metadata", "annotations")):
        for mention in _mentions(part, ""):
            mentions.setdefault(mention.name, []).append(mention)
    namespace = text(referrer, "metadata", "namespace")
    return [
        obj
        for obj in candidates
        if any(mention.matches(obj.identity, namespace) for mention in mentions.get(obj.identity.name, ()))
    ]


def _mentions(value: object, field: str) -> Iterator[_Mention]:
    if isinstance(value, list):
        for item in value:
            yield from _mentions(item, field)
    elif isinstance(value, dict):
        namespace = text(value, "namespace")
        if name := text(value, "name"):
            yield _Mention(name, field, text(value, "kind"), namespace)
        for key, item in value.items():
            inner = "".join(filter(str.isalnum, key.rpartition("/")[2])).lower()
            if isinstance(item, str):
                yield _Mention(item, inner, "", namespace)
            else:
                yield from _mentions(item, inner)
