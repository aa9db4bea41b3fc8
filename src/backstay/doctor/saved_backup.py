"""A backup from which `doctor` can restore control-plane files."""

from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from datetime import datetime

from backstay.formats.assessment import NOT_ASSESSED, Assessment
from backstay.repository.points.companions import CompanionFile


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedBackup:
    """A backup in the configured `repository`, with its control-plane files."""

    repository: str
    id: str
    time: datetime
    is_own: bool = True
    """Whether this host took the backup. Backups from other hosts contain different certificates and addresses."""
    assessment: Assessment = NOT_ASSESSED
    files: tuple[CompanionFile, ...] | None = field(default=None, repr=False)
    """The backup's control-plane files, or None if no available private key can decrypt them."""

    def __str__(self) -> str:
        return f"{self.repository}@{self.id} from {self.time:%Y-%m-%d %H:%M} UTC"


type ReadBackups = Callable[[], Generator[SavedBackup]]
"""A function that yields one backup for each version of the control-plane files, newest first within each repository.
Backups are read lazily.
"""


def no_backups() -> Generator[SavedBackup]:
    """Yield no backups. This is the `ReadBackups` implementation for a host without backstay.toml."""
    yield from ()
