"""Finds what would undo a recovery of a StatefulSet, or would delete its data. Changes nothing."""

from __future__ import annotations

from collections.abc import Iterator

from backstay import errors
from backstay.host.member.interface import Obstacle
from backstay.kube.gitops import gitops_tool
from backstay.kube.safe_access import mappings, text
from backstay.remote.statefulset.connection import Volumes
from backstay.remote.statefulset.workload import StatefulSet

_HOW_TO_PAUSE = {
    "Argo CD": "switch off the automated sync of its Application",
    "Flux": "suspend its HelmRelease or Kustomization",
}


def refuse_interference(volumes: Volumes, *, scales: bool, is_paused: bool) -> None:
    """Raise `START_PREVENTED`. The StatefulSet does not show whether a controller `is_paused`, so the user has to say that."""
    dangers = list(_dangers(volumes)) if scales else []
    controllers = [] if is_paused else list(_controllers(volumes.statefulset, scales=scales))
    if obstacles := [*dangers, *controllers]:
        again = "run the same command with --skip-preflight" if controllers else "run the same command again"
        raise errors.START_PREVENTED.error(
            f"something would interfere with the recovery of {volumes.statefulset}, so nothing was changed",
            why="; ".join(obstacle.why for obstacle in obstacles),
            next_step=f"{'; '.join(obstacle.remedy for obstacle in obstacles)}; then {again}",
        )


def _dangers(volumes: Volumes) -> Iterator[Obstacle]:
    if any(state.restores_itself for state in volumes.states.values()):
        yield Obstacle(
            why="with ETCD_DISASTER_RECOVERY, a pod that starts without a quorum deletes its data",
            remedy="set that variable to `no` in the StatefulSet (in the chart: disasterRecovery.enabled)",
        )
    if text(volumes.statefulset.manifest, "spec", "persistentVolumeClaimRetentionPolicy", "whenScaled") == "Delete":
        yield Obstacle(
            why="scaling down would delete the claims",
            remedy="set persistentVolumeClaimRetentionPolicy.whenScaled to Retain",
        )


def _controllers(statefulset: StatefulSet, *, scales: bool) -> Iterator[Obstacle]:
    for owner in mappings(statefulset.manifest, "metadata", "ownerReferences"):
        yield Obstacle(
            why=f"it belongs to the {owner['kind']} {owner['name']}",
            remedy=f"pause the operator of that {owner['kind']}",
        )
    if not scales:
        return
    if tool := gitops_tool(statefulset.manifest):
        yield Obstacle(why=f"{tool} may scale it up again", remedy=_HOW_TO_PAUSE[tool])
    for scaler in statefulset.api.collection(statefulset.path("horizontalpodautoscalers", group="autoscaling")):
        scaled = scaler["spec"]["scaleTargetRef"]
        if (scaled["kind"], scaled["name"]) == ("StatefulSet", statefulset.name):
            name = text(scaler, "metadata", "name")
            yield Obstacle(why=f"the HorizontalPodAutoscaler {name} sets its replicas", remedy="remove that autoscaler")
