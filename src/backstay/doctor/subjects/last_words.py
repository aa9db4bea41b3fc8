"""Find the cause of a failure in the logs of etcd, the kubelet, k3s and RKE2. The known messages are defined in
`signatures`.

A log line describes the past, so it is used only if it is consistent with the current state of the host and no later
start has progressed further.
"""

import re
from collections.abc import Iterator
from datetime import timedelta

from backstay.doctor import recovery, service, signatures
from backstay.doctor.chain import Link, Role
from backstay.doctor.facts import Facts
from backstay.doctor.rule import Advice, Decision, check, manual, rule
from backstay.doctor.signatures import Signature
from backstay.doctor.subjects import kubelet, tls
from backstay.doctor.vitals.log_events import PHRASES, EventKind
from backstay.errors.findings import Finding
from backstay.findings.doctor_cluster import NO_QUORUM, NOBODY_TO_JOIN
from backstay.findings.doctor_control_plane import ENDED_FROM_OUTSIDE, POD_NOT_STARTED
from backstay.findings.doctor_host import (
    CERTIFICATE_REFUSED,
    LAST_ERROR,
    OUT_OF_MEMORY,
    SERVER_FAILED,
    SERVER_REFUSES,
    SOLVED,
)
from backstay.findings.doctor_storage import SYNC_CRITICAL
from backstay.host.discovery import InstallationKind
from backstay.host.images import ImageState
from backstay.host.journald import KLOG
from backstay.host.logs import BEGINS, LONGEST, Log, fatal_text, is_error, message_of
from backstay.text.phrases import contains_phrase

RECENT = timedelta(minutes=10)
"""The maximum age of a relevant kubelet error. The kubelet repeats a persistent error at least every five minutes."""
SETTLED = timedelta(minutes=2)
"""How long after logging `is up and running` a k3s or RKE2 server is considered to have started successfully. Both log
this message before they join etcd, so a recent one does not show that they work.
"""
FEWEST_REPEATS = 3
"""The number of elections or slow writes that indicates a problem. One or two are normal after startup."""
FEWEST_KILLS = 2
"""The number of times that etcd must be terminated by a signal before doctor reports it, because a single signal may
have been a deliberate stop.

One signal is enough if the cgroup drivers do not match, or if systemd is still waiting for etcd to start.
"""


_ONLY_EFFECTS = (NOBODY_TO_JOIN, CERTIFICATE_REFUSED)
"""Findings that may not be the root cause, because a network error earlier in the log can produce them."""
_CLOCK_STEP = timedelta(seconds=1)
_DIFFERENT = re.compile(r"critical configuration mismatched: ([\w -]+)", re.IGNORECASE)
_NEWEST = 200


@check("last-words", "the etcd log")
def etcd_log(facts: Facts) -> Iterator[Finding]:
    """Search etcd's log for the cause of a failure.

    Report a known cause, normally the latest one. If there is none, report recurring problems, such as slow writes or
    elections, or the latest error. If the cluster is healthy, only check whether signals have been terminating etcd.
    """
    if not isinstance(log := facts.log, Log):
        return
    ended = f"etcd was terminated by a signal {'once' if log.killed == 1 else f'{log.killed} times'} within minutes of starting"
    is_ended = log.killed >= (1 if facts.has_other_cgroup_driver or facts.is_start_pending else FEWEST_KILLS)
    is_ended &= facts.kind is not InstallationKind.MANUAL  # A manually started etcd is normally stopped with a signal.
    is_cut_off = facts.live is not None and facts.live.cut_off
    # Check even a healthy etcd, which may run for a few minutes before it is killed again.
    if facts.serves and not is_cut_off:
        yield from [ENDED_FROM_OUTSIDE.at(log.place, ended)] if is_ended else []
        return
    if (reason := _newest_reason(log, facts)) is not None:
        yield reason
        return
    slow = [line for line in log.lines[-_NEWEST:] if contains_phrase(PHRASES[EventKind.SLOW_SYNC], line)]
    if len(slow) >= FEWEST_REPEATS and facts.etcd_processes and all(peer.listens for peer in facts.peers):
        yield SYNC_CRITICAL.at(log.place, f"{len(slow)} slow writes, most recently: {slow[-1][:LONGEST]}")
    is_trying = facts.etcd_processes or (log.killed and not all(peer.listens for peer in facts.peers))
    if (
        is_trying
        and not facts.serves
        and sum("is starting a new election" in line for line in log.lines) >= FEWEST_REPEATS
    ):
        yield NO_QUORUM.at(log.place, "this member keeps starting new leader elections")
    elif is_ended and any("code=exited, status=137" in line for line in log.lines):
        yield OUT_OF_MEMORY.at(log.place, ended.replace("a signal", "SIGKILL"))
    elif is_ended:
        yield ENDED_FROM_OUTSIDE.at(log.place, ended)
    elif log.last_error:
        yield LAST_ERROR.at(log.place, log.last_error)


