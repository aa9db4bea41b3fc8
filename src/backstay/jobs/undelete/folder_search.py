"""Searches a directory of snapshots and the running etcd for the last restore point at which the selected objects were intact."""

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, suppress
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cache, partial
from itertools import chain, takewhile
from pathlib import Path
from weakref import WeakKeyDictionary

from backstay.backups.folder.timestamps import UnclearDate, dated
from backstay.backups.plain.file_names import record_name
from backstay.backups.plain.metadata_file import is_extra
from backstay.jobs.undelete.recent_losses import RecentLosses
from backstay.kube.history.accidents import Accident, accidents
from backstay.kube.history.losses import Loss, Losses, Present, Scope
from backstay.kube.history.revocations import revoked_before
from backstay.kube.history.whole_state import Gap, StateChoice, WholeState
from backstay.kube.objects import Objects
from backstay.resolve.legacy_history import modification_time
from backstay.resolve.point_in_time import file_of_opened
from backstay.resolve.recent_history import RecentHistory
from backstay.runtime.closeable import Closing
from backstay.text.values import Revision


@dataclass(frozen=True, slots=True, kw_only=True)
class _File:
    """An open snapshot file, linked to the next newer one."""

    objects: Objects
    path: Path
    saved: datetime
    is_extra: bool
    next: _File | None

    @property
    def backups_since(self) -> int:
        """The number of newer snapshot files, excluding extra backups."""
        count = 0
        later = self.next
        while later is not None:
            count += not later.is_extra
            later = later.next
        return count


