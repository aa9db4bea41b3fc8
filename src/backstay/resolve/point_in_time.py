"""Open a source's Kubernetes objects at a time between two backups, using the revision history in the later backup.

For example, a backup taken at 14:00 contains every change since etcd's last compaction, and its Lease objects show
which revision was current at 13:57. Snapshot files and data directories contain the same kind of history. Commands and
the console use this module to open objects.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path

from backstay import errors
from backstay.errors.suggest import fragment
from backstay.resolve.repositories import opened_repository
from backstay.runtime.clock import SystemClock
from backstay.telemetry import Reporter, SilentReporter
from backstay.text.values import Revision
lazy from backstay.kube.objects import Objects, Settings, open_objects
lazy from backstay.kube.objects.revision_times import revision_at
lazy from backstay.repository.archive.timeline import State
lazy from backstay.repository.lineage.catalogue import read_catalogue
lazy from backstay.repository.lineage.manifest import Manifest
lazy from backstay.resolve.recent_history import RecentHistory, sources_of_cluster
lazy from backstay.resolve.sources import Sources, find_repository, has_several_backups
lazy from backstay.resolve.store_keys import decrypted
lazy from backstay.sources import Source
lazy from backstay.sources.decryption import DecryptedSource
lazy from backstay.sources.live import LiveSource
lazy from backstay.sources.repository.saved_state import SavedState
lazy from backstay.sources.repository.source import RepositorySource
lazy from backstay.sources.stored import StoredSource
lazy from backstay.text.time_syntax import Span, read_relative, read_time
lazy from backstay.text.times import moment_text

_REVISION_OF_BACKUP = re.compile(r"(?P<backup>(?P<lineage>[0-9a-f]{16})-[0-9]+)@(?P<revision>[0-9]{1,19})")
_REVISION_OF_ETCD = re.compile(r"live@([1-9][0-9]{0,18})")


@contextmanager
def opened_objects(
    sources: Sources, source: str, settings: Settings, reporter: Reporter, *, at: str = "", keys: Sequence[Path] = ()
) -> Iterator[Objects]:
    """Open the Kubernetes objects in `source`. `at` specifies a backup or a time, and `keys` lists key files for an
    encrypted embedded server database.

    Errors from `Sources.open` and `decrypted` are propagated.
    """
    if revision_of_etcd := live_revision(at):
        sources, source, at = replace(sources_of_cluster(sources, source), cluster=""), "live", ""
        settings = replace(settings, at=settings.at or revision_of_etcd)
    now, problem = SystemClock().now(), None
    dated = at if _span(at, now) is not None and not has_several_backups(source, sources.access) else ""
    with ExitStack() as opened:
        try:
            found = opened.enter_context(sources.open(source, reporter, at="" if dated else at, revision=settings.at))
        except (errors.PointNotFound, errors.KeyUnavailable) as caught:
            if (recent := _after_backup(sources, source, at, settings, keys, opened)) is not None:
                yield recent
                return
            if isinstance(caught, errors.KeyUnavailable):
                raise
            later = _later(sources, source, at, reporter)
            if later is None:
                raise
            found, dated, problem = opened.enter_context(sources.open(source, reporter, at=later.id)), at, caught
        objects = opened.enter_context(open_objects(decrypted(found, keys), settings))
        if dated:
            revision = dated_revision(objects, dated, now)
            if revision is None:
                raise problem or errors.PointNotFound(
                    f"cannot determine the revision of `{source}` at `{at}`",
                    where=source,
                    next_step="specify a later time or omit it. The `kube` commands also accept --revision",
                )
            objects = objects.at(revision)
        yield objects


def names_revision(at: str) -> bool:
    """Check whether the `--at` value has the form BACKUP@REVISION or live@REVISION. Such a value can refer to a
    revision that has not been backed up and exists only in the running etcd's history.
    """
    return _REVISION_OF_BACKUP.fullmatch(at) is not None or live_revision(at) is not None


def names_backup(at: str) -> bool:
    """Check whether the `--at` value is a full backup ID without a revision."""
    return _REVISION_OF_BACKUP.fullmatch(f"{at}@1") is not None


def live_state_name(revision: int) -> str:
    """Return the `--at` value for a revision in the running etcd.

    It needs its own form because, after a restore, the same revision number can refer to different data in the backups.
    """
    return f"live@{revision}"


def live_revision(at: str) -> Revision | None:
    """Return the revision in an `--at` value of the form live@REVISION, or None for any other value."""
    found = _REVISION_OF_ETCD.fullmatch(at)
    return None if found is None else Revision(int(found[1]))


def is_same_revision(one: str, other: str) -> bool:
    """Check whether two `--at` values refer to the same revision in the same lineage."""
    first, second = (_REVISION_OF_BACKUP.fullmatch(at) for at in (one, other))
    if first is None or second is None:
        return one == other
    return first.group("lineage", "revision") == second.group("lineage", "revision")


def _after_backup(
    sources: Sources, source: str, at: str, settings: Settings, keys: Sequence[Path], opened: ExitStack
) -> Objects | None:
    """Open the Kubernetes objects at a revision that the change archive does not contain, by reading the revision
    history of a later backup or of the running etcd. Return None if the revision cannot be found.
    """
    if (name := _REVISION_OF_BACKUP.fullmatch(at)) is None or settings.at:
        return None
    revision = Revision(int(name["revision"]))

    def open_at(state: str) -> Objects:
        found = opened.enter_context(sources.open(source, SilentReporter(), at=state))
        return open_objects(decrypted(found, keys), settings)

    with suppress(errors.PointNotFound, errors.KeyUnavailable):
        return open_at(f"{name['lineage']}@{revision}")
    backup = open_at(name["backup"])
    if revision < backup.revision:
        return None
    part = opened.enter_context(RecentHistory(sources_of_cluster(sources, source), settings, keys)).part_with(
        revision, backup
    )
    return None if part is None else part.objects.at(revision)


def state_name(backup: str, own_revision: int, revision: int | None) -> str:
    """Return the `--at` value that selects `revision`, either in a backup's revision history or in the changes archived
    after the backup. The value still selects the same data after later backups have been taken.
    """
    return backup if revision in (None, own_revision) else f"{backup}@{revision}"


def name_within(end: State, own_revision: int, revision: int | None) -> str:
    """Return the `--at` value that selects `revision` from the history leading up to the restore point `end`. If the
    change archive has forked into several branches, the value also identifies the branch.
    """
    if end.window is not None and revision is not None and end.window.start < revision <= end.window.end:
        return end._replace(revision=revision).address()
    return state_name(end.point.id, own_revision, revision)


def name_of_opened(objects: Objects) -> str:
    """Return the `--at` value that selects the restore point from which `objects` were read. Return an empty string if
    they were read from the running etcd's history instead of from a repository.
    """
    source = _undecrypted(objects)
    if not isinstance(source, RepositorySource):
        return ""
    if objects.revision == source.state.revision:
        return source.state.at
    return state_name(source.point.manifest.id, source.point.facts.revision, objects.revision)


def state_of_opened(objects: Objects) -> SavedState | None:
    """Return the repository restore point from which the objects were opened, or None for other sources."""
    source = _undecrypted(objects)
    return source.state if isinstance(source, RepositorySource) else None


def file_of_opened(objects: Objects) -> Path:
    """Return the path of the file from which the objects were opened."""
    source = _undecrypted(objects)
    assert isinstance(source, StoredSource)
    return source.path


def is_live(objects: Objects) -> bool:
    """Check whether the objects were opened from a running etcd."""
    return isinstance(_undecrypted(objects), LiveSource)


def label_of_opened(objects: Objects) -> str:
    """Return a label for the opened data. It consists of the cluster name and the time of the restore point (or the
    file name, or `live`), followed by the revision.
    """
    source, name = _undecrypted(objects), "live"
    if isinstance(source, RepositorySource) and source.state.is_archived:
        name = f"{source.point.manifest.cluster}-archive-{source.state.time:%Y-%m-%dT%H%M%SZ}"
    elif isinstance(source, RepositorySource):
        name = f"{source.point.manifest.cluster}-backup-{source.point.manifest.time:%Y-%m-%dT%H%M%SZ}"
    elif isinstance(source, StoredSource):
        name = source.path.absolute().name
    return f"{name}@{objects.revision}"


def period_of_opened(objects: Objects, now: datetime) -> str:
    """Describe which restore point was searched, for use in "not found" messages. Return an empty string if the source
    is not a repository.
    """
    source = _undecrypted(objects)
    if not isinstance(source, RepositorySource):
        return ""
    backup = f"the backup from {moment_text(source.point.manifest.time, now)} UTC"
    if objects.revision == source.point.facts.revision:
        return f"searched only {backup}"
    state = source.state
    if state.is_archived and state.time is not None and objects.revision == state.revision:
        without = fragment("--at {}", state.backup)
        return (
            f"searched only the data as of {moment_text(state.time, now, seconds=True)} UTC; to search {backup} "
            f"instead, use `{without}`"
        )
    relation = "after" if objects.revision > source.point.facts.revision else "in"
    return f"searched only revision {objects.revision}, {relation} {backup}"


def _undecrypted(objects: Objects) -> Source:
    source = objects.source
    while isinstance(source, DecryptedSource):
        source = source.encrypted
    return source


def dated_revision(objects: Objects, text: str, now: datetime) -> Revision | None:
    """Return the latest revision at the time in `text`, or None if `text` is not a time or the history does not go back
    that far.
    """
    span = _span(text, now)
    if span is None:
        return None
    return revision_at(objects, span.begin + max(timedelta(0), span.length - timedelta(seconds=1)))


def backup_after(points: Sequence[Manifest], text: str) -> Manifest | None:
    """Return the first backup after the time in `text`, whose revision history may cover that time.

    Return None if there is no later backup or if `text` is not an absolute time.
    """
    span = read_time(text)
    return None if span is None else next((point for point in points if point.time >= span.begin + span.length), None)


def _later(sources: Sources, source: str, at: str, reporter: Reporter) -> Manifest | None:
    found = find_repository(source, sources.access)
    if found is None or _span(at, SystemClock().now()) is None:
        return None
    location, _, access = found
    with opened_repository(location, access, reporter, read_only=True) as repository:
        return backup_after(read_catalogue(repository).of_cluster(sources.cluster), at)


def _span(text: str, now: datetime) -> Span | None:
    try:
        return read_time(text) or read_relative(text, now) if text else None
    except ValueError:
        return None
