"""Opens a backup in a repository as a source of keys."""

import os
from collections.abc import Callable

from backstay.durable.scratch import temporary_directory
from backstay.repository.archive.moments import open_chosen
from backstay.repository.archive.timeline import State
from backstay.repository.points.candidates import read_candidates
from backstay.repository.points.key_reader import PointView
from backstay.repository.points.selection import LATEST, choose
from backstay.repository.repository import Repository
from backstay.sources.repository.saved_state import Omission, SavedState
from backstay.sources.repository.source import RepositorySource


def open_point(
    repository: Repository, *, at: str = LATEST, cluster: str = "", close: Callable[[], None] | None = None
) -> RepositorySource:
    """Open the backup or restore point specified by `at`. Errors from `choose` and read errors are propagated.

    To resolve a user's optional `--at` argument, use `resolve.chosen_state.choose_state` instead.
    """
    points = read_candidates(repository, at, cluster).require_intact().of_cluster(cluster)
    return open_state(repository, choose(repository, points, at), close)


def open_state(
    repository: Repository,
    chosen: State,
    close: Callable[[], None] | None = None,
    *,
    omissions: tuple[Omission, ...] = (),
) -> RepositorySource:
    """Open the chosen restore point: a backup, a revision in its history or a point in time in the change archive. Read
    errors are propagated.
    """
    reader = open_chosen(repository, chosen)
    return RepositorySource(
        PointView(reader),
        SavedState.of(chosen, reader.facts.revision, omissions),
        location=repository.store.location,
        spill=temporary_directory(),
        entropy=os.urandom,
        close=close,
    )
