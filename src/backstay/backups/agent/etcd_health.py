"""What `run` has last found out about etcd itself. It stands beside the verdict on the backups, and changes no exit status."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from backstay.backups.agent.problems import Problem
from backstay.repository.record.entries import Entry, Kind
from backstay.text.plural import counted
from backstay.text.times import age_text, moment_text

_BELIEVED_FOR = timedelta(minutes=30)
UNREACHABLE = "member-unreachable"
ABSENCES = frozenset({UNREACHABLE, "no-leader"})
"""The codes of doctor's findings about a member that does not serve."""
TIMED_OUT = "A request to etcd timed out"
"""The beginning of the evidence of an `UNREACHABLE` problem if the member may only be slow."""
_OUTAGES = ABSENCES | {"alarm-nospace", "alarm-corrupt"}


@dataclass(frozen=True, slots=True, kw_only=True)
class EtcdHealth:
    """What the last look has found. An alert is open about the `problems`; those that are `pending` must last longer first."""

    checked: datetime
    problems: tuple[Problem, ...]
    pending: tuple[Problem, ...] = ()

    @property
    def seen(self) -> list[Problem]:
        """All problems, an outage first. Only the alert waits, never the fact."""
        return sorted((*self.problems, *self.pending), key=lambda problem: problem.code not in _OUTAGES)

    @property
    def has_outage(self) -> bool:
        """Whether a member did not answer, or accepted no writes."""
        return any(problem.code in _OUTAGES for problem in self.seen)

    @property
    def has_only_timeouts(self) -> bool:
        """Whether timeouts are the only evidence of the outage."""
        return all(problem.evidence.startswith(TIMED_OUT) for problem in self.seen if problem.code in _OUTAGES)

    def summary(self, now: datetime) -> str:
        """One line for people."""
        age = max(now - self.checked, timedelta())
        if self.seen:
            return f"{counted(len(self.seen), 'problem')}, checked {age_text(age)} ago"
        return f"{'healthy' if age <= _BELIEVED_FOR else 'unknown'}, checked {age_text(age)} ago"


def recorded_outage(entries: Sequence[Entry], now: datetime) -> EtcdHealth | None:
    """The outage in the last verdict among the sorted `entries`, for a machine that does not look at etcd itself."""
    last = next((entry for entry in reversed(entries) if entry.kind is Kind.VERDICT), None)
    if last is None or not last.outage:
        return None
    evidence = f"{last.host} found no healthy etcd member at {moment_text(last.time, now)} UTC"
    return EtcdHealth(checked=last.time, problems=(Problem(code=UNREACHABLE, evidence=evidence),))
