"""Stream the Kubernetes objects of a source as manifests, in the order in which they must be applied.

    export = Export(objects, namespace="production", missing_in=live)
    for ready in export:  # Ready(identity, json, stage); only a few are in memory at a time
        ...
    export.left           # number of omitted objects, by reason
    export.names          # names of the first omitted objects, by reason
    export.partial        # objects from a newer Kubernetes release that have unknown fields
    export.lacking        # dependencies that are not exported and may be missing from the target
    export.remarks        # warnings about the effect of applying objects, with their names

Objects that are selected explicitly with `keys` are exported even if they would normally be omitted. This does not
apply to excluded objects, objects that cannot be decoded, or volume snapshots that would be taken again. Secrets still
require `with_secrets`.

A first pass reads the names of the selected objects. The objects are then read one kind at a time, so that they are
never all in memory at once. The export rules are in the other modules of `kube.export`.
"""

import functools
from collections import Counter
from collections.abc import Iterator, Sequence, Set
from typing import NamedTuple

from backstay.kube.disks import claim_named_by, is_same_disk
from backstay.kube.excluded import NOTHING, Excluded
from backstay.kube.export import ExportContext, Left, Stage, applicable, left_out, sort_key, stage_of
from backstay.kube.export.facts import look_up, restores_pod, selects_pods, status_is_data
from backstay.kube.export.references import CONTAINERS, Reference, content_reference, needs, uses
from backstay.kube.export.warnings import Remark, remark
from backstay.kube.objects.cluster import Choice, Objects
from backstay.kube.objects.existence import Names
from backstay.kube.patches.patch_file import Patch
from backstay.kube.patches.patcher import Patcher
from backstay.kube.redaction import is_secret
from backstay.kube.resources import Resource
from backstay.kube.safe_access import text
from backstay.kube.values import Identity, JsonObject, KubernetesObject
from backstay.kube.volume_snapshots import CONTENTS, OF_GROUPS, SNAPSHOTS, content_name, handle_of, is_retained

_Kind = tuple[str, str]
_MOST_NAMED = 50


class Ready(NamedTuple):
    """An exported object that is ready to be applied."""

    identity: Identity
    json: JsonObject
    stage: Stage
    unpatched: JsonObject | None = None
    """The object before the user's patches were applied, or None if no patch targets it."""


