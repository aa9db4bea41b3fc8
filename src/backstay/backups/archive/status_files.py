"""Status reports for this host's change archives. There is one small file per repository. An archive service rewrites
it every ten seconds and when it fails or recovers, and timer-based archiving rewrites it on each run.

    STATE/archives/<cluster>/<copy>     an `ArchiveReport` as JSON

`backstay run` publishes the values as metrics, even if another process does the archiving, and `backstay status` shows
any problem.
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
"""The age after which an archive report is considered stale. A healthy archive process reports every ten seconds, and
one that cannot start reports every minute.
"""


@dataclass(frozen=True, slots=True)
class ArchiveReport:
    """The status of one change archive. The repository has every change up to `until`, and `waiting_bytes` of changes
    have not been uploaded yet.

    `holes` is roughly how often archiving restarted from a new backup. `problem` is empty if archiving is healthy.
    """

    until: datetime | None = None
    waiting_bytes: int = 0
    holes: int = 0
    problem: str = ""
    # The remaining fields apply only to timer-based archiving.
    paused: str = ""
    """The reason why the last run did not archive etcd's changes. Unlike `problem`, this may not indicate a failure."""
    revision: int = 0
    """The newest revision that this host has archived, or 0 while another host is archiving."""
    restarts: tuple[datetime, ...] = ()
    """The times at which this host attempted a backup to restart archiving. Times older than 24 hours are dropped when
    a new one is added.
    """
    other_batch: str = ""
    """The name of the last batch written by the other host, if another host is archiving."""
    looks: tuple[tuple[int, int], ...] = ()
    """Recent samples of etcd's revision, as (second, revision) pairs. This host took them while another host was
    archiving the changes.
    """
    is_abandoned: bool = False
    last_batch: int = 0
    """The Unix timestamp of the archive batch that contains the newest archived revision, or 0 if that revision was
    saved by a backup instead.
    """
    stuck_at: int = 0
    """The revision after which reading etcd's changes got stuck, or 0 if reading is not stuck."""

    def is_confirmed_by(self, archived: datetime | None) -> bool:
        """Check whether the last archive batch that this host wrote is still in the repository. `archived` is the time
        at which the repository's change archive ends.
        """
        return not self.last_batch or (archived is not None and archived.timestamp() >= self.last_batch)


def resent_text(before: FollowerStatus | None, status: FollowerStatus) -> str:
    """Return a warning about the files that had to be uploaded again since the status `before`, or an empty string if
    there were none.
    """
    count = status.resent - (0 if before is None else before.resent)
    if count <= 0:
        return ""
    files, them = ("a file", "it") if count == 1 else (f"{count} files", "them")
    return f"the storage had lost or truncated {files}, so backstay uploaded {them} again"


def put_report(state: Path, cluster: str, copy: str, report: ArchiveReport) -> None:
    """Write the archive report for a repository, replacing the previous one. Write errors are propagated."""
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
    """Return a cluster's archive reports, keyed by repository name. Unreadable files are ignored."""
    found = {}
    for path in sorted(file_status.glob(StateDirectory(state).archive_reports(cluster), "*")):
        try:
            found[path.name] = _decode(json.loads(path.read_bytes()))
        except OSError, ValueError, TypeError, KeyError:
            continue
    return found


def _decode(value: Any) -> ArchiveReport:
    """Parse an `ArchiveReport` from JSON. Most fields are optional because earlier releases did not write them."""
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
    """Return the problems of the archive processes running on this host, keyed by repository name. Stale reports from
    stopped processes are ignored.
    """
    found = {}
    for copy, report in read_reports(state, cluster).items():
        with contextlib.suppress(OSError):
            age = now.timestamp() - (StateDirectory(state).archive_reports(cluster) / copy).stat().st_mtime
            if report.problem and age < _FRESH_SECONDS:
                found[copy] = report.problem
    return found
