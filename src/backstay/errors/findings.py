"""Types for findings, which are the results of checks. Each kind of finding is declared once in `backstay.findings`,
with its severity, meaning and remedy.

A check returns all of its findings as data, without printing them or stopping at the first problem. The caller renders
them as a table or JSON and maps them to an exit status. Finding codes are a stable API and are documented by
`backstay explain CODE`.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, IntEnum, auto

from backstay.errors.suggest import advice


class Severity(IntEnum):
    """The severity of a finding, ordered from least to most severe."""

    NOTE = 1
    WARNING = 2
    ERROR = 3

    def __str__(self) -> str:
        return self.name.lower()


class Alert(Enum):
    """The alerts that can report a finding about backups. Their names and messages are defined in `backups.agent.alerts`."""

    BACKUPS = auto()
    BREAKS = auto()
    CHECKS = auto()
    PROMISES = auto()
    RETENTION = auto()
    ARCHIVE = auto()
    VERDICT = auto()


@dataclass(frozen=True, slots=True)
class Route:
    """The settings that control how a finding is alerted on. By default, the health assessment that follows each
    scheduled run reports the finding.
    """

    alert: Alert | None = Alert.VERDICT
    """The alert that reports the finding, or `None` if the finding only duplicates an existing alert."""
    explained_by: tuple[Alert, ...] = ()
    """Alerts that suppress this finding's alert while they are active."""
    is_urgent: bool = False
    """Whether the finding is reported even while backups are failing, which normally suppresses other findings."""
    is_immediate: bool = False
    """Whether the finding is reported at once, even between backups. This is set if a restart of the storage backend
    could not cause the finding as a temporary side effect.
    """
    is_in_storage: bool = False
    """Whether `status` checks the repositories directly for this problem. If so, `status` uses its own result instead
    of the result of this host's last scheduled run.
    """


_DEFAULT_ROUTE = Route()


@dataclass(frozen=True, slots=True)
class FindingKind:
    """The declaration of a kind of finding. `remedy` is a template that is expanded by `advice`."""

    code: str
    severity: Severity
    meaning: str
    remedy: str
    route: Route = _DEFAULT_ROUTE

    @property
    def headline(self) -> str:
        """The first sentence of `meaning`, without its full stop."""
        return self.meaning.partition(". ")[0].rstrip(".")

    def at(self, subject: str, evidence: str, *, offset: int | None = None, remedy: str = "") -> Finding:
        """Create a finding of this kind about `subject`, with `evidence` describing what was observed."""
        return Finding(self.code, self.severity, subject, evidence, remedy or advice(self.remedy), offset)


@dataclass(frozen=True, slots=True)
class Finding:
    """A single result of a check. `offset` is the position in the affected file, if applicable."""

    code: str
    severity: Severity
    subject: str
    evidence: str
    remedy: str
    offset: int | None = None

    @property
    def sentence(self) -> str:
        """The subject and evidence without the severity and code, for use after a prefix such as `warning:`."""
        return f"{self.subject}: {self.evidence}"

    def __str__(self) -> str:
        return f"{self.severity} {self.code}: {self.sentence}"


def worst(findings: Iterable[Finding]) -> Severity | None:
    """Return the highest severity in `findings`, or `None` if there are no findings."""
    return max((finding.severity for finding in findings), default=None)
