"""Opens a point of an open repository as a source."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import ExitStack

from backstay.durable.scratch import temporary_directory
from backstay.repository.archive.moments import open_chosen
from backstay.repository.archive.timeline import State
from backstay.repository.points.candidates import read_candidates
from backstay.repository.points.key_reader import PointView
from backstay.repository.points.selection import LATEST, choose
from backstay.repository.repository import Repository
from backstay.repository.retention.pins import reserved
from backstay.sources.repository.source import RepositorySource


def open_point(
    repository: Repository,
    *,
    at: str = LATEST,
    cluster: str = "",
    close: Callable[[], None] | None = None,
    in_part: bool = False,
    pins: ExitStack | None = None,
) -> RepositorySource:
    """The point for `at` in an open repository. Raises the errors of `choose` and of reading.

    With `in_part`, the complete id of a listed point opens it despite damage elsewhere in the list, as in a restore.
    With `pins`, no sweep deletes the point until that stack is closed.
    """
    catalogue = read_candidates(repository, at, cluster)
    if not (in_part and catalogue.is_named(at)):
        catalogue.require_sound()
    chosen = choose(repository, catalogue.of_cluster(cluster), at)
    if pins is not None:
        pins.enter_context(reserved(repository, chosen.point, since=catalogue.last_of(chosen.point.lineage)))
    return open_state(repository, chosen, close)


def open_state(repository: Repository, chosen: State, close: Callable[[], None] | None = None) -> RepositorySource:
    """A backup, a revision in its history, or a moment in the archive. Raises the errors of reading."""
    return RepositorySource(
        PointView(open_chosen(repository, chosen)),
        chosen.revision,
        location=repository.store.location,
        spill=temporary_directory(),
        entropy=os.urandom,
        close=close,
    )
