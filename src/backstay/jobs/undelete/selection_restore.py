"""Restores one set of selected objects from one restore point. If the incident affected more objects than the user
specified, the job may create a second selection.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from backstay.errors.suggest import fragment
from backstay.jobs.undelete.request import RestoreRequest
from backstay.jobs.undelete.state_finder import ChosenState
from backstay.jobs.undelete.state_read import StateRead
from backstay.kube.api_server import ApiServer
from backstay.kube.export.references import CONTAINERS, Reference
from backstay.kube.objects import Objects
from backstay.kube.patches.patch_file import Patch
from backstay.kube.resource_arguments import chosen, excluded_by, refuse_excluded, replaced
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.namespace_copy import NamespaceCopy, copy_namespace
from backstay.kube.restore.restore import Restore
from backstay.kube.restore.selection import Wanted
from backstay.text.values import duration_seconds

_WAIT = "5m"
_WAIT_FOR_FINALIZERS = "30s"


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenState:
    """A restore point that has been opened for reading.

    `objects` contains its Kubernetes objects, and `name` identifies it in suggested commands. With `--missing-in`,
    `later` contains the objects to compare it with.
    """

    objects: Objects
    later: Objects | None
    name: StateRead
    choice: ChosenState


class SelectionRestore:
    """The objects that `request` asks to restore, looked up in the restore point `state`. The constructor propagates
    errors from `chosen()` and `copy_namespace()`.
    """

    def __init__(
        self, request: RestoreRequest, state: OpenState, patches: tuple[Patch, ...], api: ApiServer, living: Living
    ) -> None:
        self.request = request
        self.state = state
        self._api = api
        excluded = excluded_by(request.exclude, state.objects, request.namespace, living.has_anywhere)
        self.copy: NamespaceCopy | None = None
        if request.namespace is not None and request.to_namespace is not None:
            self.copy = copy_namespace(state.objects, request.namespace, request.to_namespace, excluded)
        self.objects = objects = state.objects if self.copy is None else self.copy.objects
        namespace = request.to_namespace or request.namespace
        named = chosen(request.words, objects, namespace, living.has if request.prune else None)
        single, whole_types = replaced(request.overwrite, objects, namespace)
        replaceable = {key: objects.layout.identify(key) for key in replaced(request.replace, objects, namespace)[0]}
        self.named_for_replacement = self._references(single.union(replaceable))
        self.replaceable = [identity for identity in replaceable.values() if identity]
        # `--replace` also allows the object to be overwritten, because an update is often enough. This does not apply
        # to namespaces and CRDs, for which the option concerns the finalizers of the objects inside them.
        single |= {key for key, identity in replaceable.items() if identity and identity.kind not in CONTAINERS}
        refuse_excluded(excluded, objects, named.resources, named.keys | single)
        types = () if named.keys or "all" in request.words else named.resources
        self.wanted = Wanted(
            resources=named.resources,
            keys=named.keys | single if named.keys else named.keys,
            namespace=namespace,
            labels=request.labels,
            missing_in=state.later,
            overwritten=single,
            replaceable=self._references(replaceable),
            excluded=excluded,
            patches=patches,
            copied_from=self.copy.original if self.copy else "",
            not_copied=self.copy.left_out if self.copy else (),
            named_types=frozenset(resource.group_resource for resource in types),
            with_volumes=request.with_volumes,
            revoked=state.choice.revoked,
        )
        self._overwritten = single | whole_types

    def new_restore(self) -> Restore:
        """Create a `Restore` that has not yet read anything from the cluster."""
        request = self.request
        choice = self.state.choice
        return Restore(
            self._api,
            self.objects,
            self.wanted,
            overwrite=self._overwritten,
            wait_seconds=duration_seconds(request.wait or _WAIT),
            finalizer_seconds=duration_seconds(request.wait or _WAIT_FOR_FINALIZERS),
            selection=request.selection,
            is_other_cluster=request.into_other_cluster,
            prunes=request.prune,
            earlier=choice.found.earlier if choice.found else None,
            reach=choice.reach,
            command=fragment("{}{}", self.state.name.restore, request.target_options),
            helm_options=request.cluster_options("--kube-context"),
        )

    def _references(self, keys: Iterable[bytes]) -> frozenset[Reference]:
        return frozenset(Reference.to(identity) for identity in map(self.objects.layout.identify, keys) if identity)
