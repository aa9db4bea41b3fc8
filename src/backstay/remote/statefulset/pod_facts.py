"""Collects the observations that `doctor` prints for a pod, using only the API server. This does not require a Job or
access to the volume.
"""

import contextlib
from collections.abc import Mapping
from pathlib import PurePosixPath

from backstay.doctor.sheet.cells import Cell, CellDraft, Row, quoted
from backstay.doctor.sheet.load import load_cells
from backstay.doctor.sheet.process import log_draft, start_text
from backstay.doctor.vitals.counters import reading_of
from backstay.doctor.vitals.load import load_of
from backstay.doctor.vitals.member import HOUR, Vitals
from backstay.doctor.vitals.symptoms import quick_restarts
from backstay.errors import BackstayError
from backstay.etcd.metrics_page import Metrics
from backstay.host.container_exit import ContainerExit
from backstay.host.discovery import command_lines, etcd_flags
from backstay.host.discovery.urls import port_of, urls_of
from backstay.host.logs import Log, parse_log, time_of
from backstay.kube.event_time import last_observed
from backstay.kube.safe_access import has_condition, mapping, mappings, text
from backstay.kube.values import JsonObject
from backstay.remote.statefulset.pod_log import log_lines
from backstay.remote.statefulset.workload import StatefulSet, words_of
from backstay.text.plural import counted

EMPTY_DIR = "in an emptyDir, which is deleted with the pod"
IN_CONTAINER = "only inside the container, because no volume is mounted"

_CLIENT_PORT = 2379
_METRICS_SECONDS = 5.0


def pod_cells(statefulset: StatefulSet, name: str, member: Vitals | None, now: float) -> list[Cell]:
    """Return the cells that describe the pod's status in doctor's fact sheet (its table of raw observations). If etcd
    is healthy, the last hour of the pod's log is taken from `member`.
    """
    pod = statefulset.pod(name)
    status = statefulset.status_in(pod)
    is_running = "running" in mapping(status, "state")
    is_ready = has_condition(pod or {}, "Ready")
    log = None if is_ready else _last_log(statefulset, name, status)
    is_failing = not (is_ready and is_running) or (member is not None and quick_restarts(member) > 0)
    drafts = {
        Row.PROCESS: _process(pod, status, now, is_failing=is_failing),
        Row.SUPERVISOR: _supervisor(statefulset, name, pod, now, is_failing=is_failing),
        Row.LAST_END: _last_end(status, None if is_running else log, is_failing=is_failing),
        Row.LOG: log_draft(log, member if is_ready or log is None else None),
    }
    return [cell for row, draft in drafts.items() for cell in draft.cells(row, name)]


def data_cell(statefulset: StatefulSet, name: str) -> list[Cell]:
    """Return the fact sheet cell that shows where the pod template stores etcd's data."""
    draft = CellDraft()
    draft.add(place_of_data(statefulset, name), is_unusual=ends_with_pod(statefulset, name))
    return draft.cells(Row.DATA, name)


def ends_with_pod(statefulset: StatefulSet, name: str) -> bool:
    """Check whether etcd's data is on ephemeral storage that is deleted with the pod.

    Settings from `envFrom` or a configuration file are not visible in the pod template, and may place the data on a
    PVC. The result is therefore False for a pod that has both such settings and a PVC.
    """
    has_other_settings = "envFrom" in statefulset.container or "config-file" in _flags(statefulset)
    if has_other_settings and statefulset.claims_of(name):
        return False
    return place_of_data(statefulset, name) in (EMPTY_DIR, IN_CONTAINER)


def place_of_data(statefulset: StatefulSet, name: str) -> str:
    """Describe where etcd's data directory is stored. Returns "" if the container has mounts but the value of
    --data-dir is unknown, for example because a script or configuration file sets it.
    """
    directory = _flags(statefulset).get("data-dir", "")
    mounts = mappings(statefulset.container, "volumeMounts")
    if not directory.startswith("/") or "$" in directory:
        return "" if mounts else IN_CONTAINER
    above = [mount for mount in mounts if PurePosixPath(directory).is_relative_to(mount["mountPath"])]
    if not above:
        return IN_CONTAINER
    volume_name = max(above, key=lambda mount: len(mount["mountPath"]))["name"]
    if claim := statefulset.claims_of(name).get(volume_name):
        return f"claim {claim}"
    for volume in mappings(statefulset.template, "spec", "volumes"):
        if volume["name"] == volume_name:
            return EMPTY_DIR if "emptyDir" in volume else ", ".join(sorted(volume.keys() - {"name"}))
    return ""