class FolderSearch(Closing):
    """A search for deleted or changed objects in one directory of snapshots.

    `newest` contains the objects in the newest snapshot. `older` is a function that lists the earlier snapshot files,
    newest first. In the restore points that the search returns, `at` is a revision number if it is set.
    """

    def __init__(
        self,
        newest: Objects,
        older: Callable[[], Sequence[Path]],
        open_file: Callable[[Path], AbstractContextManager[Objects]],
        history: RecentHistory,
    ) -> None:
        self._newest = _describe(newest, None)
        self._older = cache(older)
        self._open_file = open_file
        self._history = history
        self._recent = RecentLosses(history)
        self._files: WeakKeyDictionary[Losses, _File] = WeakKeyDictionary()
        self._opened = ExitStack()

    def choose(self, scope: Scope, present: Present) -> StateChoice:
        """Select the newest snapshot that still contains a lost object.

        If the object was deleted before the last scheduled snapshot, the deletion may have been intentional. That
        snapshot is then offered as an alternative, unless the user asked for the object by name.
        """
        file = self._newest
        newest = self._choose_in(file, scope, present)
        if newest.accident or newest.likely.passed_over:
            return newest
        newest_revision = file.objects.revision
        for path in self._older():
            with ExitStack() as opened:
                file = _describe(opened.enter_context(self._open_file(path)), file)
                choice = self._choose_in(file, scope, present)
                if choice.accident is not None:
                    self._opened.enter_context(opened.pop_all())
                    is_clear = choice.accident.is_named or not file.backups_since
                    both = (replace(newest.likely, at=str(newest_revision)), choice.likely)
                    return replace(choice, alternatives=() if is_clear else both)
                if not file.backups_since:  # All newer files are extra backups.
                    newest = choice
                    newest_revision = file.objects.revision
        return newest

    def choose_for_comparison(self, scope: Scope, present: Present) -> StateChoice:
        """Select the snapshot to compare with the cluster. If nothing was deleted, the last scheduled snapshot is
        selected, so that the comparison shows what has changed since that snapshot.
        """
        return self.choose(scope, present)

    def choose_for_copy(self, scope: Scope, present: Present) -> StateChoice:
        """Select the snapshot from which to copy objects.

        If the newest snapshot contains the objects in `scope`, older snapshots are not searched, because a copy should
        not bring back objects that were deleted earlier. Otherwise, this is the same as `choose`.
        """
        if Losses(self._newest.objects, scope).has_scope():
            return self._choose_in(self._newest, scope, present)
        return self.choose(scope, present)

    def accidents(self, scope: Scope, present: Present, sought: Collection[bytes]) -> Iterator[Accident]:
        """Return the incidents in or after the newest snapshot that affected any of the keys in `sought`, newest first."""
        found = accidents(self._losses(self._newest, Losses(self._newest.objects, scope), scope, present))
        return (accident for accident in found if not accident.versions.keys().isdisjoint(sought))

    def backups_since(self, loss: Loss) -> int:
        """Return the number of snapshots saved since `loss`, excluding extra backups."""
        if self._recent.is_own(loss.losses):
            return 0
        file = self._files[loss.losses]
        return file.backups_since + (loss.revision < file.objects.revision and not file.is_extra)

    def state_before(self, accident: Accident) -> WholeState:
        """Return the last restore point before an incident found by this search."""
        first = accident.first
        file = self._files[first.losses]
        is_file = first.revision == file.objects.revision and not self._recent.is_own(first.losses)
        return WholeState(
            at="" if is_file and file.next is None else str(first.revision),
            time=None,
            backup_time=file.saved,
            file=str(file.path),
            accident=str(accident),
            accident_time=accident.time,
            recent_source="" if is_file else self._recent.source_of(first),
            gap=self._gap_after(first.losses, file) if first.is_in_gap else None,
            revoked=revoked_before(accident),
            newer=self._recent.lost_objects(accident.newer_versions(), _name),
        )

    def close(self) -> None:
        self._opened.close()

    def _choose_in(self, file: _File, scope: Scope, present: Present) -> StateChoice:
        """Search the revision history in the snapshot `file` and all later changes, and return the restore point just
        before the most recent incident. If there was no incident, return the snapshot itself.
        """
        stored = Losses(file.objects, scope, is_extra=file.is_extra)
        found = list(accidents(self._losses(file, stored, scope, present)))
        accident = next(iter(found), None)
        if accident is not None and not accident.is_named and self.backups_since(accident.first) > file.backups_since:
            # The deletion happened before the backup was taken, so it may have been intentional. Do not treat it as an
            # incident.
            accident = None
        if accident is None:
            gap = self._gap_after(stored, file)
            state = WholeState(at="", time=None, backup_time=file.saved, file=str(file.path), gap=gap)
        else:
            state = self.state_before(accident)
        chosen = file.objects if accident is None else accident.state_before
        passed_over = self._recent.passed_over(found, chosen, present, _name)
        return StateChoice(likely=replace(state, passed_over=passed_over), accident=accident)

    def _losses(self, file: _File, stored: Losses, scope: Scope, present: Present) -> Iterator[Loss]:
        later = self._recent.after(stored, scope, partial(Losses.since_end, present=present))
        within = self._recent.within(stored, Revision(max(1, file.objects.source.compact_revision)))
        for loss in chain(later, takewhile(lambda _: not self._recent.is_abandoned(stored), within)):
            self._files[loss.losses] = file
            yield loss

    def _gap_after(self, losses: Losses, file: _File) -> Gap | None:
        if self._recent.continues(losses):
            return None
        since = self._recent.time_of(losses) or file.saved
        if file.next is None:
            return Gap(since=since, why=self._history.why_missing)
        return Gap(since=since, until=file.next.saved, why="no backup contains them")


def _name(loss: Loss) -> str:
    return str(loss.revision)


def _describe(objects: Objects, later: _File | None) -> _File:
    path = file_of_opened(objects)
    return _File(objects=objects, path=path, saved=_saved_time(path), is_extra=_is_extra(path), next=later)


def _is_extra(file: Path) -> bool:
    with suppress(OSError):
        return is_extra(file.with_name(record_name(file.name)).read_bytes())
    return False


def _saved_time(file: Path) -> datetime:
    """Return the time when a snapshot was saved. An earlier timestamp in the file name takes precedence, because
    copying a file resets its modification time.
    """
    modified = modification_time(file)
    with suppress(UnclearDate):
        return min(modified, dated(file.name, modified).time)
    return modified
