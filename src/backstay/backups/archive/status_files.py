"""Reports of the archives of this host: a small file for each copy, which is replaced every ten seconds and after each new problem.

    STATE/archives/<cluster>/<copy>     JSON of an `ArchiveReport`

`backstay run` publishes the numbers as metrics, even if another process writes the archives. `backstay status` shows the problem.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from backstay.durable import LocalDisk, rewrite
from backstay.durable.state_directory import StateDirectory
from backstay.runtime.quick_dataclass import dataclass

if TYPE_CHECKING:
    from backstay.backups.archive.follower import FollowerStatus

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


def resent_text(before: FollowerStatus | None, status: FollowerStatus) -> str:
    """A warning about the files that were sent again since the status `before`; empty if there are none."""
    count = status.resent - (0 if before is None else before.resent)
    if count <= 0:
        return ""
    files, them = ("a file", "it") if count == 1 else (f"{count} files", "them")
    return f"the storage had lost {files} or cut {them} short, so the archive has sent {them} again"


def put_report(state: Path, cluster: str, copy: str, report: ArchiveReport) -> None:
    """Replace the report of a copy. Raises the errors of writing."""
    value = {
        "until": None if report.until is None else report.until.timestamp(),
        "waiting_bytes": report.waiting_bytes,
        "holes": report.holes,
        "problem": report.problem,
    }
    rewrite(LocalDisk(), StateDirectory(state).archive_reports(cluster) / copy, json.dumps(value).encode(), mode=_MODE)


def read_reports(state: Path, cluster: str) -> Mapping[str, ArchiveReport]:
    """The reports of a cluster by copy. Unreadable files are ignored."""
    found = {}
    for path in sorted(StateDirectory(state).archive_reports(cluster).glob("*")):
        try:
            value = json.loads(path.read_bytes())
            until = None if value["until"] is None else datetime.fromtimestamp(value["until"], UTC)
            problem = str(value.get("problem", ""))  # releases up to 0.1 did not write it
            found[path.name] = ArchiveReport(until, int(value["waiting_bytes"]), int(value["holes"]), problem)
        except (OSError, ValueError, TypeError, KeyError):
            continue
    return found


def present_problems(state: Path, cluster: str, now: datetime) -> Mapping[str, str]:
    """The problems of the archives that are running on this host, by copy. The report of a stopped archive does not count."""
    found = {}
    for copy, report in read_reports(state, cluster).items():
        with contextlib.suppress(OSError):
            age = now.timestamp() - (StateDirectory(state).archive_reports(cluster) / copy).stat().st_mtime
            if report.problem and age < _FRESH_SECONDS:
                found[copy] = report.problem
    return found