def metrics_cells(statefulset: StatefulSet, name: str, now: float) -> list[Cell]:
    """Return the observations that `doctor` derives from the member's metrics. The metrics are fetched through the API
    server's proxy, so they are available only if etcd does not require a client certificate for them.
    """
    metrics = Metrics(_read_metrics(statefulset, name))
    member_id = next(iter(metrics.label_values("etcd_server_id", "server_id")), "")
    if (reading := reading_of(metrics, member_id, now)) is None:
        return []
    role = CellDraft()
    if not metrics.count("etcd_server_has_leader"):
        role.mark("no leader")
    else:
        role.add("leader" if metrics.count("etcd_server_is_leader") else "follower")
    member = Vitals(name=name, id=member_id, now=now, reading=reading, load=load_of(metrics))
    return role.cells(Row.ETCD, name) + load_cells(member, [member])


def _read_metrics(statefulset: StatefulSet, name: str) -> str:
    flags = _flags(statefulset)
    url = next(iter(urls_of(flags, "listen-metrics-urls") or urls_of(flags, "listen-client-urls")), "")
    scheme = "https" if url.startswith("https:") else "http"
    path = f"{statefulset.path('pods', f'{scheme}:{name}:{port_of(url) or _CLIENT_PORT}')}/proxy/metrics"
    with contextlib.suppress(BackstayError), statefulset.api.hurried(_METRICS_SECONDS) as api:
        answer = api.call("GET", path, accept="*/*")
        return answer.text if answer.is_success else ""
    return ""


def _flags(statefulset: StatefulSet) -> Mapping[str, str]:
    container = statefulset.container
    variables = {text(one, "name"): text(one, "value") for one in mappings(container, "env")}
    flags = etcd_flags.of_image(container["image"]) | etcd_flags.of_variables(variables)
    words = words_of(container)
    with contextlib.suppress(ValueError):
        typed = command_lines.arguments_of("etcd", words)
        flags |= etcd_flags.of_words(words if typed is None and words[:1] and words[0].startswith("-") else typed or ())
    return flags


def _last_log(statefulset: StatefulSet, name: str, status: JsonObject) -> Log | None:
    lines = log_lines(statefulset, name)
    if not lines and status.get("restartCount"):
        lines = log_lines(statefulset, name, previous=True)
    return parse_log(name, lines) if lines else None


def _process(pod: JsonObject | None, status: JsonObject, now: float, *, is_failing: bool) -> CellDraft:
    draft = CellDraft()
    running = mapping(status, "state").get("running")
    if pod is None:
        draft.mark("the pod does not exist")
    elif running is None:
        draft.mark(text(status, "state", "waiting", "reason") or "not running")
    else:
        started = time_of(text(running, "startedAt"))
        draft.add(start_text(now - started) if started is not None else "runs")
    if restarts := status.get("restartCount", 0):
        draft.add(counted(restarts, "restart"), is_unusual=is_failing)
    return draft


def _ended(status: JsonObject) -> JsonObject:
    return mapping(status, "state", "terminated") or mapping(status, "lastState", "terminated")


def _last_end(status: JsonObject, log: Log | None, *, is_failing: bool) -> CellDraft:
    draft = CellDraft()
    ended = _ended(status)
    draft.mark(log.how_ended(quoted) if log is not None else "")
    if isinstance(code := ended.get("exitCode"), int):
        end = ContainerExit(status=code, reason=text(ended, "reason"))
        draft.add(str(end), is_unusual=is_failing)
    return draft


def _supervisor(
    statefulset: StatefulSet, name: str, pod: JsonObject | None, now: float, *, is_failing: bool
) -> CellDraft:
    draft = CellDraft()
    is_ready = has_condition(pod or {}, "Ready")
    if is_failing:
        draft.mark(quoted(_last_warning(statefulset, name if pod is not None else statefulset.name, now)))
        draft.mark(quoted(text(statefulset.status_in(pod), "state", "waiting", "message")))
    if pod is not None:
        draft.add("the pod is ready" if is_ready else "the pod is not ready", is_unusual=not is_ready)
    return draft


def _last_warning(statefulset: StatefulSet, name: str, now: float) -> str:
    """Return the message of the latest Warning Event for an object in the last hour, or "". BackOff Events have the
    lowest priority because they are a consequence of other failures.
    """
    events: list[JsonObject] = []
    with contextlib.suppress(BackstayError):
        answer = statefulset.api.call("GET", f"{statefulset.path('events')}?fieldSelector=involvedObject.name%3D{name}")
        events = list(mappings(answer.body, "items"))
    warnings = []
    for event in events:
        time = time_of(last_observed(event)) or now
        if text(event, "type") == "Warning" and text(event, "involvedObject", "name") == name and now - time < HOUR:
            warnings.append((text(event, "reason") != "BackOff", time, text(event, "message")))
    return max(warnings)[-1] if warnings else ""
