"""Handle the dependencies of restored objects.

This module limits the side effects of objects that are restored only as dependencies. It also finds the dependencies
that will still be missing after the restore.
"""

from collections.abc import Callable, Iterator
from functools import cached_property

from backstay import errors
from backstay.errors.suggest import advice
from backstay.kube.api_server import Served
from backstay.kube.api_server.client import TypeUnavailable
from backstay.kube.export.creators import Creator
from backstay.kube.export.references import (
    CONTAINERS,
    IN_EVERY_NAMESPACE,
    Reference,
    account_of,
    claims_of_replicas,
    data_source_of,
    needs,
    pod_of,
    pull_secrets,
    uses,
)
from backstay.kube.finalizers import is_gone
from backstay.kube.objects.cluster import Choice, Objects
from backstay.kube.printers.label_selectors import LabelSelector, read_label_selector, selector_text
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.remedies import Remedies
from backstay.kube.restore.selection import Wanted
from backstay.kube.restore.steps import Action, Lack, Plan, Step
from backstay.kube.safe_access import is_true, mapping, mappings, text
from backstay.kube.values import JsonObject, KubernetesObject

_DEFAULT_CLASS = "kubernetes.io/is-default-class"
"""The suffix of the annotation that marks a default StorageClass, IngressClass or VolumeSnapshotClass."""
_AGGREGATION = "aggregate-to-"
_NOWHERE = "it does not exist in the cluster or in the backup"
_NOT_DEFAULT = (
    "this class will not be marked as the cluster-wide default, because it is being restored only as a dependency of "
    "another object"
)
_NOT_AGGREGATED = (
    "this role's rules will not be aggregated into other roles, because it is being restored only as a dependency of "
    "another object"
)


class Confinement:
    """Adjusts objects that are restored only because other objects depend on them, so that they do not affect the rest
    of the cluster. For example, such a PriorityClass does not become the default.
    """

    def __init__(self, objects: Objects, living: Living, served: Served) -> None:
        self._objects, self._living, self._served = objects, living, served

    def confined(self, kind: str, obj: JsonObject) -> tuple[JsonObject, str]:
        """Remove default-class markers and role aggregation labels from the object, and return it with the reason for
        the change.
        """
        if kind == "PriorityClass" and is_true(obj, "globalDefault"):
            return {name: value for name, value in obj.items() if name != "globalDefault"}, _NOT_DEFAULT
        if kind == "ClusterRole":
            return self._unaggregated(obj)
        return _without_marks(
            obj, "annotations", lambda name, value: name.endswith(_DEFAULT_CLASS) and value == "true", _NOT_DEFAULT
        )

    def is_aggregated(self, obj: JsonObject) -> bool:
        """Check whether the object is a ClusterRole whose rules are aggregated into another role.

        The role does not need a particular label for this, because an aggregation selector can also match on the
        absence of a label.
        """
        return text(obj, "kind") == "ClusterRole" and any(self._matching(obj))

    def _unaggregated(self, role: JsonObject) -> tuple[JsonObject, str]:
        """Remove the aggregation labels from a ClusterRole. If the cluster's selectors cannot be read, remove all
        labels, because any of them could match.
        """
        read = {requirement.name for selector in self._matching(role) for requirement in selector.requirements}
        confined, why = _without_marks(
            role,
            "labels",
            lambda name, _: _AGGREGATION in name or name in read or self._present is None,
            _NOT_AGGREGATED,
        )
        return confined, _NOT_AGGREGATED if self.is_aggregated(confined) else why

    def _matching(self, role: JsonObject) -> Iterator[LabelSelector]:
        name, labels = text(role, "metadata", "name"), mapping(role, "metadata", "labels")
        return (selector for owner, selector in self._selectors if owner != name and selector.fits(labels))

    @cached_property
    def _selectors(self) -> list[tuple[str, LabelSelector]]:
        """The selectors of all aggregated ClusterRoles, each paired with the role's name.

        Roles in the source are included because this restore or a later one may recreate them.
        """
        stored = (obj.json for obj in self._objects.objects(Choice(self._objects.find("clusterroles"))))
        return [
            (text(role, "metadata", "name"), read_label_selector(selector_text(selector)))
            for role in (*stored, *(self._present or ()))
            for selector in mappings(role, "aggregationRule", "clusterRoleSelectors")
        ]

    @cached_property
    def _present(self) -> list[JsonObject] | None:
        """The ClusterRoles in the live cluster, or None if they cannot be listed."""
        endpoint = self._served.find("rbac.authorization.k8s.io/v1", "ClusterRole")
        try:
            return list(self._living.all(endpoint, "ClusterRole")) if endpoint is not None else []
        except errors.ApiForbidden, TypeUnavailable:
            return None


def _without_marks(obj: JsonObject, part: str, is_mark: Callable[[str, str], bool], why: str) -> tuple[JsonObject, str]:
    marks = mapping(obj, "metadata", part)
    kept = {name: value for name, value in marks.items() if not is_mark(name, value)}
    if kept == marks:
        return obj, ""
    metadata = {name: value for name, value in mapping(obj, "metadata").items() if name != part}
    return {**obj, "metadata": {**metadata, **({part: kept} if kept else {})}}, why


