"""Decides when the wait for etcd and the API server after a repair is over, and whether the repair may stay. Pure.

A slow host takes minutes to start etcd, and giving up too early would undo a right repair. So an etcd that does not run, does not
answer, or cannot be examined is a reason to wait, and a message from before the repair is no evidence.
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
"""The causes that doctor may name while everything is starting as it should."""
_WORD = re.compile(r"[\w./-]{4,}")
"""The name of a flag, a path, an address or a value."""


def is_up(facts: Facts, diagnosis: Diagnosis, *, awaits_api_server: bool = False) -> bool:
    """Whether etcd serves, and no API server is about to start. One that needs another repair is not awaited.

    One that this repair has restarted is awaited even if it does not run.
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
    """Whether there is evidence that etcd or the API server will not serve.

    The repair has ended at `since`; etcd `has_served` before it.
    """
    if facts.blocked is not None:
        return False
    if facts.serves:
        return _has_api_server_ended(facts, since)
    log = facts.log if isinstance(facts.log, Log) else Log(place="", lines=(), times=())
    new_lines = [line for line, time in zip(log.lines, log.times, strict=True) if time is not None and time >= since]
    if not facts.etcd_processes and (any(map(is_error, new_lines)) or not _may_be_started(facts)):
        return True
    if diagnosis.cause == "quorum-lost" and not has_served:  # the other hosts need their repair too
        return bool(facts.etcd_processes) and not all(peer.listens for peer in facts.peers)
    is_proof_outdated = diagnosis.proof is not None and diagnosis.proof.subject == log.place and not new_lines
    return diagnosis.cause not in _CAUSES_DURING_START and not is_proof_outdated


def why_api_server_fails(facts: Facts) -> str:
    """Empty if the API server of this host works, or if there is none."""
    server = facts.api_server
    return "" if server is None or is_working(server.ready) else describe(server)


def has_other_reason(facts: Facts, diagnosis: Diagnosis, repair: Repair, since: datetime) -> bool:
    """Whether something else is known to keep the repaired program from working. An undo would then only add a second fault.

    That is a proven cause, a program that nothing has started, an etcd that is still starting, or an error `since` the repair
    that is about something else.
    """
    if _fails_for_something_else(facts, diagnosis, repair, since):
        return True
    if facts.blocked is not None or (facts.etcd_processes and not facts.serves):
        return True
    is_unexplained = diagnosis.fault is not None and diagnosis.fault.role in (Role.SYMPTOM, Role.TIMEOUT)
    return not (is_unexplained and diagnosis.decision)


def _fails_for_something_else(facts: Facts, diagnosis: Diagnosis, repair: Repair, since: datetime) -> bool:
    """Whether the program has ended with an error that names nothing of the repair. A timeout may be due to anything."""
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
    """Whether etcd runs, and only the certificates of other hosts keep it from serving. No undo helps against that."""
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
