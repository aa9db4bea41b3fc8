"""The stretches of history that `restore-keys` searches, newest first: the running etcd, then what a repository has saved."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from pathlib import Path

from backstay.backups.restore.key_deletions import Observation
from backstay.repository.archive.timeline import State, Timeline, time_of
from backstay.repository.lineage.manifest import Manifest
from backstay.resolve.chosen_state import ChosenState
from backstay.resolve.point_in_time import live_state_name, name_within
from backstay.resolve.store_keys import decrypted
from backstay.sources import Source
from backstay.sources.repository.open import open_state


@dataclass(frozen=True, slots=True, kw_only=True)
class Stretch:
    """A source that has every revision from its compact revision to its newest one."""

    open: Callable[[], AbstractContextManager[Source]]
    name: Callable[[int], str]
    """Returns the value of --at for a revision."""
    until: datetime
    observations: Sequence[Observation] = ()
    history: int = 0
    """How many times etcd was restored between this stretch and the newest saved state."""
    has_history: bool = True
    """False if only its newest revision can be selected with --at."""
    is_live: bool = False


def live_stretch(etcd: Source, now: datetime) -> Stretch:
    """Return the history that the running etcd has not compacted yet."""
    return Stretch(open=lambda: nullcontext(etcd), name=live_state_name, until=now, is_live=True)


class SavedStretches:
    """The backups and archive windows of one repository, from its newest readable state back.

    `store_keys` are the key files of an encrypted store. Iterating raises the errors of reading.
    """

    def __init__(self, chosen: ChosenState, store_keys: Sequence[Path]) -> None:
        self.chosen = chosen
        self.locked: Manifest | None = None
        """The backup at which the iteration has stopped because no available key decrypts it."""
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
            name=partial(name_within, state, own),
            until=state.time or state.since or point.time,
            observations=observations,
            history=history,
            has_history=not point.is_state_only,
        )

    @contextmanager
    def _opened(self, state: State) -> Iterator[Source]:
        with open_state(self.chosen.repository, state) as opened:
            yield decrypted(opened, self._store_keys)
