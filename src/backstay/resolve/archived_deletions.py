"""Tells the user of a restore if the archive has a better state than the default, because keys were deleted.

`restore` takes the end of the archive, which may be after an accident. `restore-keys` takes the last backup, which may be a day
before it. Only a person knows whether a deletion was an accident, so neither changes its choice.
"""

from __future__ import annotations

from collections.abc import Sequence

from backstay import errors
from backstay.errors.suggest import fragment
from backstay.history.mass_deletion import Life, last_state
from backstay.repository.archive.timeline import State
from backstay.repository.lineage.catalogue import DAMAGE, facts_of, read_catalogue
from backstay.repository.points.selection import choose_newest
from backstay.resolve.repositories import opened_repository
from backstay.resolve.sources import Sources, find_repository
from backstay.sources import Selection, Source
from backstay.sources.repository.open import open_state
from backstay.telemetry import Reporter, SilentReporter
from backstay.text.plural import counted
from backstay.text.values import Revision


def warn_of_newer_values(
    sources: Sources, source: str, selections: Sequence[Selection], etcd: Source, reporter: Reporter
) -> None:
    """Say so if selected keys that `etcd` lacks were written after the last backup, unless the user has chosen a backup."""
    found = find_repository(source, sources.access)
    if found is None:
        return
    location, point, access = found
    if point or sources.at:
        return
    cache = sources.cache_directory(access)
    try:
        with opened_repository(
            location, access, SilentReporter(), read_only=True, cache=cache, accepts_remains=True
        ) as repository:
            newest, _ = choose_newest(repository, read_catalogue(repository).of_cluster(sources.cluster))
            if newest.window is None:
                return
            since = Revision(facts_of(repository, newest.point).revision)
            with open_state(repository, newest) as archive:
                lives = _last_lives_of_missing_keys(archive, since, selections, etcd)
    except (*DAMAGE, errors.KeyUnavailable) as problem:  # the backup can be restored all the same
        reporter.warn(f"the archive may have newer values than the last backup, but cannot be read: {problem}")
        return
    if newer := sum(written > since for written, _ in lives):
        revision, _ = last_state(lives, newest.window.seconds)
        reporter.warn(
            f"{counted(newer, 'deleted key was', 'deleted keys were')} written after this backup; for the state before the "
            f"deletion, add `{_at(newest, revision)}`"
        )


def _last_lives_of_missing_keys(
    archive: Source, since: Revision, selections: Sequence[Selection], etcd: Source
) -> list[Life]:
    """When the last value began and ended, for each key without a lease that has changed after `since`, and that `etcd` lacks."""
    lives: dict[bytes, Life] = {}
    leased = set[bytes]()
    for selection in selections:
        existing = {entry.key for entry in etcd.keys(selection, sizes=False)}
        for revision, item in archive.records(selection, Revision(since + 1)):
            if item.key in existing:
                continue
            if item.lease:
                leased.add(item.key)
            elif revision.tombstone:
                written, _ = lives.get(item.key, (since, 0))
                lives[item.key] = (written, revision.main)
            else:  # its deletion may not be archived yet
                lives[item.key] = (revision.main, archive.revision + 1)
    return [life for key, life in lives.items() if key not in leased]


def _at(state: State, revision: int) -> str:
    return fragment("--at {}", f"{state.point.id}@{revision}")