class Export:
    """An iterable of the manifests that a user must apply to restore the selected objects.

    It can be iterated only once. The counts of omitted objects (`left`) are not complete until the iteration has
    finished. An invalid patch raises `PatchInvalid` during the iteration, possibly only after the last object.
    """

    def __init__(
        self,
        objects: Objects,
        *,
        resources: Sequence[Resource] = (),
        namespace: str | None = None,
        missing_in: Objects | None = None,
        with_secrets: bool = False,
        keeps_addresses: bool = False,
        takes_children: bool = False,
        keys: Set[bytes] = frozenset(),
        excluded: Excluded = NOTHING,
        patches: Sequence[Patch] = (),
    ) -> None:
        self._excluded = excluded
        self.patcher = Patcher(patches, self._future_volume)
        self.left: Counter[Left] = Counter()
        self.names: dict[Left, list[str]] = {}
        self.partial: dict[str, str] = {}
        self.remarks: dict[Remark, list[str]] = {}
        self._keys = keys
        self._objects = objects
        self._wanted = {(resource.group, resource.resource) for resource in resources}
        self._namespace = namespace
        self._missing_in = missing_in
        self._source = Names(objects, namespace)
        self._there = Names(missing_in, namespace) if missing_in is not None else None
        self._with_secrets = with_secrets
        self._keeps_addresses = keeps_addresses
        self._takes_children = takes_children
        self._missing: set[bytes] = set()
        self._exported: set[Reference] = set()
        self._checked: set[Reference] = set()
        self._needed: dict[Reference, str] = {}
        self._kinds: set[_Kind] = set()

    def __iter__(self) -> Iterator[Ready]:
        # A resource whose CRD is missing can still be applied if it is stored as JSON.
        self._objects.learn(self._objects.undefined)
        self._survey()
        context = self._export_context()
        only = self._missing if self._missing_in is not None else self._keys or None
        for resource in self._in_order():
            for obj in self._objects.objects(self._choice(resource), only=only):
                why = self._left_out(obj, context)
                if why is not None:
                    self.left[why] += 1
                    if len(names := self.names.setdefault(why, [])) < _MOST_NAMED:
                        names.append(str(obj.identity))
                    continue
                if obj.notes:
                    self.partial[str(obj.identity)] = obj.notes[0]
                unpatched = applicable(obj.identity, obj.json or {}, context)
                json = self.patcher.apply(obj.identity, unpatched, stored=obj.json)
                volume = self._former_volume(text(json, "spec", "volumeName"))
                if (reported := remark(obj.identity, obj.json or {}, json, volume)) is not None:
                    self.remarks.setdefault(reported[0], []).append(reported[1])
                self._note_needs(obj.identity, json)
                yield Ready(obj.identity, json, stage_of(obj.identity), None if json is unpatched else unpatched)
        self.patcher.require_all_used()

    def _is_excluded(self, reference: Reference) -> bool:
        resource = self._objects.resources.of_kind(reference.group, reference.kind)
        if resource is None:
            return False
        identity = Identity(resource.group, "", resource.resource, resource.kind, reference.namespace, reference.name)
        return self._excluded.has(identity) and self._source.has(*reference)

    def _note_needs(self, identity: Identity, json: JsonObject) -> None:
        """Record the dependencies of an exported object that may be missing from the target.

        When entire namespaces are exported, the Secrets, ConfigMaps, PVCs and ServiceAccounts that the object uses are
        not checked.
        """
        is_part = bool(self._keys or self._wanted or self._excluded.names)
        # Record the object as exported, so that it is not reported as a missing dependency of another object. Objects
        # that could never be reported are not recorded.
        if not identity.namespace or identity.kind in ("Role", "Service") or is_part:
            self._exported.add(Reference.to(identity))
        used = list(uses(identity, json)) if is_part else []
        if identity.group_resource == SNAPSHOTS:
            used.append(_content_of(json))
        for need in (*needs(identity, json), *used):
            if need not in self._checked:
                self._checked.add(need)
                if self._may_lack(need, is_only_used=need in used):
                    self._needed[need] = str(identity)

    def _may_lack(self, need: Reference, *, is_only_used: bool) -> bool:
        """Check whether a dependency may be missing from the target cluster.

        Without a target cluster, a namespace or CRD is reported only if the user excluded it from the export. If one is
        missing for another reason, kubectl reports it when the manifests are applied.
        """
        if self._there is not None and self._there.has(*need):
            return False
        if self._there is not None and not is_only_used:
            return True
        if need.kind in CONTAINERS:
            return self._is_excluded(need)
        found = look_up(self._objects, need)
        return found is not None and left_out(found.identity, found.json, ExportContext()) is not Left.MADE

    @property
    def lacking(self) -> dict[Reference, str]:
        """The dependencies that are not exported and may be missing from the target, each mapped to an exported object
        that needs it.
        """
        return {
            reference: needed_by for reference, needed_by in self._needed.items() if reference not in self._exported
        }

    def _left_out(self, obj: KubernetesObject, context: ExportContext) -> Left | None:
        if self._excluded.has(obj.identity):
            return Left.EXCLUDED
        if obj.problem is not None and obj.problem.code == "unknown-type":
            return Left.UNKNOWN
        why = left_out(obj.identity, obj.json, context)
        why = why or (None if self._has_old_data(obj.identity, obj.json) else Left.SNAPSHOT)
        would_be_taken = obj.identity.group_resource in (SNAPSHOTS, CONTENTS, *OF_GROUPS) and not (
            content_name(obj.json) or handle_of(obj.json)
        )
        if why is not Left.NOT_READ and self._keys and not would_be_taken:
            why = None  # Export the object anyway, because the user selected it explicitly.
        if why is None and not self._with_secrets and is_secret(obj.identity, obj.json):
            return Left.SECRET
        return why

    def _has_old_data(self, identity: Identity, json: JsonObject | None) -> bool:
        """Check whether a VolumeSnapshot or related object would still refer to its original data after it has been
        exported and applied.

        A VolumeSnapshotContent must be retained for this, and a VolumeSnapshot must be exported together with its
        content.
        """
        if identity.group_resource == CONTENTS:
            return is_retained(json) and bool(handle_of(json))
        if identity.group_resource == SNAPSHOTS:
            return _content_of(json) in self._exported  # VolumeSnapshotContents are exported before VolumeSnapshots.
        return identity.group_resource not in OF_GROUPS

    def _survey(self) -> None:
        """Determine which kinds need to be read from the source. A kind is skipped if all of its objects already exist
        in the target.
        """
        namespaces = None if self._namespace is None else [self._namespace]
        seek = self._objects.seek(namespaces, self._is_chosen) if namespaces or self._wanted else None
        there = (head.key for head in self._missing_in.heads(seek=seek)) if self._missing_in is not None else iter(())
        target_key = next(there, None)
        for head in self._objects.heads(seek=seek):
            # Both the source and the target are sorted by key.
            while target_key is not None and target_key < head.key:
                target_key = next(there, None)
            identity = head.identity
            if not identity.resource or target_key == head.key or (self._keys and head.key not in self._keys):
                continue
            if self._missing_in is not None:
                self._missing.add(head.key)
            self._kinds.add((identity.group, identity.resource))

    def _is_chosen(self, resource: Resource) -> bool:
        if self._wanted:
            return (resource.group, resource.resource) in self._wanted
        return self._namespace is None or resource.namespaced or resource.resource == "namespaces"

    def _in_order(self) -> list[Resource]:
        known = [resource for resource in self._objects.resources if (resource.group, resource.resource) in self._kinds]
        return sorted(
            filter(self._is_chosen, known),
            key=lambda resource: sort_key(Identity(resource.group, "", resource.resource, resource.kind, "", "")),
        )

    def _choice(self, resource: Resource) -> Choice:
        if self._namespace is not None and resource.resource == "namespaces" and not resource.group:
            return Choice(resource, "", self._namespace)  # The export includes the namespace object itself.
        return Choice(resource, self._namespace if resource.namespaced else None)

    def _export_context(self) -> ExportContext:
        takes_volumes = self._namespace is None and (not self._wanted or ("", "persistentvolumes") in self._wanted)
        has_custom = any(
            resource.is_custom and (resource.group, resource.resource) in self._kinds
            for resource in self._objects.resources
        )
        return ExportContext(
            exists=self._source.has,
            has_selector=selects_pods(self._objects),
            restores_pod=restores_pod(self._objects),
            lives_in_target=self._lives_in_target if self._missing_in is not None else lambda *_: False,
            has_volume=functools.lru_cache(maxsize=4096)(functools.partial(self._has_volume, takes_volumes)),
            keeps_addresses=self._keeps_addresses,
            takes_children=self._takes_children,
            status_is_data=status_is_data(self._objects) if has_custom else frozenset(),
            release=(self._missing_in or self._objects).release,
        )

    def _lives_in_target(self, group: str, kind: str, namespace: str, name: str, uid: str) -> bool:
        target = self._missing_in
        resource = self._objects.resources.of_kind(group, kind)
        if target is None or resource is None or bool(namespace) != resource.namespaced:
            return False
        found = target.get(resource, name, namespace)
        return found is not None and text(found.json, "metadata", "uid") == uid

    def _volume_in_target(self, name: str) -> JsonObject | None:
        if self._missing_in is None or not name:
            return None
        found = self._missing_in.get(self._objects.find("persistentvolumes"), name)
        return found.json if found is not None else None

    def _former_volume(self, name: str) -> JsonObject | None:
        """Look up a PVC's PersistentVolume in the target, or in the source if there is no target.

        The volume's `claimRef` may still refer to a deleted PVC.
        """
        if self._missing_in is not None or not name:
            return self._volume_in_target(name)
        found = self._objects.get(self._objects.find("persistentvolumes"), name)
        return found.json if found is not None else None

    def _future_volume(self, name: str) -> JsonObject | None:
        """Return the PersistentVolume as it will exist in the target after the export is applied."""
        if (there := self._volume_in_target(name)) is not None:
            return there
        found = self._objects.get(self._objects.find("persistentvolumes"), name)
        return self.patcher.preview(found.identity, found.json) if found is not None and found.json else None

    def _has_volume(self, takes_volumes: bool, name: str, namespace: str, claim: str) -> bool:
        resource = self._objects.find("persistentvolumes")
        if not name:
            return False
        if (there := self._volume_in_target(name)) is not None:
            former = self._objects.get(resource, name)
            is_old = former is None or is_same_disk(former.json, there)
            return is_old and claim_named_by(there) in (None, (namespace, claim))
        found = self._objects.get(resource, name) if takes_volumes else None
        if found is None or self._excluded.has(found.identity):
            return False
        return left_out(found.identity, found.json, ExportContext()) is None


def _content_of(snapshot: JsonObject | None) -> Reference:
    return content_reference(content_name(snapshot))
