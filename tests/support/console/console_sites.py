"""Builds web console sites from sample sources and backups."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

from backstay.backups.agent.status import ClusterStatus
from backstay.console.backup_list import Backup
from backstay.console.site import Dataset, Site
from backstay.repository.record.entries import Entry, Kind, Promise
from tests.support.console.console_server import site_of


def site_with(tmp_path: Path, found: dict[str, list[Backup]], status: ClusterStatus | None = None) -> Site:
    """Return a console site whose clusters have the given backups."""
    (tmp_path / "settings.db").write_bytes(b"")
    site = site_of(tmp_path / "settings.db", tmp_path)
    site.datasets = {
        name: Dataset(
            name, "near", is_repository=True, backups=tuple(each), entries=record_of(each), read_at=float("inf")
        )
        for name, each in found.items()
    }
    site._status = lambda _: status
    return site


def record_of(made: list[Backup]) -> tuple[Entry, ...]:
    """Return the activity log entries for these backups, with an RPO of seven hours."""
    promise = Promise(rpo=timedelta(hours=7), rto=timedelta(hours=1), retention="30d", repositories=())
    verdicts = (Entry(kind=Kind.VERDICT, time=first.time, promise=promise) for first in made[:1])
    return (*verdicts, *(Entry(kind=Kind.BACKUP, time=backup.time, subject=backup.id) for backup in made))


NOW = datetime(2026, 12, 24, 10, 10, tzinfo=UTC)


def backups(number: int, *, level: str = "coherent", until: datetime = NOW, every: int = 6) -> list[Backup]:
    """Return sample backups at intervals of `every` hours, up to two hours before `until`.

    If `number` is 16 or more, eight consecutive backups are omitted to create a gap.
    """
    found = []
    for each in range(number):
        time = until - timedelta(hours=2 + every * (number - 1 - each))
        if each // 8 != number // 16 or number < 16:
            found.append(
                Backup(f"a-{each}", time, f"{time:%Y-%m-%dT%H:%M:%SZ}", 10 + each, 1000 + each, 4 << 20, level)
            )
    return found
