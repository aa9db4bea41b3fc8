"""Reports of the archives of this host: a small file for each copy, which is replaced every ten seconds and after each new problem.

    STATE/archives/<cluster>/<copy>     JSON of an `ArchiveReport`

`backstay run` publishes the numbers as metrics, even if another process writes the archives. `backstay status` shows the problem.
"""

import contextlib
import json
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from backstay.durable.state_directory import StateDirectory
from backstay.runtime import file_status
lazy from backstay.backups.archive.follower import FollowerStatus
lazy from backstay.durable import LocalDisk, rewrite

_MODE = 0o600
_FRESH_SECONDS = 100.0
"""A working archive reports every ten seconds, and one that cannot start every minute."""


@dataclass(frozen=True, slots=True)
class ArchiveReport:
    """The state of one archive. The copy has every change up to `until`, and `waiting_bytes` of changes are not sent yet.

    `holes` counts how often the archive could not continue, and needed a new backup. `problem` is empty if everything works.
    """

    until: datetime | None = None
    waiting_bytes: int = 0
    holes: int = 0
    problem: str = ""
    # The other fields are for the archive that a timer keeps.
    paused: str = ""
    """Why the last run has not stored the changes. Unlike a `problem`, that is no failure."""
    revision: int = 0
    """The newest revision that this host has stored; 0 while another host keeps the archive."""
    restarts: tuple[datetime, ...] = ()
    """When this host has tried to make a backup for the archive, during the last day."""
    other_batch: str = ""
    """The last batch of the other host that keeps the archive."""
    looks: tuple[tuple[int, int], ...] = ()
    """The last seconds and revisions that this host has seen meanwhile."""
    is_abandoned: bool = False
    last_batch: int = 0
    """The second of the batch with `revision`; 0 if a backup has that revision."""
    stuck_at: int = 0
    """The revision after which the last run could not read etcd's changes; 0 if it has read them all."""

    def is_confirmed_by(self, archived: datetime | None) -> bool:
        """Whether a repository whose archive ends at `archived` still has the last batch."""
        return not self.last_batch or (archived is not None and archived.timestamp() >= self.last_batch)


def resent_text(before: FollowerStatus | None, status: FollowerStatus) -> str:
    """A warning about the files that were sent again since the status `before`; empty if there are none."""
    count = status.resent - (0 if before is None else before.resent)
    if count <= 0:
        return ""
    files, them = ("a file", "it") if count == 1 else (f"{count} files", "them")
    return f"the storage had lost or truncated {files}, so backstay uploaded {them} again"


def put_report(state: Path, cluster: str, copy: str, report: ArchiveReport) -> None:
    """Replace the report of a copy. Raises the errors of writing."""
    value = {
        "until": None if report.until is None else report.until.timestamp(),
        "waiting_bytes": report.waiting_bytes,
        "holes": report.holes,
        "problem": report.problem,
        "paused": report.paused,
        "revision": report.revision,
        "restarts": [time.timestamp() for time in report.restarts],
        "other_batch": report.other_batch,
        "last_batch": report.last_batch,
        "stuck_at": report.stuck_at,
        "looks": report.looks,
        "is_abandoned": report.is_abandoned,
    }
    rewrite(LocalDisk(), StateDirectory(state).archive_reports(cluster) / copy, json.dumps(value).encode(), mode=_MODE)


def read_reports(state: Path, cluster: str) -> Mapping[str, ArchiveReport]:
    """The reports of a cluster by copy. Unreadable files are ignored."""
    found = {}
    for path in sorted(file_status.glob(StateDirectory(state).archive_reports(cluster), "*")):
        try:
            found[path.name] = _decode(json.loads(path.read_bytes()))
        except OSError, ValueError, TypeError, KeyError:
            continue
    return found


def _decode(value: Any) -> ArchiveReport:
    """Earlier releases have written only the first fields."""
    return ArchiveReport(
        until=None if value["until"] is None else datetime.fromtimestamp(value["until"], UTC),
        waiting_bytes=int(value["waiting_bytes"]),
        holes=int(value["holes"]),
        problem=str(value.get("problem", "")),
        paused=str(value.get("paused", "")),
        revision=int(value.get("revision", 0)),
        restarts=tuple(datetime.fromtimestamp(time, UTC) for time in value.get("restarts", ())),
        other_batch=str(value.get("other_batch", "")),
        last_batch=int(value.get("last_batch", 0)),
        stuck_at=int(value.get("stuck_at", 0)),
        looks=tuple((int(second), int(revision)) for second, revision in value.get("looks", ())),
        is_abandoned=bool(value.get("is_abandoned")),
    )


def present_problems(state: Path, cluster: str, now: datetime) -> Mapping[str, str]:
    """The problems of the archives that are running on this host, by copy. The report of a stopped archive does not count."""
    found = {}
    for copy, report in read_reports(state, cluster).items():
        with contextlib.suppress(OSError):
            age = now.timestamp() - (StateDirectory(state).archive_reports(cluster) / copy).stat().st_mtime
            if report.problem and age < _FRESH_SECONDS:
                found[copy] = report.problem
    return found
