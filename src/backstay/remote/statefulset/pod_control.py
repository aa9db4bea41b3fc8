"""Stops and starts individual pods of a StatefulSet, although Kubernetes provides only a replica count.

A pod that must exist but must not run is *parked*: its container image is replaced with backstay's image, which
contains neither etcd nor a startup script. This works because the image of an existing pod can be changed, unlike its
command. To start a parked pod, backstay deletes and recreates it, which also resets the kubelet's restart back-off.
"""

import threading
from datetime import datetime

from backstay import errors
from backstay.errors.suggest import READ_ONLY, suggest
from backstay.host.logs import parse_log
from backstay.kube.safe_access import has_condition, mapping, text
from backstay.kube.values import JsonObject
from backstay.remote.statefulset.pod_log import log_lines
from backstay.remote.statefulset.workload import DRY_RUN, StatefulSet
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll

PARKED = "backstay/parked"
POD_SECONDS = 300.0
POLL_SECONDS = 1.0

_STRATEGIC_PATCH = "application/strategic-merge-patch+json"
_OVERTAKEN = (404, 409)
"""The HTTP status codes returned when the controller has concurrently deleted or created the pod."""


class PodControl:
    """Stops and starts the pods of a StatefulSet.

    `held` contains the pods that must stay stopped. `nodes` maps each pod to the node on which backstay's Job for that
    pod has attached the pod's volume.
    """

    def __init__(self, statefulset: StatefulSet, image: str, clock: Clock) -> None:
        self.held: set[str] = set()
        self.nodes: dict[str, str] = {}
        self._set, self._image, self._clock = statefulset, image, clock
        self._changing = threading.Lock()
        self._started: dict[str, datetime] = {}

    def require_permissions(self) -> None:
        """Check permission to scale and to patch and delete pods, using dry runs. Raises `ApiForbidden` if one is not allowed."""
        self._set.scale(0, is_dry_run=True)
        self.require_permissions_for(self._set.pod_names[0])

    def require_permissions_for(self, name: str) -> None:
        """Check permission to patch and delete the pod `name` using dry runs. Raises `ApiForbidden` if either is not allowed."""
        self._change("PATCH", name + DRY_RUN, self._parking)
        self._change("DELETE", name, {"dryRun": ["All"]})

    def recreate(self, name: str) -> None:
        """Delete the pod and wait for the controller to recreate it. Raises `ComponentStuck` on timeout."""
        old = self._set.pod(name)
        if old is not None:
            self._delete(old)
        for _ in poll(self._clock, timeout=self._stop_seconds, interval=POLL_SECONDS):
            if text(self._set.pod(name), "metadata", "uid") not in ("", text(old, "metadata", "uid")):
                return
        inspect_command = suggest(READ_ONLY, "kubectl -n {} get events", self._set.namespace)
        raise errors.ComponentStuck(
            f"Kubernetes has not recreated pod {name}", next_step=f"run `{inspect_command}` to find the cause"
        )

    def stop_all(self) -> None:
        """Scale the StatefulSet to zero and wait until all pods have been deleted. Raises `ComponentStuck` if they do not stop."""
        self._set.scale(0)
        for _ in poll(self._clock, timeout=self._stop_seconds, interval=POLL_SECONDS):
            pods = list(filter(None, map(self._set.pod, self._set.pod_names)))
            if not pods:
                return
            if self._set.read()["spec"]["replicas"]:
                raise errors.ComponentStuck(
                    f"another client scaled {self._set} back up",
                    next_step="pause the controller or tool that manages the StatefulSet's replica count",
                )
            for pod in pods:
                # Delete the pods directly, because with OrderedReady the controller would wait for unhealthy pods.
                self._delete(pod)
        raise self._stuck(pods[0]["metadata"]["name"])

    def stop(self, name: str) -> None:
        """Stop etcd in the pod, if it exists, by replacing its image, and wait for etcd to exit. Raises
        `ComponentStuck` on timeout.
        """
        with self._changing:
            self.held.add(name)
        for _ in poll(self._clock, timeout=self._stop_seconds, interval=POLL_SECONDS):
            pod = self._set.pod(name)
            if pod is None:
                return
            if not self._is_parked(pod):
                self._change("PATCH", name, self._parking)
            elif "running" not in mapping(self._set.status_in(pod), "state"):
                return
        raise self._stuck(name)

    def start(self, name: str) -> None:
        """Start the pod and wait a limited time for its container. The caller must check whether etcd is healthy."""
        self._started[name] = self._clock.now()
        needed = self._set.pod_names.index(name) + 1
        with self._changing:
            old = self._set.pod(name)
            is_pausing = text(self._set.status_in(old), "state", "waiting", "reason") == "CrashLoopBackOff"
            if old is not None and (name in self.held or self._is_parked(old) or is_pausing):
                self._delete(old)
            self.held.discard(name)
            if self._set.read()["spec"]["replicas"] < needed:
                self._set.scale(needed)
        for _ in poll(self._clock, timeout=POD_SECONDS, interval=POLL_SECONDS):
            self._park_held()
            pod = self._set.pod(name)
            if pod is None and self._waits_for_others(name):
                self._change("POST", "", self._set.new_pod(name))
            elif pod is not None and not text(pod, "metadata", "deletionTimestamp"):
                status = self._set.status_in(pod)
                if {"running", "terminated"} & {*mapping(status, "state"), *mapping(status, "lastState")}:
                    return
                self._refuse_other_node(name, text(pod, "spec", "nodeName"))

    def last_error(self, name: str) -> str:
        """Return the last error that etcd logged since the pod was started, or "" if there is none or the user cannot
        read the log.
        """
        if name not in self._started:
            return ""
        # Also check the previous container, because the kubelet may have just restarted it.
        for previous in (False, True):
            log = parse_log(name, log_lines(self._set, name, previous=previous))
            if error := log.error_since(self._started[name]):
                return error
        return ""

    def _park_held(self) -> None:
        """Stop the pods that must not run, because scaling up also creates the pods with lower ordinals."""
        with self._changing:
            for name in self.held:
                if (pod := self._set.pod(name)) is not None and not self._is_parked(pod):
                    self._change("PATCH", name, self._parking)

    def _waits_for_others(self, name: str) -> bool:
        if text(self._set.manifest, "spec", "podManagementPolicy") == "Parallel":
            return False
        earlier = self._set.pod_names[: self._set.pod_names.index(name)]
        return not all(has_condition(self._set.pod(other) or {}, "Ready") for other in earlier)

    def _refuse_other_node(self, name: str, node: str) -> None:
        claims = self._set.claims_of(name).values()
        if node not in ("", self.nodes[name]) and any(
            "ReadWriteMany" not in self._set.access_modes(one) for one in claims
        ):
            raise errors.ComponentStuck(
                f"pod {name} was scheduled on node {node}, but a backstay Job has the pod's volume mounted on node "
                f"{self.nodes[name]}",
                next_step="the data is not affected: this Job will exit, and the next Job will run on the pod's node",
            )

    @property
    def _parking(self) -> JsonObject:
        container = {"name": self._set.container["name"], "image": self._image}
        return {"metadata": {"annotations": {PARKED: "true"}}, "spec": {"containers": [container]}}

    @property
    def _stop_seconds(self) -> float:
        return POD_SECONDS + float(self._set.template["spec"].get("terminationGracePeriodSeconds", 0))

    def _is_parked(self, pod: JsonObject) -> bool:
        return PARKED in mapping(pod, "metadata", "annotations")

    def _delete(self, pod: JsonObject) -> None:
        if not text(pod, "metadata", "deletionTimestamp"):
            self._change("DELETE", pod["metadata"]["name"], {"preconditions": {"uid": pod["metadata"]["uid"]}})

    def _change(self, method: str, name: str, body: JsonObject) -> None:
        api, path = self._set.api, self._set.path("pods", name)
        answer = api.call(
            method, path, body, content_type=_STRATEGIC_PATCH if method == "PATCH" else "application/json"
        )
        if answer.status not in _OVERTAKEN:
            api.require(answer, method, path)

    def _stuck(self, name: str) -> errors.BackstayError:
        inspect_command = suggest(READ_ONLY, "kubectl -n {} describe pod {}", self._set.namespace, name)
        return errors.ComponentStuck(f"pod {name} did not stop", next_step=f"run `{inspect_command}` to find the cause")
