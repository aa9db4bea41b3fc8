"""Build the `CopyState` for any kind of destination, with or without backstay.toml. New `CopyState` fields must be
populated here.
"""

from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple

from backstay.backups.agent.destination import CopyState, Verified
from backstay.errors.findings import Finding
from backstay.formats.assessment import Assessment
from backstay.repository.archive.timeline import ArchiveEnd, Timeline
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.silence import Silence, read_silence
from backstay.repository.notes.verification_results import Fact, newest_by_point
from backstay.repository.points.name_conflicts import conflicting_clusters
from backstay.repository.points.store_keys import newest_store_keys
from backstay.repository.record.entries import Entry
from backstay.repository.repository import Repository


class Latest(NamedTuple):
    """The newest backup at a destination and the latest verification results. See `CopyState` for the fields."""

    point: str
    newest: datetime | None
    last_written: str
    assessment: Assessment
    future: tuple[tuple[str, datetime], ...]
    verified: Verified | None
    rebuilt: Verified | None
    failed: Verified | None
    failed_drill: Verified | None


class Losses(NamedTuple):
    """The backups that are corrupt, or that are being retained because etcd may have lost data."""

    damaged: tuple[str, ...]
    corrupt: frozenset[str]
    corrupt_times: tuple[datetime, ...]
    breaks: tuple[Finding, ...]
    gaps: tuple[Finding, ...]
    left_behind: tuple[tuple[str, str], ...]


_NO_LOSSES = Losses(damaged=(), corrupt=frozenset(), corrupt_times=(), breaks=(), gaps=(), left_behind=())


class Contents(NamedTuple):
    """An open repository with one cluster's backups (`points`, oldest first) and their recorded verification results."""

    repository: Repository
    points: Sequence[Manifest]
    facts: Sequence[Fact]


class Upkeep(NamedTuple):
    """The retention and encryption key status of a repository. It is reported only for repositories configured in
    backstay.toml.
    """

    disputed: int
    overdue: int
    is_encrypted: bool
    key_used: datetime | None
    recipients: frozenset[str]
    tested_elsewhere: frozenset[str]


def build_state(
    latest: Latest, *, losses: Losses | None, contents: Contents | None, upkeep: Upkeep | None, recent: Sequence[Entry]
) -> CopyState:
    """Combine the given parts into a `CopyState`. A part is None if it does not apply to the destination or was not
    read. Storage errors are propagated.
    """
    points = contents.points if contents else ()
    levels = {name: fact.level for name, (_, fact) in newest_by_point(contents.facts).items()} if contents else {}
    losses = losses or _NO_LOSSES
    archive_end = _archive_end(contents, losses.corrupt) if contents else None
    return CopyState(
        point=latest.point,
        newest=latest.newest,
        last_written=latest.last_written,
        assessment=latest.assessment,
        future=latest.future,
        verified=latest.verified,
        rebuilt=latest.rebuilt,
        failed=latest.failed,
        failed_drill=latest.failed_drill,
        damaged=losses.damaged,
        corrupt=losses.corrupt,
        corrupt_times=losses.corrupt_times,
        breaks=losses.breaks,
        gaps=losses.gaps,
        left_behind=losses.left_behind,
        points=len(points) if contents else None,
        oldest=min((point.time for point in points), default=None),
        listed=tuple((point.id, point.time, levels.get(point.id, "")) for point in points),
        name_conflict=conflicting_clusters(contents.repository, points) if contents else "",
        store_keys=newest_store_keys(contents.repository, points) if contents else (),
        archived=archive_end.time if archive_end else None,
        archive_gap=archive_end.problem if archive_end else "",
        disputed=upkeep.disputed if upkeep else 0,
        overdue=upkeep.overdue if upkeep else 0,
        is_encrypted=upkeep.is_encrypted if upkeep else False,
        key_used=upkeep.key_used if upkeep else None,
        recipients=upkeep.recipients if upkeep else frozenset(),
        tested_elsewhere=upkeep.tested_elsewhere if upkeep else frozenset(),
        recent=tuple(recent),
        silence=_silence_of(contents),
    )


def _silence_of(contents: Contents | None) -> Silence | None:
    if contents is None or not contents.points:
        return None
    return read_silence(contents.repository, contents.points[-1].cluster)


def _archive_end(contents: Contents, corrupt: frozenset[str]) -> ArchiveEnd:
    """Return the end of the change archive, excluding changes that can only be replayed on top of a corrupt backup."""
    usable = list(contents.points)
    while usable and usable[-1].id in corrupt:
        usable.pop()
    end = Timeline(contents.repository, usable).archive_end()
    return end if len(usable) == len(contents.points) else ArchiveEnd(end.time)
