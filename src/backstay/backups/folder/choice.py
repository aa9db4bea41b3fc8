"""Select the snapshot file that a command reads from a directory. The functions are pure and operate on a `Survey`.

Files are ordered by the dates in their names. Undated files are ordered by revision, because `cp` resets modification
times. An error is raised if the choice is ambiguous:

* The directory contains snapshots of several clusters and no cluster was specified.
* The order is unknown, because the dates are inconclusive and the revision history has diverged (for example, after a
  restore).
* A newer file cannot be read and may be valid.

Snapshots of other clusters do not cause an error if they are clearly leftovers. This means that they are all dated, and
that the main cluster has most of the dated files, including the two newest.
"""

import re
from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from typing import NamedTuple

from backstay import errors
from backstay.backups.folder.clusters import Cluster
from backstay.backups.folder.survey import FileCondition, SnapshotFile, Survey
from backstay.errors.suggest import OWN, fragment, suggest
from backstay.text.plural import counted
from backstay.text.time_syntax import Span, read_relative, read_time

_LATEST = re.compile(r"(?:latest(?:~([0-9]{1,5}))?)?", re.IGNORECASE)
_REVISION = re.compile(r"[0-9]{1,19}")
_MOST_NAMED = 5


class Wanted(NamedTuple):
    """The parsed value of `--at`. `text` is the original string and `back` is the N in `latest~N`."""

    text: str = ""
    span: Span | None = None
    back: int = 0
    revision: int | None = None

    @property
    def end(self) -> datetime | None:
        """The exclusive upper bound of the requested time, or None if no time was specified."""
        return (
            None
            if self.span is None
            else self.span.begin + (self.span.length or self.span.precision or timedelta(microseconds=1))
        )

    def fits(self, file: SnapshotFile) -> bool:
        """Check whether `file` matches `--at`: it must have the requested revision, fall within the requested period,
        or be no later than the requested time.
        """
        if self.span is None:
            return self.revision is None or file.revision == self.revision
        return self.span.admits(file.time)


NEWEST = Wanted()


class Choice(NamedTuple):
    """The selected file and its alternatives. `passed_over` lists the unusable files that may be newer, and `older`
    lists the older matching files of the same cluster. Both are sorted newest first.
    """

    file: SnapshotFile
    cluster: Cluster
    passed_over: tuple[SnapshotFile, ...]
    older: tuple[SnapshotFile, ...]


def read_wanted(text: str, now: datetime) -> Wanted:
    """Parse the value of `--at` for a snapshot directory. Raise `Usage` if it is invalid."""
    text = text.strip()
    if found := _LATEST.fullmatch(text):
        return Wanted(text, back=int(found[1] or 0))
    if _REVISION.fullmatch(text):
        return Wanted(text, revision=int(text))
    try:
        span = read_time(text) or read_relative(text, now)
    except ValueError as problem:
        raise errors.Usage(f"`{text}` is not a valid time", why=str(problem)) from problem
    if span is None:
        raise errors.Usage(
            f"`{text}` does not identify a file in a snapshot directory",
            where="--at",
            next_step="specify `latest`, `latest~1` for the second most recent file, a revision, `yesterday`, or a "
            "time such as 2026-11-25T00:10",
        )
    return Wanted(text, span)


def choose(found: Survey, folder: str, wanted: Wanted = NEWEST, cluster_name: str = "") -> Choice:
    """Select the newest valid file in `folder` that matches the request (`wanted`).

    A file whose metadata reports stale data is skipped if an earlier file has a higher revision. If the user requested
    a day rather than an exact time, regular backups are preferred to extra (unscheduled) ones.

    Raise `PointNotFound` if there is no match, or `Usage` if the choice is ambiguous. If an unreadable file appears to
    be the best match, raise its error.
    """
    if not found.clusters:
        _refuse_unreadable(found.files, None)
        raise errors.PointNotFound(
            f"`{folder}` does not contain a valid snapshot",
            where=folder,
            next_step=f"run `{suggest(OWN, 'backstay verify {}', folder)}` to see what is wrong with each file",
        )
    cluster = _chosen_cluster(found, folder, cluster_name)
    fitting = _oldest_first([file for file in found.files_of(cluster) if wanted.fits(file)], cluster, folder)
    fitting = [file for place, file in enumerate(fitting) if not _is_outdated(file, fitting[:place])]
    if wanted.span is not None and wanted.span.is_day:
        fitting = [file for file in fitting if not file.is_extra] or fitting
    if len(fitting) <= wanted.back:
        _refuse_unreadable([file for file in found.files if wanted.fits(file)], None)
        raise _not_found(found, cluster, folder, wanted)
    file = fitting[-1 - wanted.back]
    # Treat undated files as possibly newer, because modification times are unreliable.
    may_be_newer = [other for other in found.files if other.time > file.time or not (other.is_dated and file.is_dated)]
    bad = [other for other in may_be_newer if wanted.fits(other) and not other.is_usable]
    _refuse_unreadable([other for other in bad if other.time > file.time], file)
    passed_over = tuple(other for other in reversed(bad) if other.outcome is not FileCondition.UNREAD)
    return Choice(file, cluster, passed_over, tuple(reversed(fitting[: -1 - wanted.back])))


def _is_outdated(file: SnapshotFile, earlier: Sequence[SnapshotFile]) -> bool:
    return file.is_stale and any(_revision(other) > _revision(file) for other in earlier)


