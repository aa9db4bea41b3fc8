"""The problems that a run has met, as values. Alerts write them as text, and `status` shows those that only this host knows."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from backstay import errors
from backstay.errors.findings import Finding
from backstay.errors.known_values import current_shell
from backstay.errors.suggest import Command, Sentence
lazy from backstay.history.holds import Suspicion


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    """`code` is that of an error or a finding. `copy` is empty if the problem concerns all copies."""

    code: str
    evidence: str
    remedy: str = ""
    copy: str = ""
    suspected: str = ""
    """For a `Suspicion`: the name of the held backup. Each one is a problem of its own, which is told once."""
    event: str = ""
    """The name of its event. The problems of one event in several copies have one key and one text."""

    @classmethod
    def of_error(cls, error: errors.BackstayError, copy: str = "") -> Problem:
        """The problem that `error` describes."""
        # A storage that is down refuses one connection and lets the next one wait. That is one problem.
        kind = errors.StorageUnreachable.kind if isinstance(error, errors.CopyLate) else error.kind
        return cls(copy=copy, code=kind.code, evidence=str(error), remedy=error.next_step)

    @classmethod
    def of_finding(cls, finding: Finding, copy: str = "") -> Problem:
        """The problem that `finding` describes."""
        evidence = finding.evidence if finding.subject == copy else finding.sentence
        suspected = finding.backup.partition("?")[0] if isinstance(finding, Suspicion) else ""
        return cls(copy=copy, code=finding.code, evidence=evidence, remedy=finding.remedy, suspected=suspected)

    @property
    def key(self) -> str:
        """Identifies the problem from one run to the next, and between hosts."""
        if self.event:
            return f"{self.code} {self.event}"
        return " ".join(filter(None, (self.copy, self.code, self.suspected)))

    def __str__(self) -> str:
        text = f"{self.copy}: {self.evidence}" if self.copy and not self.event else self.evidence
        remedy = self.remedy.for_shell(current_shell()) if isinstance(self.remedy, Sentence | Command) else self.remedy
        return f"{text} [{self.code}]" + (f"\nNext: {remedy}" if remedy else "")


@dataclass(frozen=True, slots=True)
class ProblemSet:
    """The problems of one topic; none if all is well. Nothing is known about the copies in `unchecked`."""

    problems: tuple[Problem, ...] = ()
    unchecked: tuple[str, ...] = ()
    remarks: tuple[str, ...] = field(default=(), compare=False)
    """What the message about the end of the trouble must add."""
    pending: tuple[Problem, ...] = ()
    """Further problems, which have not lasted long enough for an alert."""
    is_switched_off: bool = field(default=False, compare=False)
    """Whether it has no problems only because a person has changed backstay.toml. Its end then proves nothing."""

    @classmethod
    def of(cls, problems: Iterable[Problem], unchecked: Iterable[str] = ()) -> ProblemSet:
        """The trouble with these problems, sorted by their keys."""
        return cls(tuple(sorted(dict.fromkeys(problems), key=lambda problem: problem.key)), tuple(unchecked))

    @property
    def codes(self) -> tuple[str, ...]:
        """The keys of the problems, which show whether the trouble is the same as before."""
        return tuple(dict.fromkeys(problem.key for problem in self.problems))

    @property
    def is_suspicion(self) -> bool:
        """Whether all problems are only that many keys are gone."""
        return bool(self.problems) and all(problem.suspected for problem in self.problems)

    def after(self, before: ProblemSet) -> ProblemSet:
        """This trouble, and the earlier problems of the copies that nobody has checked since."""
        earlier = (problem for problem in before.problems if problem.copy in self.unchecked)
        return replace(self, problems=ProblemSet.of((*self.problems, *earlier)).problems, unchecked=())
