"""Pure functions that decide when to stop waiting for etcd and the API server after a repair, and whether to keep the
repair.

A slow host can take minutes to start etcd, and giving up too early would undo a correct repair. The wait therefore
continues while etcd may still be starting or cannot be examined, and log messages from before the repair are ignored.
"""

import re
from datetime import datetime

from backstay.doctor.chain import Role
from backstay.doctor.diagnosis import NONE, Diagnosis
from backstay.doctor.facts import Facts
from backstay.doctor.repairs.steps import Repair
from backstay.doctor.subjects.api_server import describe
from backstay.errors.unknown import Unknown
from backstay.findings.doctor_host import PEER_CERTIFICATE_WRONG
from backstay.host import UnitState
from backstay.host.api_server_readiness import is_working
from backstay.host.logs import Log, is_error

_CAUSES_DURING_START = (
    *(NONE, "etcd-not-running", "server-not-running", "kubelet-fails", "ended-from-outside", "database-locked"),
    *("quorum-lost", "member-unreachable", "deadline-exceeded", "api-server-not-ready", "mount-silent"),
)
"""The causes that `doctor` may report during a normal startup."""
_WORD = re.compile(r"[\w./-]{4,}")
"""Matches a flag name, path, address or value."""


def is_up(facts: Facts, diagnosis: Diagnosis, *, awaits_api_server: bool = False) -> bool:
    """Check whether etcd and the API server have come up after a repair, so that the wait can stop.

    etcd must be serving requests, and the API server must have finished starting, unless it needs another repair. Set
    `awaits_api_server` if this repair restarted the API server, so that the wait continues even if its process has not
    started yet.
    """
    server = facts.api_server
    is_coming = facts.kubelet_runs or (
        server is not None and (server.is_running or server.starter is UnitState.CHANGING)
    )
    if awaits_api_server and why_api_server_fails(facts) and not diagnosis.repair:
        return False
    may_get_ready = diagnosis.cause == "api-server-not-ready" and is_coming and not diagnosis.repair
    return facts.serves and not may_get_ready


def has_start_failed(facts: Facts, diagnosis: Diagnosis, since: datetime, *, has_served: bool) -> bool:
    """Check whether there is evidence that etcd or the API server has failed to start.

    `since` is the time at which the repair finished, and `has_served` indicates whether etcd was serving requests
    before the repair.
    """
    if facts.blocked is not None:
        return False
    if facts.serves:
        return _has_api_server_ended(facts, since)
    log = facts.log if isinstance(facts.log, Log) else Log(place="", lines=(), times=())
    new_lines = [line for line, time in zip(log.lines, log.times, strict=True) if time is not None and time >= since]
    if not facts.etcd_processes and (any(map(is_error, new_lines)) or not _may_be_started(facts)):
        return True
    # Quorum cannot be reached until the other hosts have also been repaired.
    if diagnosis.cause == "quorum-lost" and not has_served:
        return bool(facts.etcd_processes) and not all(peer.listens for peer in facts.peers)
    is_proof_outdated = diagnosis.proof is not None and diagnosis.proof.subject == log.place and not new_lines
    return diagnosis.cause not in _CAUSES_DURING_START and not is_proof_outdated


def why_api_server_fails(facts: Facts) -> str:
    """Return the reason why this host's API server is unhealthy, or an empty string if it is healthy or does not exist."""
    server = facts.api_server
    return "" if server is None or is_working(server.ready) else describe(server)


def has_other_reason(facts: Facts, diagnosis: Diagnosis, repair: Repair, since: datetime) -> bool:
    """Check whether the repaired component is failing for a reason unrelated to the repair. If so, the repair should be
    kept, because undoing it would only add a second fault.

    For example, `doctor` may have confirmed the cause of the failure, or an unrelated error may have been logged after
    `since`. The component may also be stopped, or etcd may still be starting.
    """
    if _fails_for_something_else(facts, diagnosis, repair, since):
        return True
    if facts.blocked is not None or (facts.etcd_processes and not facts.serves):
        return True
    is_unexplained = diagnosis.fault is not None and diagnosis.fault.role in (Role.SYMPTOM, Role.TIMEOUT)
    return not (is_unexplained and diagnosis.decision)


def _fails_for_something_else(facts: Facts, diagnosis: Diagnosis, repair: Repair, since: datetime) -> bool:
    """Check whether the component's last error is unrelated to the repair. This is assumed if the error does not
    mention anything that the repair changed. Return False for a timeout, which can have any cause.
    """
    log = facts.api_server.log if facts.serves and facts.api_server is not None else facts.log
    if not isinstance(log, Log) or diagnosis.fault is None or diagnosis.fault.role is not Role.SYMPTOM:
        return False
    error = log.since(since.replace(microsecond=0)).last_words
    lines = repair.diff.splitlines()
    changed = " ".join(
        line[1:] for line in lines if line.startswith(("+", "-")) and not line.startswith(("+++", "---"))
    )
    return bool(error and changed) and not any(word.strip("-") in error for word in _WORD.findall(changed))


def waits_for_other_host(facts: Facts, diagnosis: Diagnosis) -> bool:
    """Check whether etcd is running and the only reason that it cannot serve requests is that it rejects the other
    hosts' peer certificates. Undoing this host's repair would not help in that case.
    """
    is_cause = diagnosis.proof is not None and diagnosis.proof.code == PEER_CERTIFICATE_WRONG.code
    is_waiting = bool(facts.etcd_processes) and not facts.serves
    return is_cause and is_waiting and 2 * len(facts.wrong_certificates) > len(facts.peers)


def _has_api_server_ended(facts: Facts, since: datetime) -> bool:
    server = facts.api_server
    if server is None or server.is_running or server.log is None:
        return False
    is_dated = any(time is not None and time >= since for time in server.log.times)
    return is_dated and bool(server.log.since(since).last_words)


def _may_be_started(facts: Facts) -> bool:
    is_changing = isinstance(facts.units, Unknown) or UnitState.CHANGING in facts.units.values()
    return is_changing or facts.server_runs or (facts.is_pod and facts.kubelet_runs)
