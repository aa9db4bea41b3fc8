"""Select a snapshot when a command that reads a backup is given a directory of snapshot files.

The selection rules are in `backstay.backups.folder`, which is imported only for directories because most sources are
files.
"""

import os
from dataclasses import replace
from pathlib import Path

from backstay import errors
from backstay.errors.suggest import advice
from backstay.telemetry import Reporter
from backstay.text.plural import counted
lazy from backstay.backups.folder.choice import choose, doubts, read_wanted
lazy from backstay.backups.folder.clusters import foreign_files
lazy from backstay.backups.folder.scan import has_one_snapshot, has_snapshots
lazy from backstay.backups.folder.survey import FileCondition, SnapshotFile, survey
lazy from backstay.backups.folder.timestamps import CLOCK_SKEW
lazy from backstay.repository.object_names import DESCRIPTION
lazy from backstay.runtime.clock import SystemClock
lazy from backstay.snapshot.opened import Unpacking
lazy from backstay.telemetry.details import log_detail
lazy from backstay.text.times import moment_text


def is_folder(source: str | Path) -> bool:
    """Check whether `source` is a directory of snapshot files rather than a repository or a data directory."""
    if source == "live" or not os.path.isdir(source) or os.path.exists(Path(source, DESCRIPTION)):
        return False
    return has_snapshots(Path(source))


def needs_choice(source: str | Path) -> bool:
    """Check whether `source` is a directory in which a snapshot must be selected, or has the form `DIR@TIME`. No
    selection is needed if the directory's only snapshot is at its top level.
    """
    if _folder_and_time(str(source)) is not None:
        return True
    if not is_folder(source):
        return False
    return not has_one_snapshot(Path(source))


def _folder_and_time(source: str) -> tuple[str, str] | None:
    """Split `DIR@TIME` into its parts, or return None if `source` has another form or is itself an existing path."""
    folder, _, at = source.rpartition("@")
    return (folder, at) if at and not os.path.lexists(source) and is_folder(folder) else None


def chosen_point(point: str, at: str) -> str:
    """Return the backup specified by `SOURCE@BACKUP` or `--at`, or an empty string if neither is used. Raises `Usage`
    if both are.
    """
    if point and at:
        raise errors.Usage(
            f"two backups were specified: `{point}` after the @ and `{at}` with --at",
            where="--at",
            next_step="remove one of them",
        )
    return point or at


def chosen_snapshot(folder: str, unpacking: Unpacking, reporter: Reporter, *, at: str = "", cluster: str = "") -> str:
    """Return the path of the newest valid snapshot in `folder`, or of the snapshot selected by `at` or `DIR@TIME`.

    Reports the selection and any warnings. Errors from `read_wanted`, `survey` and `choose` are propagated.
    """
    folder, point = _folder_and_time(folder) or (folder, "")
    now, at = SystemClock().now(), chosen_point(point, at)
    wanted = read_wanted(at, now)
    needs_all = cluster or wanted.back or wanted.revision is not None
    progress = reporter.watch()
    try:
        found = survey(
            [Path(folder)],
            replace(unpacking, progress=progress),
            now,
            newest_before=None if needs_all else wanted.end or now,
        )
    finally:
        progress.finish()
    file, own, passed_over, _ = choose(found, folder, wanted, cluster)
    when = (
        f"{moment_text(file.time, now)} UTC" if file.is_dated else f"revision {file.revision}; no date in the file name"
    )
    which = "the latest valid snapshot" + (f" for `{at}`" if wanted.span is not None else "")
    unread = sum(other.outcome is FileCondition.UNREAD for other in found.files)
    reporter.note(
        f"reading {file.path} ({when})"
        + ("" if wanted.back or wanted.revision is not None else f", {which}")
        + (f"; {counted(unread, 'other file')} not verified" if unread else ""),
        file=str(file.path),
    )
    for other in passed_over:
        log_detail(f"{other.path} is {other.outcome.value}: {other.why}")
    if passed_over:
        skipped = counted(len(passed_over), "newer invalid file")
        reporter.warn(advice("skipped {} (see `backstay verify {}`)", skipped, folder), file=str(passed_over[0].path))
    if wanted.end is not None and wanted.end <= file.changed <= file.time + CLOCK_SKEW:
        reporter.warn(
            f"{file.path} was last modified after `{at}`; the timestamp in its name may be in a different time zone"
        )
    if file.outcome is FileCondition.USABLE:
        reporter.warn(f"{file.path}: {file.why}")
    for sentence in (*(() if cluster else foreign_files(found.clusters)), *doubts(found, own)):
        reporter.warn(sentence)
    return str(file.path)


def older_snapshots(folder: str, unpacking: Unpacking, reporter: Reporter, *, cluster: str = "") -> list[Path]:
    """Return the paths of the snapshots found by `older_files`."""
    return [file.path for file in older_files(folder, unpacking, reporter, cluster=cluster)]


def older_files(folder: str, unpacking: Unpacking, reporter: Reporter, *, cluster: str = "") -> list[SnapshotFile]:
    """Return the valid snapshots older than the one that `chosen_snapshot` selects, newest first.

    This verifies all files and raises the same errors as `chosen_snapshot`.
    """
    found = survey([Path(folder)], replace(unpacking, progress=reporter.watch()), SystemClock().now())
    if unreadable := [file for file in found.files if file.outcome is FileCondition.UNREADABLE]:
        reporter.warn(f"{counted(len(unreadable), 'file')} could not be searched, including {unreadable[-1].path}")
    return list(choose(found, folder, cluster_name=cluster).older)
