"""Data types for the problems encountered during a scheduled run. These problems appear in alerts. `backstay status`
also shows the ones that only this host knows about.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from backstay import errors
from backstay.errors.findings import Finding
from backstay.errors.known_values import current_shell
from backstay.errors.suggest import Command, Sentence
lazy from backstay.history.holds import Suspicion


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    """A problem, identified by an error or finding `code`. `copy` names the affected destination, or is empty if all
    destinations are affected.
    """

    code: str
    evidence: str
    remedy: str = ""
    copy: str = ""
    suspected: str = ""
    """For a suspected data loss, the name of the backup that was protected from deletion (put on hold). Unless `event`
    is set, each such backup is a separate problem with only one alert.
    """
    event: str = ""
    """The name of the event that caused the problem. Problems that the same event causes at several destinations are
    treated as one problem and reported in one message.
    """

    @classmethod
    def of_error(cls, error: errors.BackstayError, copy: str = "") -> Problem:
        """Create a `Problem` from an error."""
        # Storage that is down may refuse one connection and time out on the next, so treat both errors as the same
        # problem.
        kind = errors.StorageUnreachable.kind if isinstance(error, errors.CopyLate) else error.kind
        return cls(copy=copy, code=kind.code, evidence=str(error), remedy=error.next_step)

    @classmethod
    def of_finding(cls, finding: Finding, copy: str = "") -> Problem:
        """Create a `Problem` from a finding."""
        evidence = finding.evidence if finding.subject == copy else finding.sentence
        suspected = finding.backup.partition("?")[0] if isinstance(finding, Suspicion) else ""
        return cls(copy=copy, code=finding.code, evidence=evidence, remedy=finding.remedy, suspected=suspected)

    @property
    def key(self) -> str:
        """A key that identifies the problem across runs and hosts."""
        if self.event:
            return f"{self.code} {self.event}"
        return " ".join(filter(None, (self.copy, self.code, self.suspected)))

    def __str__(self) -> str:
        text = f"{self.copy}: {self.evidence}" if self.copy and not self.event else self.evidence
        remedy = self.remedy.for_shell(current_shell()) if isinstance(self.remedy, Sentence | Command) else self.remedy
        return f"{text} [{self.code}]" + (f"\nNext: {remedy}" if remedy else "")


@dataclass(frozen=True, slots=True)
class ProblemSet:
    """The current problems for one alert topic; empty if there are none. `unchecked` lists the destinations that were
    not checked.
    """

    problems: tuple[Problem, ...] = ()
    unchecked: tuple[str, ...] = ()
    remarks: tuple[str, ...] = field(default=(), compare=False)
    """Additional lines to include in the message that resolves the alert."""
    pending: tuple[Problem, ...] = ()
    """Additional problems that have not yet lasted long enough to trigger an alert."""
    is_switched_off: bool = field(default=False, compare=False)
    """Whether the problems disappeared only because backstay.toml was changed, which does not mean that they were fixed."""

    @classmethod
    def of(cls, problems: Iterable[Problem], unchecked: Iterable[str] = ()) -> ProblemSet:
        """Create an instance from `problems`, deduplicated and sorted by key."""
        return cls(tuple(sorted(dict.fromkeys(problems), key=lambda problem: problem.key)), tuple(unchecked))

    @property
    def codes(self) -> tuple[str, ...]:
        """The keys of the problems, used to detect whether the set of problems has changed."""
        return tuple(dict.fromkeys(problem.key for problem in self.problems))

    @property
    def is_suspicion(self) -> bool:
        """Whether all of the problems are suspected data losses for which the only evidence is a large drop in the
        number of keys.
        """
        return bool(self.problems) and all(problem.suspected for problem in self.problems)

    def after(self, before: ProblemSet) -> ProblemSet:
        """Return a copy of this set in which the destinations that were not checked this time keep their problems from
        the previous set (`before`).
        """
        earlier = (problem for problem in before.problems if problem.copy in self.unchecked)
        return replace(self, problems=ProblemSet.of((*self.problems, *earlier)).problems, unchecked=())
