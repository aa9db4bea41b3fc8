"""The result of the last etcd health check by `backstay run`. It is shown alongside the backup status and does not
affect the exit status.
"""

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
"""The `doctor` finding codes that indicate that a member is not accepting requests."""
TIMED_OUT = "A request to etcd timed out"
"""The prefix of an `UNREACHABLE` problem's description when the member timed out, and so may be slow rather than down."""
_OUTAGES = ABSENCES | {"alarm-nospace", "alarm-corrupt"}


@dataclass(frozen=True, slots=True, kw_only=True)
class EtcdHealth:
    """The result of the last etcd health check. `problems` call for an alert, while `pending` problems do not, usually
    because they are too recent.
    """

    checked: datetime
    problems: tuple[Problem, ...]
    pending: tuple[Problem, ...] = ()

    @property
    def seen(self) -> list[Problem]:
        """All detected problems, with outages first. Pending problems are included because only their alert is delayed."""
        return sorted((*self.problems, *self.pending), key=lambda problem: problem.code not in _OUTAGES)

    @property
    def has_outage(self) -> bool:
        """Whether a member was unreachable or was not accepting writes."""
        return any(problem.code in _OUTAGES for problem in self.seen)

    @property
    def has_only_timeouts(self) -> bool:
        """Whether timeouts are the only evidence of the outage."""
        return all(problem.evidence.startswith(TIMED_OUT) for problem in self.seen if problem.code in _OUTAGES)

    def summary(self, now: datetime) -> str:
        """Return a one-line, human-readable summary."""
        age = max(now - self.checked, timedelta())
        if self.seen:
            return f"{counted(len(self.seen), 'problem')}, checked {age_text(age)} ago"
        return f"{'healthy' if age <= _BELIEVED_FOR else 'unknown'}, checked {age_text(age)} ago"


def recorded_outage(entries: Sequence[Entry], now: datetime) -> EtcdHealth | None:
    """Return the etcd outage recorded in the last status entry of the sorted `entries`, if any. This is used on hosts
    that do not check etcd themselves.
    """
    last = next((entry for entry in reversed(entries) if entry.kind is Kind.VERDICT), None)
    if last is None or not last.outage:
        return None
    evidence = f"{last.host} found no healthy etcd member at {moment_text(last.time, now)} UTC"
    return EtcdHealth(checked=last.time, problems=(Problem(code=UNREACHABLE, evidence=evidence),))
