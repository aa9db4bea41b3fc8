"""The backup host's assessment of whether a backup is sufficient to restore its cluster (docs/formats/history.md)."""

from enum import Enum
from typing import NamedTuple


class Answer(Enum):
    """The result of one check in a backup assessment. The string values are persisted."""

    UNKNOWN = "unknown"
    YES = "yes"
    NO = "no"
    ELSEWHERE = "elsewhere"
    """A restore requires something that is stored outside the backups."""


class Assessment(NamedTuple):
    """The results of checking whether a backup is up to date, decryptable and complete. All three results are `UNKNOWN`
    if an older version of backstay took the backup.
    """

    current: Answer = Answer.UNKNOWN
    """Whether the backup contains every write that the cluster had acknowledged when the snapshot started."""
    readable: Answer = Answer.UNKNOWN
    """Whether the backup's own EncryptionConfiguration can decrypt every encrypted value."""
    complete: Answer = Answer.UNKNOWN
    """Whether the backup contains the files that the control plane's configuration refers to."""

    @property
    def is_stale(self) -> bool:
        """Whether the backup's data may be older than its timestamp suggests."""
        return self.current is Answer.NO

    def as_json(self) -> dict[str, str]:
        """Return the results as a dict keyed by check name."""
        return {name: answer.value for name, answer in self._asdict().items()}


NOT_ASSESSED = Assessment()
