"""Reads the last hour of an etcd pod's log, and its crashes, from the API server."""

import contextlib
from dataclasses import replace

from backstay.doctor.vitals.log_events import Event, EventKind, RecentLog, read_events
from backstay.doctor.vitals.member import HOUR
from backstay.errors import BackstayError
from backstay.host.logs import OUT_OF_MEMORY, time_of
from backstay.kube.safe_access import mapping, text
from backstay.kube.values import JsonObject
from backstay.remote.statefulset.workload import StatefulSet

_LINES = 10_000
_AFTER_REBOOT = "Unknown"
"""The termination reason that the container runtime reports for a container found dead after a reboot."""
_ORDERLY_STATUSES = (0, 143)
"""The exit statuses of an etcd that was stopped with SIGTERM."""


def read_pod_log(statefulset: StatefulSet, pod: str, now: float) -> RecentLog | None:
    """Return the events from the pod's recent log. If the log cannot be read, a crash shown in the pod's status is
    still reported. Return None if neither is available.
    """
    status = statefulset.status_in(statefulset.pod(pod))
    restarts = status.get("restartCount", 0)
    earlier = log_lines(statefulset, pod, previous=True) if restarts else []
    lines = earlier + log_lines(statefulset, pod)
    ended = mapping(status, "lastState", "terminated")
    booted = time_of(text(ended, "finishedAt")) if text(ended, "reason") == _AFTER_REBOOT else None
    log = read_events(lines, now - HOUR, now, restarts=restarts, booted=booted or 0)
    if (not lines and not booted) or text(ended, "reason") == "OOMKilled":
        log = _with_last_end(replace(log, restarts=restarts), ended, now)
    return log if lines or log.events else None


def log_lines(statefulset: StatefulSet, pod: str, *, previous: bool = False) -> list[str]:
    """Return the last lines of the log of etcd's current or `previous` container, or an empty list if it cannot be read."""
    query = f"container={statefulset.container['name']}&timestamps=true&tailLines={_LINES}"
    with contextlib.suppress(BackstayError):
        answer = statefulset.api.call(
            "GET", f"{statefulset.path('pods', pod)}/log?{query}&previous={str(previous).lower()}"
        )
        return answer.text.splitlines() if answer.is_success else []
    return []


def _with_last_end(log: RecentLog, ended: JsonObject, now: float) -> RecentLog:
    """Replace the last exit in `log` with the one that the kubelet reports, because the log cannot show an OOM kill."""
    started, finished = (time_of(text(ended, name)) for name in ("startedAt", "finishedAt"))
    if finished is None or finished < now - HOUR:
        return log
    kind = EventKind.STOP if ended.get("exitCode") in _ORDERLY_STATUSES else EventKind.CRASH
    reason = OUT_OF_MEMORY if text(ended, "reason") == "OOMKilled" else f"exit status {ended.get('exitCode')}"
    others = (event for event in log.events if event.kind is not EventKind.CRASH or event.time < finished)
    return replace(log, events=(*others, Event(kind, finished, finished - (started or finished), reason)))