class Lacks:
    """Finds objects that the restored objects depend on, but that will still be missing after the restore. Excluded
    objects are reported separately by the planner.
    """

    def __init__(
        self,
        plan: Plan,
        objects: Objects,
        stored: Callable[[Reference], KubernetesObject | None],
        living: Living,
        wanted: Wanted,
        remedies: Remedies,
    ) -> None:
        self._steps = {step.reference: step for step in plan.steps}
        self._objects, self._stored, self._living = objects, stored, living
        self._wanted, self._remedies = wanted, remedies

    def find(self) -> list[Lack]:
        """Return each missing dependency once, with the first object that needs it."""
        written = [
            step
            for step in self._steps.values()
            if (step.may_be_created or step.action is Action.OVERWRITE) and step.creator is not Creator.HISTORY
        ]
        found = [lack for step in written for lack in (*self._referred(step), *self._pull_secrets(step))]
        found += sorted(self._bindings(written), key=lambda lack: not lack.is_revoked)
        return list({lack.reference: lack for lack in reversed(found)}.values())[::-1]

    def _referred(self, step: Step) -> Iterator[Lack]:
        identity, has_volume = step.identity, self._needs_no_new_volume(step)
        source = data_source_of(step.body) if identity.kind == "PersistentVolumeClaim" and not has_volume else None
        for reference in (*needs(identity, step.stored), *uses(identity, step.stored, with_optional=False), source):
            if (
                reference is None
                or reference.kind in CONTAINERS
                or (reference.kind, reference.name) in IN_EVERY_NAMESPACE
            ):
                continue
            if reference.kind == "StorageClass" and has_volume:
                continue  # The StorageClass is needed only to provision a new volume.
            planned = self._steps.get(reference)
            if planned is not None and planned.was_missing and not planned.is_expected:
                yield Lack(reference, step.reference, "it is not restored", planned.remedy)
            elif planned is None and self._stored(reference) is None and self._is_missing(reference):
                yield Lack(reference, step.reference, _NOWHERE, "")

    def _needs_no_new_volume(self, step: Step) -> bool:
        """Check whether a PVC, volume or StatefulSet does not need a new volume.

        For a StatefulSet, it is enough that each of its PVCs exists or is in the plan. The PVCs in the plan are checked
        separately.
        """
        if step.identity.group_resource == "statefulsets.apps":
            claims = claims_of_replicas(step.identity, step.stored)
            return all(claim in self._steps or not self._is_missing(claim) for claim in claims)
        return bool(step.volume) or step.identity.group_resource == "persistentvolumes"

    def _pull_secrets(self, step: Step) -> Iterator[Lack]:
        """Yield the image pull secrets that a workload used to get from its ServiceAccount and will no longer have.

        An existing ServiceAccount is not modified for one workload, because that would affect every pod that uses it.
        """
        pod, namespace = pod_of(step.identity, step.stored), step.identity.namespace
        reference = account_of(namespace, pod)
        planned = self._steps.get(reference)
        if not pod or pull_secrets(namespace, pod) or (planned is not None and planned.action.writes):
            return
        account = self._stored(reference)
        if account is None or not (former := pull_secrets(namespace, account.json)):
            return
        living = self._living.referred(reference)
        for secret in former if living else ():
            if secret not in pull_secrets(namespace, living):
                why = f"{reference} no longer lists this Secret in imagePullSecrets"
                remedy = advice(
                    "to update the ServiceAccount, which affects all pods that use it, {}",
                    self._remedies.by_overwriting(account.identity),
                )
                yield Lack(secret, step.reference, why, remedy)
            elif self._stored(secret) is None and self._is_missing(secret):
                yield Lack(secret, step.reference, _NOWHERE, "")

    def _bindings(self, written: list[Step]) -> Iterator[Lack]:
        """Yield the missing role bindings of ServiceAccounts, searching all namespaces.

        A ServiceAccount is considered if it is restored or if a restored workload uses it. These bindings are not
        restored automatically because they may also grant permissions to other subjects.
        """
        users = {
            step.reference: step.reference for step in written if step.identity.group_resource == "serviceaccounts"
        }
        users |= {
            account_of(step.identity.namespace, pod): step.reference
            for step in written
            if (pod := pod_of(step.identity, step.stored))
        }
        accounts = {subject: account for account in users for subject in _subjects_of_account(account)}
        choices = [Choice(self._objects.find(name)) for name in ("rolebindings", "clusterrolebindings") if users]
        for binding in (obj for choice in choices for obj in self._objects.objects(choice)):
            reference = Reference.to(binding.identity)
            planned = self._steps.get(reference)
            if (planned is not None and not planned.is_withheld) or self._wanted.excluded.has(binding.identity):
                continue
            for subject in _subjects_of_binding(binding):
                if (account := accounts.get(subject)) is not None and self._is_missing(reference):
                    yield self._missing_binding(binding, account, users[account])

    def _missing_binding(self, binding: KubernetesObject, account: Reference, user: Reference) -> Lack:
        reference = Reference.to(binding.identity)
        is_revoked = reference in self._steps and reference in self._wanted.revoked
        fate = "was deleted before the incident" if is_revoked else "is not selected"
        return Lack(
            reference=reference,
            user=user,
            why=f"it granted permissions to {account} and {fate}",
            remedy=self._remedies.by_naming(binding.identity),
            is_revoked=is_revoked and user != account,
        )

    def _is_missing(self, reference: Reference) -> bool:
        return is_gone(self._living.referred(reference))


def _subjects_of_account(account: Reference) -> Iterator[Reference]:
    """Yield the RBAC subjects that match a ServiceAccount, excluding the groups that contain every ServiceAccount in
    the cluster.
    """
    yield account
    yield Reference("", "User", "", f"system:serviceaccount:{account.namespace}:{account.name}")
    yield Reference("", "Group", "", f"system:serviceaccounts:{account.namespace}")


def _subjects_of_binding(binding: KubernetesObject) -> Iterator[Reference]:
    for subject in mappings(binding.json, "subjects"):
        kind, namespace = text(subject, "kind"), text(subject, "namespace") or binding.identity.namespace
        yield Reference("", kind, namespace if kind == "ServiceAccount" else "", text(subject, "name"))
