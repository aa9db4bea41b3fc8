"""One restore, from the first request to the last comparison: what `backstay kube restore` does, except for its output."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Sequence, Set

from backstay import errors
from backstay.errors.suggest import fragment
from backstay.kube.api_server import ApiServer, Served
from backstay.kube.compare import FieldChange, compare_objects
from backstay.kube.export import ExportContext
from backstay.kube.export.references import Reference
from backstay.kube.objects.cluster import Objects
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.restore.access_review import require_rights
from backstay.kube.restore.conflicts import differences
from backstay.kube.restore.executor import carry_out
from backstay.kube.restore.live_objects import Living
from backstay.kube.restore.object_writer import Writer
from backstay.kube.restore.planner import Planner
from backstay.kube.restore.request_bodies import fixed_fields
from backstay.kube.restore.selection import Wanted
from backstay.kube.restore.steps import Action, Plan, Step
from backstay.kube.restore.terminating_namespaces import ending_namespaces, wait_until_gone, webhook_remedy
from backstay.kube.safe_access import text
from backstay.kube.values import JsonObject
from backstay.text.plural import counted

_FIRST_NAMESPACE = Reference("", "Namespace", "", "kube-system")
"""Every cluster has this namespace from the start, so the uid of the namespace identifies the cluster."""
_MOST_NAMED = 10
_UNCHANGEABLE = re.compile(r"immutable|may not change|updates to .* are forbidden")
"""The server's words about fields that are fixed when the object is created."""
_LOST_BY_DELETION = {
    "persistentvolumeclaims": "the data on its volume, unless the reclaim policy is Retain; no backup of etcd has that data",
    "persistentvolumes": "the data on the volume, unless the reclaim policy is Retain; no backup of etcd has that data",
    "services": "its present addresses, and its load balancer if it has one",
    "customresourcedefinitions.apiextensions.k8s.io": "every object of this type, in all namespaces",
}


class Restore:
    """Call `wait_for_namespaces`, `plan`, `run` and `require_success` in this order; a dry run only plans."""

    def __init__(
        self,
        api: ApiServer,
        objects: Objects,
        wanted: Wanted,
        *,
        overwrite: Set[bytes] = frozenset(),
        wait_seconds: float,
        is_other_cluster: bool = False,
    ) -> None:
        self._api = api
        self._wanted = wanted
        self._wait_seconds = wait_seconds
        self._is_other_cluster = is_other_cluster
        self._served = Served(api)
        self._living = Living(api, self._served, wanted.namespace)
        self._new_planner: Callable[[], Planner] = lambda: Planner(
            objects.as_in(self._served.release),
            self._living,
            self._served,
            overwrite=overwrite,
            is_other_cluster=is_other_cluster,
        )
        self._planner = self._new_planner()
        self._may_work_later = False

    def wait_for_namespaces(self) -> None:
        """If namespaces that the restore needs are being deleted, wait until they are gone. Raises `NAMESPACE_ENDING`."""
        wanted = self._wanted.namespace
        ending = ending_namespaces(self._api, [wanted] if wanted is not None else None)
        if not ending:
            return
        steps = [step for step in self.plan().steps if step.action is not Action.LEAVE]
        needed = {step.identity.namespace or step.identity.name for step in steps}
        for name in ending:
            if name in needed:
                wait_until_gone(self._api, self._served, name, self._wait_seconds)
        self._living.forget()
        self._planner = self._new_planner()

    def plan(self) -> Plan:
        """The plan. Raises `OTHER_CLUSTER`, and `API_FORBIDDEN` if the user may not read the objects to compare."""
        if not self._is_other_cluster:
            self._require_same_cluster()
        return self._planner.plan(self._wanted)

    def run(self, plan: Plan) -> int:
        """Carry out `plan`.

        Returns how many of the written objects are the same as in the source. Raises `API_FORBIDDEN` before anything is written.
        """
        require_rights(self._api, plan)
        writer = Writer(self._api, self._served, self._living, plan, self._planner.judge)
        self._may_work_later = carry_out(plan, writer, wait_seconds=self._wait_seconds)
        whole = verify(plan, self._living, self._served, self._planner.context, wait_seconds=self._wait_seconds)
        self._may_work_later |= any(step.problem for step in plan.steps if step.is_done)
        return whole

    def require_success(self, plan: Plan) -> None:
        """Raise `RESTORE_INCOMPLETE`, `RESTORE_REFUSED` or `RESTORE_CONFLICT` if objects are not as in the source."""
        failed = [planned for planned in plan.steps if planned.problem]
        if failed:
            kind = errors.RESTORE_INCOMPLETE if self._may_work_later else errors.RESTORE_REFUSED
            raise kind.error(
                f"{counted(len(failed), 'object is', 'objects are')} not restored",
                why=_reasons(failed),
                next_step=next(filter(None, map(self._remedy, failed)), ""),
            )
        for step in plan.of(Action.OVERWRITE):
            if fixed := fixed_fields(step.identity, step.fields):
                raise errors.RESTORE_CONFLICT.error(
                    f"{_name(step)} still differs from the backup", why=", ".join(fixed), next_step=_by_deleting(step)
                )
        if conflicts := list(plan.of(Action.CONFLICT)):
            names = ", ".join(_name(conflict) for conflict in conflicts[:_MOST_NAMED])
            more = f" and {len(conflicts) - _MOST_NAMED} more" if len(conflicts) > _MOST_NAMED else ""
            first, kind_of_first = _name(conflicts[0]), conflicts[0].identity.group_resource
            all_of_kind = f", or {fragment('--overwrite {}', kind_of_first)} to replace all of this type"
            raise errors.RESTORE_CONFLICT.error(
                f"objects that differ from the backup, and were not replaced: {len(conflicts)}",
                why=f"{names}{more}",
                next_step=f"--dry-run shows the differences; add {fragment('--overwrite {}', first)} to replace {first}"
                + (all_of_kind if len(conflicts) > 1 else ""),
            )

    def _remedy(self, step: Step) -> str:
        """What to do about one object that the server refuses; empty if nothing is known beyond the server's message."""
        if step.action is Action.OVERWRITE and _UNCHANGEABLE.search(step.problem):
            return _by_deleting(step)
        return webhook_remedy(self._api, step.problem)

    def _require_same_cluster(self) -> None:
        """Compare the uids of the namespace kube-system. A user who may not read it is trusted to have chosen the right context."""
        stored, living = self._planner.stored(_FIRST_NAMESPACE), self._living.referred(_FIRST_NAMESPACE)
        uids = [text(obj, "metadata", "uid") for obj in (stored.json if stored is not None else None, living)]
        if all(uids) and uids[0] != uids[1]:
            raise errors.OTHER_CLUSTER.error(
                "the backup is not from the cluster of this kubeconfig context",
                where=f"{self._api.access.server}, context {self._api.access.context}",
            )