@check("kubelet", "the kubelet that runs etcd, and its images")
def kubelet_log(facts: Facts) -> Iterator[Finding]:
    """Check the container runtime and, if the etcd pod is not running, search the kubelet's recent errors."""
    yield from kubelet.runtime_findings(facts)
    if facts.serves or facts.etcd_processes or not facts.is_pod:
        return
    log = facts.kubelet_log
    lines = zip(log.lines, log.times, strict=True) if isinstance(log, Log) else ()
    recent = [line for line, time in lines if time is None or facts.now - time < RECENT]
    errors = [
        line for line in reversed(recent) if (level := KLOG.search(line)) is None or level[1] != "I" or "evict" in line
    ]
    is_runtime_up = isinstance(facts.images, ImageState) and facts.images.answers
    for line in errors:
        signature = signatures.match(signatures.OF_KUBELET, line, facts)
        if signature is not None and not (is_runtime_up and signature.is_about_runtime):
            yield signature.finding("the kubelet", line)
            break
    if facts.has_no_container and facts.kubelet_runs:
        error = next((f"; last related kubelet error: {message_of(line)}" for line in errors if "etcd" in line), "")
        yield POD_NOT_STARTED.at(
            str(facts.installation), f"other pods have logs on this host, but the etcd pod does not{error}"
        )


@check("servers", "recent k3s and RKE2 log messages")
def server_log(facts: Facts) -> Iterator[Finding]:
    """Report the latest fatal error from k3s or RKE2, unless the server has started successfully since then."""
    log, server = facts.server_log, facts.server
    if not isinstance(log, Log) or server is None or facts.serves or (facts.server_runs and not server.has_etcd):
        return
    for line, time in zip(reversed(log.lines), reversed(log.times), strict=True):
        if message := fatal_text(line):
            differ = dict.fromkeys(found[1].strip() for earlier in log.lines for found in _DIFFERENT.finditer(earlier))
            message += f": {', '.join(differ)}" if differ and "value mismatch" in message else ""
            signature = signatures.match(signatures.OF_SERVERS, message, facts)
            yield signature.finding(log.place, message) if signature else SERVER_FAILED.at(log.place, message[:LONGEST])
            return
        if " is up and running" in line and time is not None and facts.now - time > SETTLED:
            return


def _newest_reason(log: Log, facts: Facts) -> Finding | None:
    effect, has_error, has_restarted = None, False, False
    for number in reversed(range(len(log.lines))):
        line = log.lines[number]
        signature = signatures.match(signatures.OF_ETCD, line, facts)
        if signature is None or signature.is_ended_by(log.lines[number + 1 :]):
            has_error |= is_error(line)
            if BEGINS.search(line):
                if has_error or effect is not None or _runs_steadily(facts):
                    break  # etcd got further this time than on earlier starts, so older errors no longer apply.
                has_restarted = True
        elif not _still_holds(signature, log, number, facts):
            if effect is None and not has_restarted and not facts.etcd_processes:
                return SOLVED.at(log.place, log.quote(number))
        elif signature.proves in _ONLY_EFFECTS:
            effect = effect if effect and signature.proves is NOBODY_TO_JOIN else signature.finding(log.place, line)
        elif effect is None or signature.is_about_network:
            return tls.charged_to_its_host(signature.finding(log.place, line), line, facts)
    return effect


def _still_holds(signature: Signature, log: Log, number: int, facts: Facts) -> bool:
    is_older = facts.changed is not None and log.is_older(number, facts.changed - _CLOCK_STEP)
    return bool(signature.holds(facts)) and not (is_older and signature.proves in signatures.ABOUT_FILES)


def _runs_steadily(facts: Facts) -> bool:
    return any((found.started_seconds_ago or 0) > SETTLED.total_seconds() for found in facts.etcd_processes)


@rule(Link.PROCESS, "server-not-running", SERVER_REFUSES)
def server_refuses(facts: Facts, proof: Finding) -> Advice:
    """Return the advice for a server that refuses to start. Suggest `recover --join` if its join token is missing, and
    otherwise use the remedy for the error that it logged.
    """
    if "is required to join" in proof.evidence:
        return recovery.join_server(facts)
    return Decision(proof.remedy, service.kubelet_log(facts))


server_failed = manual(
    Link.PROCESS, "server-not-running", SERVER_FAILED, role=Role.SYMPTOM, inspect_command=service.kubelet_log
)
