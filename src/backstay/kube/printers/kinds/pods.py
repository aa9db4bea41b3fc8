"""Table columns for pods, including the `Status` column, which is derived from the phase, conditions and container
states.

The status normally comes from the first of these that applies:

* `Terminating` or `Unknown`, if the pod is being deleted and has not finished.
* The state of the init container that is blocking the pod.
* The state of the first main container that is waiting or terminated.
* In most other cases, the pod's phase.
"""

from typing import NamedTuple

from backstay.kube.printers.ages import age
from backstay.kube.printers.columns import (
    AGE,
    NAME,
    NONE,
    Column,
    Context,
    conditions,
    flag,
    is_true,
    items,
    labels_text,
    number,
    part,
    text,
)
from backstay.kube.values import JsonObject

_ENDED = ("Succeeded", "Failed")


class PodState(NamedTuple):
    """A summary of the states of a pod's containers."""

    ready: int
    containers: int
    word: str
    restarts: int
    last_restart: str
    """The latest termination time among the restarts counted in `restarts`, or an empty string if there are none."""


def pod_state(pod: JsonObject) -> PodState:
    """Compute the pod's readiness, status and restart count as kubectl displays them."""
    init_containers = items(pod, "spec", "initContainers")
    sidecars = {text(container, "name") for container in init_containers if container.get("restartPolicy") == "Always"}
    containers = len(items(pod, "spec", "containers")) + sum(
        text(container, "name") in sidecars for container in init_containers
    )
    phase = text(pod, "status", "phase")
    word = text(pod, "status", "reason", default=phase)
    if any(
        condition.get("type") == "PodScheduled" and condition.get("reason") == "SchedulingGated"
        for condition in items(pod, "status", "conditions")
    ):
        word = "SchedulingGated"
    first = _initializing(pod, sidecars, word, len(init_containers))
    ready, word, restarts, last_restart = first.ready, first.word, first.restarts, first.last_restart
    if not first.holds_up or is_true(conditions(pod).get("Initialized")):
        ready, word, restarts, last_restart = _running(pod, first)
    if part(pod, "metadata", "deletionTimestamp") is not None:
        if text(pod, "status", "reason") == "NodeLost":
            word = "Unknown"
        elif phase not in _ENDED:
            word = "Terminating"
    return PodState(ready, containers, word, restarts, last_restart)


class _Initializing(NamedTuple):
    ready: int
    word: str
    restarts: int
    last_restart: str
    sidecar_restarts: int
    sidecar_last_restart: str
    holds_up: bool


def _initializing(pod: JsonObject, sidecars: set[str], word: str, total: int) -> _Initializing:
    """Summarise the init containers, stopping at the first one that is blocking the pod."""
    ready = restarts = sidecar_restarts = 0
    last = sidecar_last = ""
    for index, status in enumerate(items(pod, "status", "initContainerStatuses")):
        is_sidecar = text(status, "name") in sidecars
        ended_before = text(status, "lastState", "terminated", "finishedAt")
        restarts += number(status, "restartCount")
        last = max(last, ended_before)
        if is_sidecar:
            sidecar_restarts += number(status, "restartCount")
            sidecar_last = max(sidecar_last, ended_before)
        terminated = part(status, "state", "terminated")
        if isinstance(terminated, dict) and number(terminated, "exitCode") == 0:
            continue
        if is_sidecar and flag(status, "started"):
            ready += flag(status, "ready")
            continue
        waiting = text(status, "state", "waiting", "reason")
        if isinstance(terminated, dict):
            word = f"Init:{_ending(terminated)}"
        elif waiting and waiting != "PodInitializing":
            word = f"Init:{waiting}"
        else:
            word = f"Init:{index}/{total}"
        return _Initializing(ready, word, restarts, last, sidecar_restarts, sidecar_last, holds_up=True)
    return _Initializing(ready, word, restarts, last, sidecar_restarts, sidecar_last, holds_up=False)


