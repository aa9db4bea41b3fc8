"""Provides the history segments that `restore-keys` searches, newest first: the running etcd, then a repository or a
snapshot directory.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from pathlib import Path

from backstay.backups.restore.key_deletions import Observation
from backstay.errors.suggest import fragment
from backstay.repository.archive.timeline import State, Timeline, time_of
from backstay.repository.lineage.manifest import Manifest
from backstay.resolve.chosen_state import ChosenState
from backstay.resolve.folders import older_files
from backstay.resolve.legacy_history import modification_time
from backstay.resolve.point_in_time import live_state_name, name_within
from backstay.resolve.sources import Sources
from backstay.resolve.store_keys import decrypted
from backstay.sources import Source
from backstay.sources.repository.open import open_state
from backstay.sources.stored import StoredSource
from backstay.telemetry import Reporter, SilentReporter


@dataclass(frozen=True, slots=True, kw_only=True)
class Stretch:
    """A contiguous segment of etcd's history, from a source's compact revision to its latest revision."""

    open: Callable[[], AbstractContextManager[Source]]
    option: Callable[[int], str]
    """A function that returns the command-line arguments for selecting a revision."""
    until: datetime
    observations: Sequence[Observation] = ()
    history: int = 0
    """The number of times that etcd was restored between this segment and the newest restore point in the backups."""
    has_history: bool = True
    """False if only the segment's latest revision can be selected with `--at`."""
    is_live: bool = False


def live_stretch(etcd: Source, now: datetime) -> Stretch:
    """Return the running etcd's uncompacted history as a segment."""
    return Stretch(open=lambda: nullcontext(etcd), option=partial(_at, live_state_name), until=now, is_live=True)


def folder_stretches(
    folder: str, newest: Source, sources: Sources, store_keys: Sequence[Path], reporter: Reporter
) -> Iterator[Stretch]:
    """Yield a history segment for each snapshot in `folder`, starting with the already open `newest`. Raises the same
    errors as `older_files`.
    """
    assert isinstance(newest, StoredSource)
    yield Stretch(
        open=lambda: nullcontext(decrypted(newest, store_keys)),
        option=partial(_in_file, newest.path),
        until=modification_time(newest.path),
    )

    @contextmanager
    def opened(path: Path) -> Iterator[Source]:
        with replace(sources, cluster="").open(str(path), SilentReporter()) as source:
            yield decrypted(source, store_keys)

    history = 0
    later: int = newest.revision
    for file in older_files(folder, sources.access.unpacking(), reporter, cluster=sources.cluster):
        revision = file.revision or 0
        history += revision > later
        later = revision
        yield Stretch(
            open=partial(opened, file.path),
            option=partial(_in_file, file.path),
            until=file.time,
            observations=[Observation(revision, file.time)] if file.is_dated else (),
            history=history,
        )


def _at(name: Callable[[int], str], revision: int) -> str:
    return fragment("--at {}", name(revision))


def _in_file(path: Path, revision: int) -> str:
    return "SOURCE " + fragment("{} --revision {}", path, revision)


class SavedStretches:
    """An iterable over the backups and archive windows of one repository, starting at the newest readable restore point
    and going back in time.

    `store_keys` are the key files for an encrypted embedded server database. Read errors are raised during iteration.
    """

    def __init__(self, chosen: ChosenState, store_keys: Sequence[Path]) -> None:
        self.chosen = chosen
        self.locked: Manifest | None = None
        """The backup at which iteration stopped because no available key could decrypt it."""
        self._store_keys = store_keys
        self._timeline = Timeline(chosen.repository, chosen.points)

    def __iter__(self) -> Iterator[Stretch]:
        timeline, newest = self._timeline, self.chosen.state
        yield self._stretch(newest, 0)
        history, later = 0, newest.point
        for point in reversed(timeline.points[: timeline.points.index(newest.point)]):
            if timeline.is_locked(point):
                self.locked = point
                return
            history += not timeline.continues(point, later)
            windows = timeline.after(point) if timeline.has_archive else ()
            ends = [State.within(window, window.end) for window in sorted(windows, key=lambda one: -one.end)]
            for state in ends or [State(point)]:
                yield self._stretch(state, history)
            later = point

    def _stretch(self, state: State, history: int) -> Stretch:
        point = state.point
        own = self._timeline.facts(point).revision
        observations = [Observation(own, point.time)]
        if state.window is not None:
            observations += [Observation(revision, time_of(at)) for at, revision in state.window.seconds.items()]
        return Stretch(
            open=partial(self._opened, state),
            option=partial(_at, partial(name_within, state, own)),
            until=state.time or state.since or point.time,
            observations=observations,
            history=history,
            has_history=not point.is_state_only,
        )

    @contextmanager
    def _opened(self, state: State) -> Iterator[Source]:
        with open_state(self.chosen.repository, state) as opened:
            yield decrypted(opened, self._store_keys)
