"""Pure functions that collect the supporting evidence shown with a diagnosis. The evidence is shown whether or not a
diagnostic rule used it, so that the operator can spot problems that the rules missed.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from backstay.doctor import recovery
from backstay.doctor.facts import Facts
from backstay.doctor.subjects.network import lossy_links
from backstay.doctor.subjects.stalls import finding_of
from backstay.doctor.vitals.diagnosed_causes import diagnose_causes
from backstay.doctor.vitals.episodes import Course, clock_text
from backstay.doctor.vitals.log_events import Complaint, commonest_complaint, newest_fatal
from backstay.doctor.vitals.member import HOUR, Vitals
from backstay.doctor.vitals.symptoms import find_symptoms, quick_restarts, symptoms_text
from backstay.host.logs import Log
from backstay.text.plural import counted

_FIRST_LINE_SECONDS = 60
"""The time after startup within which a process is expected to have logged its first line."""
_QUOTED = 40
"""The number of characters from the end of a log line that must appear in the diagnosis for the line to count as
already quoted.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Traces:
    """Evidence collected from a member's host, which is available even if the member does not respond."""

    member: str
    fatal: Complaint | None = None
    complaint: Complaint | None = None
    losses: tuple[str, ...] = ()
    changed: tuple[str, ...] = ()
    """The names of the files that have been modified since the etcd process started."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Background:
    """Background information shown with a diagnosis. `seen` describes the current symptoms, and `recent` lists problems
    that have ended.
    """

    seen: str = ""
    log: str = ""
    changed: str = ""
    recent: tuple[str, ...] = ()
    fine: tuple[str, ...] = ()
    unread: tuple[str, ...] = ()


def traces_of(facts: Facts) -> Traces:
    """Collect the log messages, packet loss and modified files observed on the examined host."""
    lines = facts.log.dated if isinstance(facts.log, Log) else []
    return Traces(
        member=(facts.installation.name if facts.installation is not None else "") or "this host",
        fatal=newest_fatal(lines),
        complaint=commonest_complaint(lines) if facts.etcd_processes else None,
        losses=tuple(finding.sentence for finding in lossy_links(facts)),
        changed=tuple(path.name for path in facts.newer_files),
    )


def evidence_beside(answer: str, members: Sequence[Vitals], traces: Sequence[Traces]) -> Background:
    """Return the current symptoms, the most relevant log line and the modified files, omitting symptoms and log lines
    that `answer` already mentions.
    """
    symptoms = [one for one in find_symptoms(members) if one.course is not Course.OVER and one.fact not in answer]
    logs = [
        *traces,
        *(Traces(member=one.name, fatal=one.log.fatal, complaint=one.log.complaint) for one in members if one.log),
    ]
    changes = "; ".join(f"{', '.join(one.changed)} on {one.member}" for one in traces if one.changed)
    # Both ends of a connection report the same packet loss.
    losses = max((one.losses for one in traces), key=len, default=())
    unreported = [loss for loss in losses if loss not in answer]
    seen = "; ".join(filter(None, (*unreported, symptoms_text(symptoms))))
    return Background(seen=seen, log=_most_relevant_line(logs, answer + seen), changed=changes)


def past_of(members: Sequence[Vitals]) -> tuple[str, ...]:
    """Describe the past problems that are no longer occurring. If there are none, list the members that are restarting
    repeatedly, although that may be intentional.
    """
    past = (one for one in diagnose_causes(members) if one.course is Course.OVER)
    problems = tuple(finding_of(one).sentence if one.member else one.evidence for one in past)
    restarts = {member.name: quick_restarts(member) for member in members}
    return problems or tuple(
        f"{name} has just restarted ({count} restarts in total)" for name, count in restarts.items() if count
    )


def _most_relevant_line(logs: Sequence[Traces], shown: str) -> str:
    """Describe the most recent fatal log line, or otherwise the most frequent warning or error. Return an empty string
    if there is no such line or if `shown` already quotes it.
    """
    if fatal := [(one.fatal, one.member) for one in logs if one.fatal]:
        line, member = max(fatal, key=lambda pair: pair[0].last)
    elif complaints := [(one.complaint, one.member) for one in logs if one.complaint]:
        line, member = max(complaints)
    else:
        return ""
    if line.words[-_QUOTED:] in shown:
        return ""
    return f'"{line.words}" logged {counted(line.times, "time")} on {member}, last at {clock_text(line.last)}'


def has_fast_disk(member: Vitals) -> bool:
    """Check whether a member's metrics show that almost none of its fsync calls were slow."""
    if member.reading is None:
        return False
    life = member.reading.counters
    return not life.syncs_over_1s and 100 * life.syncs_over_100ms < life.syncs and not member.reading.pending_writes


def unread_of(members: Sequence[Vitals], with_logs: Sequence[Vitals]) -> Iterator[str]:
    """Yield descriptions of the data that could not be read: the metrics of `members` and the logs of the members in
    `with_logs`.
    """
    if names := [member.name for member in members if member.reading is None]:
        yield f"the metrics of {recovery.listed(names)}"
    if names := [member.name for member in with_logs if member.log is None]:
        yield f"the etcd log on {recovery.listed(names)}"
    for member in with_logs:
        wanted = max(member.now - HOUR, member.reading.started if member.reading is not None else 0)
        if member.log is not None and member.log.begins > wanted + _FIRST_LINE_SECONDS:
            yield f"the etcd log on {member.name} before {clock_text(member.log.begins)}"
