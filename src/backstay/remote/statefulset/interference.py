"""Read-only checks for settings and controllers that would undo a StatefulSet's recovery or delete its data."""

import re
from collections.abc import Iterator, Sequence

from backstay import errors
from backstay.host.member.interface import Obstacle
from backstay.kube.gitops import gitops_tool
from backstay.kube.safe_access import mapping, mappings, text
from backstay.remote.recovery.plan import ClusterPlan
from backstay.remote.statefulset.connection import Volumes
from backstay.remote.statefulset.workload import StatefulSet

_HOW_TO_PAUSE = {
    "Argo CD": "disable automated sync for its Application",
    "Flux": "suspend its HelmRelease or Kustomization",
}


def refuse_interference(volumes: Volumes, plan: ClusterPlan, *, is_paused: bool) -> None:
    """Raise `StartPrevented` if a setting or controller could interfere with the recovery.

    The StatefulSet does not show whether its controllers are paused, so the user must confirm this through `is_paused`.
    """
    scales = plan.source is not None
    dangers = [*_deleting_hook(volumes.statefulset), *(_dangers(volumes) if scales else ())]
    controllers = [] if is_paused else list(_controllers(volumes.statefulset, scales=scales))
    controllers += _doubts(volumes.statefulset, plan) if scales and not is_paused else ()
    _refuse(volumes.statefulset, dangers, controllers)


def refuse_template_managers(statefulset: StatefulSet, *, is_paused: bool) -> None:
    """Raise `StartPrevented` if a controller might revert the updateStrategy while the pod template is being edited,
    unless the user has confirmed that the controllers are paused (`is_paused`).
    """
    controllers = list(_controllers(statefulset, scales=False))
    if tool := gitops_tool(statefulset.manifest):
        controllers.append(Obstacle(why=f"{tool} may start a rolling update", remedy=_HOW_TO_PAUSE[tool]))
    _refuse(statefulset, [], [] if is_paused else controllers)


def _refuse(statefulset: StatefulSet, dangers: Sequence[Obstacle], controllers: Sequence[Obstacle]) -> None:
    if obstacles := [*dangers, *controllers]:
        again = "rerun the command with --skip-preflight" if controllers else "rerun the command"
        raise errors.StartPrevented(
            f"preflight checks found a problem that could interfere with the recovery of {statefulset}, so nothing was changed",
            why="; ".join(obstacle.why for obstacle in obstacles),
            next_step=f"{'; '.join(obstacle.remedy for obstacle in obstacles)}; then {again}",
        )


def _pre_stop(statefulset: StatefulSet) -> str:
    return " ".join(mapping(statefulset.container, "lifecycle", "preStop", "exec").get("command", ()))


def _deleting_hook(statefulset: StatefulSet) -> Iterator[Obstacle]:
    if re.search(r"\brm\s", _pre_stop(statefulset)):
        yield Obstacle(
            why="the pods' preStop hook deletes files, so the old data could not be preserved",
            remedy="copy the data from the volumes, then remove the hook from the StatefulSet and its pods",
        )


def _doubts(statefulset: StatefulSet, plan: ClusterPlan) -> Iterator[Obstacle]:
    if plan.replaces_serving and _pre_stop(statefulset):
        yield Obstacle(
            why="the preStop hook may remove etcd members or delete their data when the pods stop, which would make "
            "a rollback impossible",
            remedy="save a snapshot of the running cluster",
        )
    following = int(statefulset.pod_names[-1].rpartition("-")[2]) + 1
    for claim in statefulset.left_claims(f"{statefulset.name}-{following}"):
        yield Obstacle(
            why=f"PVC {claim} was left behind when the StatefulSet was scaled down, and its data was not compared",
            remedy="if you still need that data, scale the StatefulSet up to include the PVC",
        )


def _dangers(volumes: Volumes) -> Iterator[Obstacle]:
    if any(state.restores_itself for state in volumes.states.values()):
        yield Obstacle(
            why="ETCD_DISASTER_RECOVERY is enabled, so a pod deletes its data if it starts while the cluster has no quorum",
            remedy="edit the StatefulSet directly and set that environment variable to `no`. Do not turn off "
            "disasterRecovery.enabled in the chart, because Helm may then delete the PVC that holds the chart's "
            "snapshots",
        )
    if text(volumes.statefulset.manifest, "spec", "persistentVolumeClaimRetentionPolicy", "whenScaled") == "Delete":
        yield Obstacle(
            why="scaling down would delete the PVCs",
            remedy="set persistentVolumeClaimRetentionPolicy.whenScaled to Retain",
        )


def _controllers(statefulset: StatefulSet, *, scales: bool) -> Iterator[Obstacle]:
    for owner in mappings(statefulset.manifest, "metadata", "ownerReferences"):
        yield Obstacle(
            why=f"it is owned by {owner['kind']} {owner['name']}",
            remedy=f"pause the operator that manages that {owner['kind']}",
        )
    if not scales:
        return
    if tool := gitops_tool(statefulset.manifest):
        yield Obstacle(why=f"{tool} may scale it back up", remedy=_HOW_TO_PAUSE[tool])
    for scaler in statefulset.api.collection(statefulset.path("horizontalpodautoscalers", group="autoscaling")):
        scaled = scaler["spec"]["scaleTargetRef"]
        if (scaled["kind"], scaled["name"]) == ("StatefulSet", statefulset.name):
            name = text(scaler, "metadata", "name")
            yield Obstacle(
                why=f"HorizontalPodAutoscaler {name} controls its replica count", remedy="remove that autoscaler"
            )
