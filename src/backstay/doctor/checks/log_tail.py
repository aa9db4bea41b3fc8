"""Searches the end of etcd's log for the reason why etcd does not run. An unknown error is reported as it is."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.checks import connections, machine
from backstay.doctor.checks.etcd_signatures import NOBODY_TO_JOIN, is_solved, reason_in
from backstay.doctor.checks.processes import NO_QUORUM
from backstay.doctor.checks.sync_latency import SYNC_CRITICAL
from backstay.doctor.facts import Facts
from backstay.doctor.log_lines import LONGEST, last_error, message_of, time_prefix
from backstay.doctor.log_tail import BEGINS
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity

LAST_ERROR = findings.declare(
    "etcd-last-error",
    Severity.NOTE,
    "The log of etcd ends with an error that doctor does not know.",
    "read the lines before the error in etcd's log; `backstay explain MESSAGE` may explain the error",
)
SOLVED = findings.declare(
    "last-failure-solved",
    Severity.NOTE,
    "etcd has ended because of a problem that no longer exists, and has not started since.",
    "start etcd; if it ends again, run `sudo backstay doctor` again",
)
ENDED_FROM_OUTSIDE = findings.declare(
    "ended-from-outside",
    Severity.ERROR,
    "Another program ends etcd within minutes of each start. Usually it is the kubelet after a failed probe, systemd "
    "after its start timeout, or the container runtime because of a wrong cgroup driver.",
    "read `journalctl -u kubelet`, or the journal of etcd's unit, to see what ends etcd; if a large database starts "
    "slowly, allow more time in the startup probe or in TimeoutStartSec=",
)

_ONLY_EFFECTS = {NOBODY_TO_JOIN: connections.newest_reason, connections.CERTIFICATE_REFUSED: connections.own_reason}
"""Findings whose reason may be in an earlier line, with the function that finds that line."""
FEWEST_ELECTIONS = 3
"""One or two elections are normal after a start."""
_TIMEOUT = "start operation timed out"
"""systemd writes this to the journal of a unit that takes too long to start."""
_OF_KERNEL = "code=exited, status=137"
"""systemd writes this to the journal if SIGKILL has ended the container of a unit."""
_ELECTION = "is starting a new election"
_SLOW = "slow fdatasync"
_NEWEST = 200
FEWEST_KILLS = 2
"""If a signal has ended etcd only once, somebody may have stopped it. With a wrong cgroup driver, even once is a problem."""


def examine(facts: Facts) -> Iterator[Finding]:
    """Report the newest line that gives a known reason; if there is none, the newest error."""
    words = facts.start.last_words
    if words is None:
        return
    if facts.serves:  # with a wrong cgroup driver, etcd serves for some minutes before the next signal ends it
        if words.killed and facts.start.container_settings is not None:  # the kubelet keeps only one earlier log
            yield ENDED_FROM_OUTSIDE.at(
                words.place, f"a signal has ended etcd {_times(words.killed)} within minutes of its start"
            )
        return
    for number in reversed(range(len(words.lines))):
        line, written = words.lines[number], words.written(number)
        found = reason_in(line, facts, written)
        if (
            found is not None
            and found in _ONLY_EFFECTS
            and (earlier := _ONLY_EFFECTS[found](words.lines[:number])) is not None
        ):
            line = words.lines[earlier]
            found = reason_in(line, facts, written) or found
        if found is not None and not connections.is_resolved(found, words.lines[number + 1 :]):
            yield found.at(words.place, message_of(line))
            return
        has_started_since = any(BEGINS.search(later) for later in words.lines[number + 1 :])
        if is_solved(line, facts, written) and not has_started_since and not facts.etcd_processes:
            yield SOLVED.at(words.place, f"{time_prefix(written)}{message_of(line)}")
            return
    slow = [line for line in words.lines[-_NEWEST:] if _SLOW in line]
    if len(slow) >= FEWEST_ELECTIONS and facts.etcd_processes and all(member.is_running for member in facts.others):
        yield SYNC_CRITICAL.at(words.place, f"{len(slow)} slow writes, the last one: {slow[-1][:LONGEST]}")
    is_tried = facts.etcd_processes or (words.killed and any(not member.is_running for member in facts.others))
    if sum(_ELECTION in line for line in words.lines) >= FEWEST_ELECTIONS and is_tried:
        yield NO_QUORUM.at(
            words.place, "this member tries again and again to elect a leader, but most other members do not answer"
        )
    elif words.killed >= FEWEST_KILLS and any(_OF_KERNEL in line for line in words.lines):
        yield machine.OUT_OF_MEMORY.at(
            words.place, f"SIGKILL has ended etcd's container {words.killed} times within minutes of its start"
        )
    elif words.killed >= (1 if facts.start.container_settings is not None else FEWEST_KILLS):
        timeout = next((f"; {line}" for line in reversed(words.lines) if _TIMEOUT in line), "")
        yield ENDED_FROM_OUTSIDE.at(
            words.place, f"a signal has ended etcd {_times(words.killed)} within minutes of its start{timeout}"
        )
    elif error := last_error(words.lines):
        yield LAST_ERROR.at(words.place, error)


def _times(number: int) -> str:
    return "once" if number == 1 else f"{number} times"


CHECK = Check("last-words", "etcd's own log", examine)
