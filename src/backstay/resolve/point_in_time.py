"""Opens the Kubernetes objects of a source at a time between two backups, from the history in the later backup.

A backup of 14:00 holds every change since etcd's last compaction. The Leases in it tell which revision was the newest at 13:57. A
snapshot file and a data directory have such a history too. Commands and the console open objects with this module.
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
    """The objects of `source`. `at` names a backup of a repository, or a time; `keys` are the key files of an encrypted store.

    Raises the errors of `Sources.open` and of `decrypted`.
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
    """Whether `at` is a `state_name` with a revision, which may be only in etcd's recent history."""
    return _REVISION_OF_BACKUP.fullmatch(at) is not None or live_revision(at) is not None


def names_backup(at: str) -> bool:
    """Check whether `at` is a `state_name` without a revision, which is the ID of a backup."""
    return _REVISION_OF_BACKUP.fullmatch(f"{at}@1") is not None


def live_state_name(revision: int) -> str:
    """Return the --at of a revision in the running etcd. If etcd was restored, the backups use that number for other data."""
    return f"live@{revision}"


def live_revision(at: str) -> Revision | None:
    """Return the revision in a `live_state_name`, or None for any other value of --at."""
    found = _REVISION_OF_ETCD.fullmatch(at)
    return None if found is None else Revision(int(found[1]))


def is_same_revision(one: str, other: str) -> bool:
    """Whether two values of `state_name` have the same revision of the same lineage."""
    first, second = (_REVISION_OF_BACKUP.fullmatch(at) for at in (one, other))
    if first is None or second is None:
        return one == other
    return first.group("lineage", "revision") == second.group("lineage", "revision")


def _after_backup(
    sources: Sources, source: str, at: str, settings: Settings, keys: Sequence[Path], opened: ExitStack
) -> Objects | None:
    """A revision after a backup that the archive lacks: from a later backup, or from etcd's recent history."""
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
    """The --at of a revision in the history of a backup, or in the changes after it. No later backup changes its meaning."""
    return backup if revision in (None, own_revision) else f"{backup}@{revision}"


def name_within(end: State, own_revision: int, revision: int | None) -> str:
    """Return the `state_name` of a revision in the history of `end`. In a fork of the archive, it also identifies the branch."""
    if end.window is not None and revision is not None and end.window.start < revision <= end.window.end:
        return end._replace(revision=revision).address()
    return state_name(end.point.id, own_revision, revision)


def name_of_opened(objects: Objects) -> str:
    """The `state_name` of objects that were opened from a repository; empty if they come from etcd's recent history."""
    source = _undecrypted(objects)
    if not isinstance(source, RepositorySource):
        return ""
    if objects.revision == source.state.revision:
        return source.state.at
    return state_name(source.point.manifest.id, source.point.facts.revision, objects.revision)


def state_of_opened(objects: Objects) -> SavedState | None:
    """Return the state of a repository from which objects were opened, or None for other sources."""
    source = _undecrypted(objects)
    return source.state if isinstance(source, RepositorySource) else None


def file_of_opened(objects: Objects) -> Path:
    """The file from which objects were opened."""
    source = _undecrypted(objects)
    assert isinstance(source, StoredSource)
    return source.path


def is_live(objects: Objects) -> bool:
    """Whether objects were opened from a running etcd."""
    return isinstance(_undecrypted(objects), LiveSource)


def label_of_opened(objects: Objects) -> str:
    """One word that tells a person which state this is: the cluster and the time of a backup, or a file; and the revision."""
    source, name = _undecrypted(objects), "live"
    if isinstance(source, RepositorySource) and source.state.is_archived:
        name = f"{source.point.manifest.cluster}-archive-{source.state.time:%Y-%m-%dT%H%M%SZ}"
    elif isinstance(source, RepositorySource):
        name = f"{source.point.manifest.cluster}-backup-{source.point.manifest.time:%Y-%m-%dT%H%M%SZ}"
    elif isinstance(source, StoredSource):
        name = source.path.absolute().name
    return f"{name}@{objects.revision}"


def period_of_opened(objects: Objects, now: datetime) -> str:
    """The sentence with which "nothing found" names what was read of a repository; empty for other sources."""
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
    """The newest revision at the time in `text`. None if `text` is not a time, or if the history does not go back that far."""
    span = _span(text, now)
    if span is None:
        return None
    return revision_at(objects, span.begin + max(timedelta(0), span.length - timedelta(seconds=1)))


def backup_after(points: Sequence[Manifest], text: str) -> Manifest | None:
    """The first backup after the time in `text`, because its history may include that time.

    None if there is no later backup, or if `text` is not an absolute time.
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
