"""What `run` has last found out about etcd itself. It stands beside the verdict on the backups, and changes no exit status."""

from __future__ import annotations

from datetime import datetime, timedelta

from backstay.backups.agent.problems import Problem
from backstay.runtime.quick_dataclass import dataclass
from backstay.text.plural import counted
from backstay.text.times import age_text

_BELIEVED_FOR = timedelta(minutes=30)


@dataclass(frozen=True, slots=True, kw_only=True)
class EtcdHealth:
    """The `problems` about which an alert is open, and the time of the last look."""

    checked: datetime
    problems: tuple[Problem, ...]

    def summary(self, now: datetime) -> str:
        """One line for people. A member may have been away for a few minutes, so this claims no more than "no alert"."""
        age = max(now - self.checked, timedelta())
        if self.problems:
            return f"{counted(len(self.problems), 'problem')}, checked {age_text(age)} ago"
        return f"{'no alert' if age <= _BELIEVED_FOR else 'unknown'}, checked {age_text(age)} ago"
