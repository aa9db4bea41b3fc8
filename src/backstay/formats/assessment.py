"""Whether a backup brings its cluster back, as its host has judged it (docs/formats/history.md)."""

from enum import Enum
from typing import NamedTuple


class Answer(Enum):
    """The result of one check. The texts are stored."""

    UNKNOWN = "unknown"
    YES = "yes"
    NO = "no"
    ELSEWHERE = "elsewhere"
    """A restore needs something that is kept outside the backups."""


class Assessment(NamedTuple):
    """Three answers about one backup. All are unknown for the backups of earlier releases."""

    current: Answer = Answer.UNKNOWN
    """Whether it has every write that the cluster had acknowledged when the snapshot began."""
    readable: Answer = Answer.UNKNOWN
    """Whether its own EncryptionConfiguration decrypts every encrypted value."""
    complete: Answer = Answer.UNKNOWN
    """Whether it has the files that the control plane names."""

    @property
    def is_stale(self) -> bool:
        """Whether its data may be older than its time."""
        return self.current is Answer.NO

    def as_json(self) -> dict[str, str]:
        """The answers by their names."""
        return {name: answer.value for name, answer in self._asdict().items()}


NOT_ASSESSED = Assessment()
