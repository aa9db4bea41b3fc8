"""Lists a cluster's backups from the repository's manifests and metadata, without opening the backups."""

from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime

from backstay import errors
from backstay.console.text_format import stamp
from backstay.repository.lineage.catalogue import read_catalogue, readable_facts, without_lost_history
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.tags import all_tags, read_tags, tags_by_point
from backstay.repository.notes.verification_results import newest_by_point, read_facts
from backstay.repository.points.extra_backups import extra_backups
from backstay.repository.repository import Repository
from backstay.repository.retention.holds import Hold, read_holds


@dataclass(frozen=True, slots=True)
class Backup:
    """A backup as shown in the console. `revision`, `keys` and `file_bytes` are None if no available private key can
    decrypt them.
    """

    id: str
    time: datetime
    at: str
    """The value that selects this backup in URLs and commands. This is normally the backup's timestamp. The ID is used
    instead if another backup has the same timestamp or if the list of backups is corrupt.
    """
    revision: int | None
    keys: int | None
    file_bytes: int | None
    level: str
    """The highest verification level that the backup has reached, or an empty string if it has never been verified."""
    tags: tuple[str, ...] = ()
    verified_at: datetime | None = None
    """When the backup was last verified at `level`."""
    added_bytes: int = 0
    """The number of stored bytes that this backup does not share with any earlier backup in the list."""
    stored_bytes: int = 0
    """The total number of stored bytes that a restore reads, including any shared with other backups."""
    writer: str = ""
    """The label of the host that took the backup."""
    source: Mapping[str, str] = field(default_factory=dict, compare=False)
    """Metadata about the etcd from which the backup was taken."""
    holds: tuple[Hold, ...] = ()
    is_extra: bool = False


def read_backups(repository: Repository, cluster: str) -> tuple[Backup, ...]:
    """Return a cluster's backups, oldest first. If the signed chain of manifests is corrupt, the backups after the
    corruption are omitted.
    """
    catalogue = read_catalogue(repository)
    points = [without_lost_history(repository, point) for point in catalogue.points if cluster in ("", point.cluster)]
    verified = newest_by_point(read_facts(repository))
    tags = tags_by_point(read_tags(repository))
    extra = extra_backups(repository, points)
    times = Counter(stamp(point.time) for point in points)
    is_intact = not catalogue.damage  # If the catalogue is corrupt, backups can be opened only by ID.
    holds: tuple[Hold, ...] = ()
    with suppress(errors.BackstayError):  # A corrupt retention hold must not prevent the backups from being listed.
        holds = read_holds(repository)
    seen: set[str] = set()

    def backup(point: Manifest) -> Backup:
        facts, time = readable_facts(repository, point), stamp(point.time)
        new = {run.name: run.size for run in point.runs if run.name not in seen}
        seen.update(new)
        writer = repository.trust.writer(point.writer)
        return Backup(
            point.id,
            point.time,
            time if times[time] == 1 and is_intact else point.id,
            None if facts is None else facts.revision,
            None if facts is None else facts.keys,
            None if facts is None else facts.file.size,
            verified[point.id][1].level if point.id in verified else "",
            all_tags(point, facts, tags.get(point.id, ())),
            verified[point.id][0].time if point.id in verified else None,
            sum(new.values()),
            point.stored_bytes,
            "" if writer is None else writer.label,
            {} if facts is None else facts.source,
            tuple(hold for hold in holds if point.id in hold.points),
            is_extra=point.id in extra,
        )

    return tuple(map(backup, points))