def _running(pod: JsonObject, first: _Initializing) -> tuple[int, str, int, str]:
    """Summarise the main containers.

    They are processed in reverse so that the first waiting or terminated container determines the status.
    """
    ready, word = first.ready, first.word
    restarts, last = first.sidecar_restarts, first.sidecar_last_restart
    has_running, failure = False, ""
    for status in reversed(items(pod, "status", "containerStatuses")):
        restarts += number(status, "restartCount")
        last = max(last, text(status, "lastState", "terminated", "finishedAt"))
        waiting, terminated = text(status, "state", "waiting", "reason"), part(status, "state", "terminated")
        if waiting:
            word = waiting
        elif isinstance(terminated, dict):
            word = _ending(terminated)
            if number(terminated, "exitCode"):
                failure = word
        elif flag(status, "ready") and part(status, "state", "running") is not None:
            has_running = True
            ready += 1
    if word == "Completed":
        if has_running and is_true(_first(pod, "Ready")):
            word = "Running"
        elif failure:
            word = failure
        elif has_running:
            word = "NotReady"
    return ready, word, restarts, last


def _first(pod: JsonObject, condition: str) -> JsonObject | None:
    found = (entry for entry in items(pod, "status", "conditions") if entry.get("type") == condition)
    return next((entry for entry in found if is_true(entry)), None)


def _ending(terminated: JsonObject) -> str:
    reason, signal = text(terminated, "reason"), number(terminated, "signal")
    return reason or (f"Signal:{signal}" if signal else f"ExitCode:{number(terminated, 'exitCode')}")


class _Row:
    """A cache of the pod state for the current table row, which three of the row's cells need."""

    def __init__(self) -> None:
        self._last: tuple[JsonObject, PodState] | None = None

    def state(self, pod: JsonObject, *, is_first: bool = False) -> PodState:
        last = self._last
        if is_first or last is None or last[0] is not pod:
            last = self._last = pod, pod_state(pod)
        return last[1]


_ROW = _Row()


def _ready(pod: JsonObject, _: Context) -> str:
    state = _ROW.state(pod, is_first=True)
    return f"{state.ready}/{state.containers}"


def _status(pod: JsonObject, _: Context) -> str:
    return _ROW.state(pod).word


def _restarts(pod: JsonObject, context: Context) -> str:
    state = _ROW.state(pod)
    if state.restarts and state.last_restart:
        return f"{state.restarts} ({age(state.last_restart, context.now)} ago)"
    return str(state.restarts)


def _address(pod: JsonObject, _: Context) -> str:
    addresses = items(pod, "status", "podIPs")
    return text(addresses[0], "ip", default=NONE) if addresses else NONE


def _gates(pod: JsonObject, _: Context) -> str:
    gates = items(pod, "spec", "readinessGates")
    if not gates:
        return NONE
    first: dict[str, JsonObject] = {}
    for condition in items(pod, "status", "conditions"):
        first.setdefault(text(condition, "type"), condition)
    return f"{sum(is_true(first.get(text(gate, 'conditionType'))) for gate in gates)}/{len(gates)}"


def container_names(holder: object, *path: str) -> str:
    """Return the comma-separated container names of the pod spec at `path`."""
    return ",".join(text(container, "name") for container in items(holder, *path, "containers"))


def container_images(holder: object, *path: str) -> str:
    """Return the comma-separated container images of the pod spec at `path`."""
    return ",".join(text(container, "image") for container in items(holder, *path, "containers"))


POD = (
    NAME,
    Column("Ready", _ready),
    Column("Status", _status),
    Column("Restarts", _restarts),
    AGE,
    Column("IP", _address, wide=True),
    Column("Node", lambda pod, _: text(pod, "spec", "nodeName", default=NONE), wide=True),
    Column("Nominated Node", lambda pod, _: text(pod, "status", "nominatedNodeName", default=NONE), wide=True),
    Column("Readiness Gates", _gates, wide=True),
)
POD_TEMPLATE = (
    NAME,
    Column("Containers", lambda item, _: container_names(item, "template", "spec")),
    Column("Images", lambda item, _: container_images(item, "template", "spec")),
    Column("Pod Labels", lambda item, _: labels_text(part(item, "template", "metadata", "labels"))),
)