def _reasons(steps: Sequence[Step]) -> str:
    lines = [f"{_name(step)}: {step.problem.partition(chr(10))[0]}" for step in steps[:_MOST_NAMED]]
    return "\n".join(lines + [f"and {len(steps) - _MOST_NAMED} more"] * (len(steps) > _MOST_NAMED))


def _name(step: Step) -> str:
    return f"{step.identity.group_resource}/{step.identity.name}"


def _by_deleting(step: Step) -> str:
    """The decision about fields that are fixed when an object is created."""
    namespace = step.identity.namespace
    place = f" in the namespace {namespace}" if namespace else ""
    loss = _LOST_BY_DELETION.get(step.identity.group_resource, "its present contents, and the objects that it owns")
    return (
        f"no update can change these fields. Decide whether to keep {_name(step)}{place} as it is. If you delete it, "
        f"the same command creates it from the backup, but you lose {loss}"
    )


# --- verification ---
#
# Reads every restored object again and compares it with the source; waits until claims that were bound are bound again.


_PAUSE_SECONDS = 1.0


def verify(
    plan: Plan,
    living: Living,
    served: Served,
    context: ExportContext,
    *,
    wait_seconds: float,
    pause: Callable[[float], None] = time.sleep,
    now: Callable[[], float] = time.monotonic,
) -> int:
    """Set `fields` of every written step to the remaining differences, and `problem` if the object is missing or not bound.

    Returns how many objects are the same as in the source.
    """
    written = [done for done in plan.writing if done.is_done]
    deadline = now() + wait_seconds
    while True:
        living.forget()
        waits = False
        for step in written:
            endpoint = served.find(step.body["apiVersion"], step.identity.kind)
            found = (
                living.find(endpoint, step.identity.kind, step.identity.namespace, step.identity.name)
                if endpoint
                else None
            )
            step.fields, step.problem = (), ""
            if found is None:
                step.problem = "somebody or a controller deleted the object again"
                continue
            step.living = found
            step.fields = _differences(step, found, context)
            if _was_bound(step) and text(found, "status", "phase") != "Bound":
                step.problem, waits = f"the claim is {text(found, 'status', 'phase')}, but was bound", True
        if not waits or now() >= deadline:
            return sum(not done.fields and not done.problem for done in written)
        pause(_PAUSE_SECONDS)


def _differences(step: Step, found: JsonObject, context: ExportContext) -> tuple[FieldChange, ...]:
    fields = differences(step.identity, step.stored, found, context)
    if is_of_kubernetes(step.identity.group) or "status" not in step.stored:
        return fields
    status = compare_objects({"status": step.stored["status"]}, {"status": found.get("status")})
    return fields + tuple(change for change in status if change not in fields)


def _was_bound(step: Step) -> bool:
    """Whether the claim was bound and gets its old volume back. Other claims may stay unbound until a Pod uses them."""
    is_claim = step.identity.group_resource == "persistentvolumeclaims" and bool(text(step.body, "spec", "volumeName"))
    return is_claim and text(step.stored, "status", "phase") == "Bound"