def doubts(found: Survey, cluster: Cluster) -> Iterator[str]:
    """Yield warning messages if the files of `cluster` may be in the wrong order."""
    files = {file.path: file for file in found.files_of(cluster)}
    dated = _dated(list(files.values()))
    highest = max(reversed(dated), key=_revision, default=None)
    if highest is not None and _revision(highest) > _revision(dated[-1]):
        yield (
            f"{dated[-1].path.name} is at revision {dated[-1].revision}, but the older {highest.path.name} is at "
            f"revision {highest.revision}; either the cluster was restored or wiped, or a file name has the wrong date"
        )
    elif cluster.forks:
        older, newer = sorted((files[path] for path in cluster.forks[0]), key=lambda file: file.time)
        yield (
            f"the revision history of {newer.path.name} has diverged from {older.path.name}; the cluster was probably "
            "restored between the two snapshots"
        )
    if cluster.has_unproven_file and len(dated) < len(files):
        yield (
            "files without a date are sorted by revision, so their order may be wrong if the cluster was restored "
            "between snapshots"
        )


def _dated(files: Sequence[SnapshotFile]) -> list[SnapshotFile]:
    """Return the dated files, oldest first. Files with the same time, such as those dated by the same directory name,
    are ordered by revision.
    """
    return sorted((file for file in files if file.is_dated), key=lambda file: (file.time, _revision(file)))


def _revision(file: SnapshotFile) -> int:
    return file.revision or 0


def _chosen_cluster(found: Survey, folder: str, name: str) -> Cluster:
    largest, *others = found.clusters
    if named := next((cluster for cluster in found.clusters if cluster.name == name), None):
        return named
    if not name and (not others or _are_strays(found, largest, others)):
        return largest
    described = "\n".join(
        f"{cluster.name}: {counted(len(cluster.files), 'valid file')}, such as {found.files_of(cluster)[-1].path}"
        for cluster in found.clusters[:_MOST_NAMED]
    )
    what = (
        f"does not contain a snapshot of cluster `{name}`"
        if name
        else f"contains snapshots of {len(found.clusters)} clusters"
    )
    raise errors.Usage(
        f"`{folder}` {what}",
        why=described,
        next_step=f"specify a file instead of the directory; `{suggest(OWN, 'backstay list {}', folder)}` shows which "
        "cluster each file belongs to",
    )


def _are_strays(found: Survey, largest: Cluster, others: Sequence[Cluster]) -> bool:
    own = [file for file in found.files_of(largest) if file.is_dated]
    foreign = [file for cluster in others for file in found.files_of(cluster)]
    return len(own) > max(1, len(foreign)) and all(file.is_dated and file.time < own[-2].time for file in foreign)


def _oldest_first(files: Sequence[SnapshotFile], cluster: Cluster, folder: str) -> list[SnapshotFile]:
    """Sort `files` from oldest to newest. Dated files are ordered by time. Each undated file is inserted after the last
    file that has the same or a lower revision.
    """
    ordered = _dated(files)
    undated = sorted((file for file in files if not file.is_dated), key=_revision)
    unclear = undated or [file for file in ordered[:-1] if file.time == ordered[-1].time]
    if unclear and len(files) > 1 and cluster.forks:
        one, other = cluster.forks[0]
        raise errors.Usage(
            f"cannot determine the latest snapshot in `{folder}`",
            why=f"the files cannot be sorted by date, because the name {unclear[-1].path.name} does not contain an "
            "unambiguous date. They cannot be sorted by revision either, because the revision histories of "
            f"{one.name} and {other.name} have diverged, which happens after a restore",
            next_step=f"specify a file instead of the directory; `{suggest(OWN, 'backstay list {}', folder)}` lists the files",
        )
    for file in undated:
        earlier = [place for place, other in enumerate(ordered, 1) if _revision(other) <= _revision(file)]
        ordered.insert(max(earlier, default=0), file)
    return ordered


def _refuse_unreadable(files: Sequence[SnapshotFile], instead: SnapshotFile | None) -> None:
    file = next((file for file in reversed(files) if file.outcome is FileCondition.UNREADABLE), None)
    if file is None:
        return
    step = (
        file.error.next_step
        if file.error is not None
        else "run the command with sudo or as a user who can read the file"
    )
    raise (file.error.restated if file.error is not None else errors.SourceUnreadable)(
        f"`{file.path}` may be the snapshot that you need, but it cannot be read",
        why=file.why,
        next_step=step + (f"; or specify the older file `{fragment('{}', instead.path)}`" if instead else ""),
    )


def _not_found(found: Survey, cluster: Cluster, folder: str, wanted: Wanted) -> errors.BackstayError:
    files = found.files_of(cluster)
    reasons = [
        f"{file.path.name} is {file.outcome.value if not file.is_usable else 'from a different cluster'}"
        for file in found.files
        if wanted.span is not None and wanted.span.length and wanted.fits(file)
    ][-_MOST_NAMED:]
    if (end := wanted.end) is not None:
        near = [*[file for file in files if file.time < end][-1:], *[file for file in files if file.time >= end][:1]]
        reasons.append(f"nearest: {', '.join(f'{file.path} from {file.time:%Y-%m-%dT%H:%M:%S}Z' for file in near)}")
    return errors.PointNotFound(
        f"`{folder}` does not contain a valid snapshot matching `{wanted.text}`",
        why="; ".join(reasons),
        next_step=f"specify a file instead of the directory; `{suggest(OWN, 'backstay list {}', folder)}` lists the files",
    )
