"""Findings, the results of checks. Each kind is declared once, in `backstay.findings`, with its severity, meaning and remedy.

A check returns all its findings as data; it never stops at the first problem and never prints. The renderer chooses a table or
JSON, and one function turns findings into an exit status. The codes are a stable API, explained by `backstay explain CODE`.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, IntEnum, auto

from backstay.errors.suggest import advice


class Severity(IntEnum):
    """How serious a finding is; severities can be compared."""

    NOTE = 1
    WARNING = 2
    ERROR = 3

    def __str__(self) -> str:
        return self.name.lower()


class Alert(Enum):
    """The alerts that can report a finding about backups. `backups.agent.alerts` has their names and texts."""

    BACKUPS = auto()
    BREAKS = auto()
    CHECKS = auto()
    PROMISES = auto()
    RETENTION = auto()
    ARCHIVE = auto()
    VERDICT = auto()


@dataclass(frozen=True, slots=True)
class Route:
    """How a finding reaches people. Unless it names another `alert`, the verdict after a run reports it."""

    alert: Alert | None = Alert.VERDICT
    """None if the finding only repeats an alert."""
    explained_by: tuple[Alert, ...] = ()
    """While one of these alerts is open, the verdict sends none for this finding."""
    is_urgent: bool = False
    """Whether it is reported even while backups fail, which explains all other findings."""
    is_immediate: bool = False
    """Whether it is reported by the first verdict that finds it, because a restarting storage cannot have caused it."""
    is_in_storage: bool = False
    """Whether `status` looks for it in the storages, and so ignores what the last run of this host has found."""


_DEFAULT_ROUTE = Route()


@dataclass(frozen=True, slots=True)
class FindingKind:
    """One declared finding. `remedy` is a template for `advice`."""

    code: str
    severity: Severity
    meaning: str
    remedy: str
    route: Route = _DEFAULT_ROUTE

    @property
    def headline(self) -> str:
        """The first sentence of the meaning, without its full stop."""
        return self.meaning.partition(". ")[0].rstrip(".")

    def at(self, subject: str, evidence: str, *, offset: int | None = None, remedy: str = "") -> Finding:
        """This finding about `subject`, with the observed facts as `evidence`."""
        return Finding(self.code, self.severity, subject, evidence, remedy or advice(self.remedy), offset)


@dataclass(frozen=True, slots=True)
class Finding:
    """One result of a check. `offset` is the position in the file, if there is one."""

    code: str
    severity: Severity
    subject: str
    evidence: str
    remedy: str
    offset: int | None = None

    @property
    def sentence(self) -> str:
        """The finding without its severity and code, for use after a word such as `warning:`."""
        return f"{self.subject}: {self.evidence}"

    def __str__(self) -> str:
        return f"{self.severity} {self.code}: {self.sentence}"


def worst(findings: Iterable[Finding]) -> Severity | None:
    """The highest severity in `findings`; None if there are none."""
    return max((finding.severity for finding in findings), default=None)
