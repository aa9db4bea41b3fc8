"""Opens each recovery candidate at most once and recovers as much as possible from a corrupt data directory, trying
these in order:

    the whole directory       if etcd could read it and its WAL is consistent with its database
    its database + its WAL    up to the first corrupt WAL entry
    its WAL alone             if the WAL goes back to the cluster's first start
    a backup + its WAL        if `roll_forward` verifies that they match
    its database alone
    salvaged data             from the readable pages and the WAL, if that recovers more

Existing files are not modified. Downloads go to a temporary directory that is created on first use.
"""

import contextlib
import itertools
import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import cached_property, partial
from pathlib import Path

from backstay import errors
from backstay.cluster.start_timeouts import between_starts, lasts
from backstay.durable import LocalDisk, require_room, scratch_directory, translated
from backstay.errors import BackstayError
from backstay.formats.mvcc import Record
from backstay.formats.wal import parse_segment_name
from backstay.history.fingerprint import Fingerprint, KeyKind, before_unused_bump, fingerprint_of
from backstay.history.heads import KnownState
from backstay.history.relation import may_continue
from backstay.host.control_plane import is_locked
from backstay.recover.log_end import last_write, why_incomplete
from backstay.recover.sources.candidate import Candidate, Kind, LocalSource, MemberFiles, NewDirectory, changed
from backstay.recover.sources.unread_backup import UnreadBackup
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.runtime.closeable import Closing
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot import roll_forward, salvage
from backstay.snapshot.opened import OpenedStore, Unpacking, source_error
from backstay.snapshot.restore import SourceFacts
from backstay.snapshot.rewind import write_at_revision
from backstay.snapshot.roll_forward.proof import find_contradiction
from backstay.telemetry import Progress
from backstay.text.values import Revision
from backstay.verdict.source_options import SourceOptions

LOCKED = (errors.KeyUnavailable, errors.DecryptionFailed)
"""The errors raised for a source that requires a private key."""
MOST_FAILED_PROOFS = 8
ONLY_A_BACKUP = "a backup does not include later writes"
_OF_THIS_HOST = (errors.TargetFull, errors.TargetUnwritable, errors.IdentityInvalid, errors.Interrupted)
"""Errors that originate on this host and do not indicate a problem with the source, so they must not cause a fallback
to an older source.
"""
NEW_DATABASE_BYTES = 64 << 20
"""The largest database that is read to check whether it is empty. etcd grows its database in 16 MiB increments."""
_NEVER = datetime.min.replace(tzinfo=UTC)


@dataclass(eq=False, kw_only=True)
class Reading:
    """A candidate source for a recovery, opened for reading.

    * `time`: when the cluster had this data. If only part of a data directory is used, this is an estimate
    * `base`: the backup onto which later changes were replayed
    * `why_incomplete`: why writes may be missing. It is empty only if the data includes every write that the data
      directory's member acknowledged
    * `notes`: how a corrupt data directory was handled
    * `damage`: any corruption that could not be repaired
    """

    candidate: Candidate
    name: str
    local: LocalSource
    data: OpenedStore | UnreadBackup
    time: datetime | None
    base: Reading | None = None
    why_incomplete: str = ONLY_A_BACKUP
    notes: tuple[str, ...] = ()
    damage: str = ""
    is_partial: bool = False
    facts: SourceFacts | None = None

    @property
    def store(self) -> OpenedStore:
        """The opened database. Do not use this property if `Reader.describe` has postponed reading the source, because
        the database is not open yet.
        """
        assert isinstance(self.data, OpenedStore)
        return self.data

    @property
    def unread(self) -> UnreadBackup | None:
        """The backup that has yet to be read, or None if reading was not deferred. For such a backup, `local` is the
        path to which it will be restored.
        """
        return self.data if isinstance(self.data, UnreadBackup) else None

    @cached_property
    def state(self) -> KnownState:
        """The state used to compare this source with others. Raises `FormatError` if the data is malformed."""
        fingerprint = before_unused_bump(fingerprint_of(self.store), self.store)
        # A point-in-time restore point only has the Raft index of the source on which it is based. Do not use that
        # index in comparisons.
        if self.candidate.backup is not None:
            fingerprint = replace(fingerprint, raft_index=None)
        base = self.base.state.fingerprint if self.base else None
        return replace(_state_of(self.candidate, fingerprint), base=base, is_partial=self.is_partial)

    @property
    def options(self) -> SourceOptions:
        """The `recover` options that select exactly this source."""
        files = self.candidate.files
        is_part = files is not None and (self.local.rolled_with is not None or self.local.path != files.directory)
        return replace((self.base or self).candidate.options, rolls_forward=is_part)


class _CheckedDigest:
    """A no-op `PendingDigest` for a file whose SHA-256 was already computed by reading it back after writing."""

    def require(self) -> None:
        """Do nothing, because the digest has already been verified."""


class Reader(Closing):
    """Opens and caches the candidate sources for a recovery. It creates a temporary directory inside the directory
    `beside`, and `close` removes it.
    """

    def __init__(
        self, candidates: Iterable[Candidate], beside: Path, unpacking: Unpacking, clock: Clock, progress: Progress
    ) -> None:
        self.candidates = sorted(candidates, key=lambda candidate: candidate.time or _NEVER, reverse=True)
        """The candidates, sorted newest first."""
        self.alternatives: list[Candidate] = []
        """Alternatives to the data salvaged from a corrupt data directory. Each is built by replaying the readable part
        of the directory's WAL onto a backup. An alternative and the salvaged data may each contain keys that the other
        is missing.
        """
        self.damaged: set[Candidate] = set()
        """The data directories that were found to be corrupt."""
        self._beside, self._unpacking, self._clock, self._progress = beside, unpacking, clock, progress
        self._read: dict[Candidate, Reading | BackstayError] = {}
        self._unread: dict[Candidate, Reading | None] = {}
        self._remembered: dict[Candidate, Fingerprint | None] = {}
        self._rebuilt: set[Candidate] = set()
        self._stores: list[OpenedStore] = []
        self._numbers = itertools.count()
        self._cleanup = ExitStack()

    def read(self, candidate: Candidate) -> Reading:
        """Open `candidate`, and verify it if it is a data directory. Errors from fetching and opening it are propagated."""
        found = self.attempt(candidate)
        if isinstance(found, BackstayError):
            raise found
        return found

    def attempt(self, candidate: Candidate) -> Reading | BackstayError:
        """Open `candidate`. Unlike `read`, return an error caused by the source instead of raising it."""
        if candidate not in self._read:
            read = self._open_file if candidate.files is None else self._open_directory
            self._read[candidate] = caught(partial(read, candidate))
        return self._read[candidate]

    def known(self, candidate: Candidate) -> Reading | BackstayError | None:
        """Return the cached result of reading `candidate`, or None if it has not been read."""
        return self._read.get(candidate)

    def verify(self, reading: Reading) -> Reading:
        """Verify every key-value record and set `reading.facts`, unless it is already set. Raises the same errors as `examine`."""
        if reading.facts is None:
            local = reading.local
            digest = _CheckedDigest() if local.is_read_back and local.rolled_with is None else None
            reading.facts = snapshot_restore.examine(
                reading.store, skip_hash_check=local.skip_hash_check, progress=self._progress, digest=digest
            )
        return reading

    def state_of(self, candidate: Candidate) -> KnownState:
        """Return the state of `candidate`, using the fingerprint saved on this host if possible. Raises the same errors
        as `read`.
        """
        if (remembered := self._recall(candidate)) is not None:
            return _state_of(candidate, remembered)
        state = self.read(candidate).state
        if candidate.kind is Kind.ARCHIVE and candidate.backup is not None:
            state.base = self.state_of(candidate.backup).fingerprint
        return state

    def describe(self, backup: Candidate, own: MemberFiles) -> Reading:
        """Open `backup`, but defer reading its key-value records if the recovery can be planned without them. `own`
        contains the files of the member that is being recovered.
        """
        return self.unread(backup, own) or self.read(backup)

    def unread(self, candidate: Candidate, own: MemberFiles) -> Reading | None:
        """Open `candidate` for planning without reading its key-value records. Return None if planning needs the
        records or they have already been read.
        """
        if candidate in self._read:
            return None
        if candidate not in self._unread:
            self._unread[candidate] = self._open_unread(candidate, own)
        return self._unread[candidate]

    def read_whole(self, directory: Candidate) -> Reading:
        """Open a complete data directory as etcd would. Errors from opening and verifying it are propagated."""
        files = directory.files
        assert files is not None
        whole = self._retry(lambda: self.verify(self._open_file(directory)))
        whole.why_incomplete = why_incomplete(whole.store, files)
        database = LocalSource(files.database, skip_hash_check=True)
        with contextlib.suppress(BackstayError), database.open(None) as store, files.open_log(self._progress) as log:
            if contradiction := find_contradiction(store, log, self._progress):
                whole.damage = f"a value in {files.database} may be corrupt: {contradiction}"
                self.damaged.add(directory)
        self._read[directory] = whole
        return self.rebuild(directory) if whole.damage else whole

    def rebuild(self, directory: Candidate) -> Reading:
        """Rebuild the data of `directory` without using its database, if its WAL and the backups contain all of the data."""
        before = self.read(directory)
        if directory not in self._rebuilt and before.base is None and not directory.keeps_database:
            self._rebuilt.add(directory)
            rebuilt = self._apply_log(directory, None, [])
            if (
                rebuilt
                and rebuilt.store.revision >= before.store.revision
                and not rebuilt.state.relation_to(before.state).contains
            ):
                rebuilt.notes += (f"the database in {directory.name} contains corrupt values, so it is not used",)
                self._read[directory] = rebuilt
        return self.read(directory)

    def rewind(self, whole: Candidate, revision: int, *, is_before_deletion: bool = False) -> Candidate:
        """Return a candidate recovery source that contains the data of the source `whole` as of an earlier revision."""

        def fetch(new_directory: NewDirectory) -> LocalSource:
            target = new_directory() / f"revision-{revision}.db"
            write_at_revision(self.verify(self.read(whole)).store, revision, target, LocalDisk())
            return LocalSource(target, fetched=target.parent)

        options = replace(whole.options, at=str(revision))
        earlier = Candidate(
            name=f"{whole.name} at revision {revision}", kind=Kind.FILE, options=options, fetch=fetch, backup=whole
        )
        if whole.at_revision is not None:
            earlier = whole.at_revision(revision)
        name = f"{earlier.name}, before many keys were deleted" if is_before_deletion else earlier.name
        return replace(earlier, name=name, is_before_deletion=is_before_deletion)

    def roll(self, backup: Candidate) -> Reading:
        """Roll `backup` forward using the newest WAL on this host that continues from it. Raises `RollForwardUnproven`
        if there is none.
        """
        base = self.verify(self.read(backup))
        failed: list[str] = []
        for directory in (candidate for candidate in self.candidates if candidate.files and not candidate.problem):
            if rolled := self._apply_log(directory, base, failed, is_only_base=True):
                self._read[directory] = rolled
                return rolled
        raise errors.RollForwardUnproven(
            f"no WAL on this host contains the writes that were made after {base.name}",
            why="; ".join(failed) or "no data directory on this host contains a WAL",
            next_step="to recover from the backup only, omit --roll-forward",
        )

    def preview(self, backup: Candidate, files: MemberFiles) -> roll_forward.RollForward:
        """Return what rolling `backup` forward would add, without writing anything. Raises `RollForwardUnproven` if the
        WAL cannot be shown to continue from the backup.
        """
        with files.open_log(self._progress) as log:
            return roll_forward.plan(self.read(backup).store, log, adopt_log=True, progress=self._progress)

    def new_directory(self) -> Path:
        """Create an empty temporary directory, which `close` removes unless it has been moved elsewhere."""
        directory = self._scratch / str(next(self._numbers))
        with translated(directory):
            directory.mkdir(mode=0o700)
        return directory

    def release(self, kept: Path | None = None) -> None:
        """Close all open databases to unlock their files, and delete all fetched data except the directory `kept`."""
        while self._stores:
            # A changed source can be ignored here because the recovery examines it again later.
            with contextlib.suppress(errors.SourceChanged):
                self._stores.pop().close()
        self._read.clear()
        for directory in list(self._scratch.iterdir()) if "_scratch" in vars(self) else ():
            if directory != kept:
                shutil.rmtree(directory, ignore_errors=True)

    def close(self) -> None:
        """Close the open databases and remove the temporary directory."""
        with self._cleanup:
            self.release()

    @cached_property
    def _scratch(self) -> Path:
        return self._cleanup.enter_context(scratch_directory(self._beside, in_clear=True))

    def _recall(self, candidate: Candidate) -> Fingerprint | None:
        if candidate not in self._remembered:
            remembered = candidate.remembered.fingerprint() if candidate.remembered else None
            self._remembered[candidate] = remembered if remembered and remembered.keys is not None else None
        return self._remembered[candidate]

    def _open_unread(self, candidate: Candidate, own: MemberFiles) -> Reading | None:
        backup = self._recall(candidate.backup or candidate)
        if candidate.open_unread is None or backup is None or not _is_enough_for_a_plan(backup):
            return None
        if self._may_continue(own, backup):
            return None
        unread = caught(partial(candidate.open_unread, backup))
        if not isinstance(unread, UnreadBackup) or not _is_enough_for_a_plan(unread.fingerprint):
            return None
        directory = self.new_directory()
        local = LocalSource(directory / "data", fetched=directory)
        reading = Reading(
            candidate=candidate, name=candidate.name, local=local, data=unread, time=candidate.time, facts=unread.facts
        )
        reading.state = _state_of(candidate, unread.fingerprint)
        if candidate.backup is not None:
            reading.state.base = backup
        return reading

    def _may_continue(self, own: MemberFiles, backup: Fingerprint) -> bool:
        """Check whether the local member may have writes made after `backup`, in which case the plan and the report
        must compare the two.
        """
        if last_write(own) is None and not file_status.exists(own.database):
            return False
        if not file_status.is_file(own.database) or own.database.stat().st_size > NEW_DATABASE_BYTES:
            return True
        present = next((self.attempt(directory) for directory in self.candidates if directory.files == own), None)
        if not isinstance(present, Reading) or present.is_partial or not present.state.fingerprint.is_empty:
            return True
        return may_continue(present.state.fingerprint, backup)

    def _open(self, candidate: Candidate, name: str, local: LocalSource) -> Reading:
        self._stores.append(local.open(self._unpacking))
        return Reading(candidate=candidate, name=name, local=local, data=self._stores[-1], time=candidate.time)

    def _open_file(self, candidate: Candidate) -> Reading:
        return self._open(candidate, candidate.name, candidate.fetch(self.new_directory))

    def _open_directory(self, directory: Candidate) -> Reading:
        files = directory.files
        assert files is not None
        is_open = partial(is_locked, files.database)
        is_running = is_open() if directory.is_served else lasts(is_open, self._clock)
        whole = None if is_running else caught(partial(self.read_whole, directory))
        if isinstance(whole, Reading):
            return whole
        if whole is not None and not isinstance(whole, (errors.DirectoryInUse, errors.SourceChanged, *LOCKED)):
            self.damaged.add(directory)
        database = caught(lambda: self._retry(lambda: self._open_database(directory, files, is_running=is_running)))
        failed: list[str] = []
        if isinstance(database, Reading):
            is_only_base = directory.keeps_database or not database.why_incomplete
            rolled = self._apply_log(directory, database, failed, is_only_base=is_only_base)
            return rolled if rolled and rolled.store.revision >= database.store.revision else database
        rolled = self._apply_log(directory, None, failed)
        if rolled is None or rolled.why_incomplete:
            salvaged = caught(lambda: self._retry(lambda: self._salvage(directory, files)))
            if isinstance(salvaged, Reading) and (rolled is None or salvaged.store.revision > rolled.store.revision):
                if rolled is not None and rolled.base is not None:
                    self.alternatives.append(replace(directory))
                    self._read[self.alternatives[-1]] = replace(rolled, candidate=self.alternatives[-1])
                return salvaged
        if rolled is not None:
            return rolled
        problem = whole or database
        why = "; ".join(filter(None, [problem.why.partition("\n")[0], *failed[:1]]))
        raise problem.restated(problem.what, where=problem.where, why=why, next_step=problem.next_step)

    def _apply_log(
        self, directory: Candidate, base: Reading | None, failed: list[str], *, is_only_base: bool = False
    ) -> Reading | None:
        """Replay the WAL of `directory` onto the data in `base`.

        If that fails and `is_only_base` is false, try replaying it onto an empty database, and then onto the backups.
        The reasons why `base` or a backup could not be used are appended to `failed`.
        """
        files = directory.files
        assert files is not None
        log = caught(lambda: files.open_log(self._progress)) if last_write(files) is not None else None
        if log is None or isinstance(log, BackstayError):
            return None
        with log:
            rolled = self._try_roll(base, directory, log, failed) if base else None
            if rolled or is_only_base:
                return rolled
            if _begins_with_the_cluster(files.log):
                alone = caught(lambda: self._retry(lambda: self._replay_alone(directory, files)))
                if isinstance(alone, Reading):
                    return alone
            backups = (one for one in self.candidates if one.kind in (Kind.FILE, Kind.BACKUP) and not one.problem)
            for backup in sorted(backups, key=lambda one: (one.is_last_resort, one.depth, one.kind is Kind.FILE)):
                index = backup.remembered.state.raft_index if backup.remembered else None
                if len(failed) < MOST_FAILED_PROOFS and backup.backup is None and (index is None or log.reaches(index)):
                    other = self.attempt(backup)
                    if isinstance(other, Reading) and (rolled := self._try_roll(other, directory, log, failed)):
                        return rolled
        return None

    def _open_database(self, directory: Candidate, files: MemberFiles, *, is_running: bool) -> Reading:
        local = read = LocalSource(files.database, skip_hash_check=True)
        time = changed(files.database)
        # Work on a copy: copying is faster than verifying, so etcd is less likely to modify the file during the read.
        if is_running:
            require_room(self._beside, 3 * files.database.stat().st_size, "a copy of the running etcd's database")
            read = replace(local, path=self.new_directory() / "db")
            with translated(read.path):
                shutil.copyfile(files.database, read.path)
        try:
            reading = self.verify(self._open(directory, str(files.database), read))
        except BackstayError as problem:
            if is_running and changed(files.database) != time:
                raise errors.SourceChanged(
                    "etcd modified its database while backstay was reading it", why=str(problem)
                ) from problem
            raise
        return replace(reading, local=local, time=time, why_incomplete=why_incomplete(reading.store, files))

    def _replay_alone(self, directory: Candidate, files: MemberFiles) -> Reading:
        empty = self.new_directory() / "empty"
        with translated(empty):
            (empty / "member" / "snap").mkdir(parents=True)
        local = LocalSource(empty, log=files.log, fetched=empty.parent)
        reading = self.verify(self._open(directory, f"the WAL in {directory.name}", local))
        return replace(reading, why_incomplete=why_incomplete(reading.store, files))

    def _salvage(self, directory: Candidate, files: MemberFiles) -> Reading | None:
        """Salvage a corrupt data directory. Returns None if no database pages are readable, because the tail of a WAL
        is not enough to recover a cluster.
        """
        with salvage.open_damaged(files.directory, replace(self._unpacking, log_of=lambda _: files.log)) as damaged:
            saved = salvage.examine(damaged, self._progress)
            if next(iter(saved.pages), None) is None:
                return None
            target = self.new_directory() / "salvaged.db"
            salvage.write(saved, target, disk=LocalDisk(), progress=self._progress)
        reading = self._open(
            directory, f"data salvaged from {directory.name}", LocalSource(target, fetched=target.parent)
        )
        note = "the salvaged data appears to be complete"
        if not saved.is_complete:
            note = (
                "the salvaged data is incomplete, so keys may be missing or outdated; run `backstay snapshot "
                "salvage` to list them"
            )
        return self.verify(
            replace(reading, why_incomplete="the data was salvaged", notes=(note,), is_partial=not saved.is_complete)
        )

    def _try_roll(
        self, base: Reading, directory: Candidate, log: roll_forward.MemberLog, failed: list[str]
    ) -> Reading | None:
        rolled = caught(partial(self._roll, base, directory, log))
        if isinstance(rolled, Reading):
            return rolled
        failed.append(
            f"the WAL in {directory.name} cannot be replayed on top of {base.candidate.title}: {rolled.why or rolled.what}"
        )
        return None

    def _roll(self, base: Reading, directory: Candidate, log: roll_forward.MemberLog) -> Reading:
        files = directory.files
        assert files is not None
        store, rolled = roll_forward.open_rolled(
            base.store, log, self._scratch, adopt_log=True, archive=self._archived(base),
            skip_hash_check=base.local.skip_hash_check, progress=self._progress,
        )  # fmt: skip
        self._stores.append(store)
        is_own = base.candidate is directory
        reading = Reading(
            candidate=directory,
            name=directory.name if is_own else f"{base.name} + the WAL in {directory.name}",
            local=replace(base.local, rolled_with=files),
            data=store,
            time=directory.time if rolled.is_complete else base.time,
            base=None if is_own else base,
            why_incomplete=rolled.why or why_incomplete(store, files),
            notes=tuple(rolled.notes),
        )
        return self.verify(reading)

    def _archived(self, base: Reading) -> Iterable[Record]:
        """Return the records that the change archive contains after the backup `base`. The WAL must be consistent with them."""
        moments = (self.attempt(found) for found in self.candidates if found.backup is base.candidate)
        moment = next((found for found in moments if isinstance(found, Reading)), None)
        return moment.store.records(Revision(base.store.revision + 1)) if moment is not None else ()

    def _retry[T](self, read: Callable[[], T]) -> T:
        return between_starts(read, self._clock)


@contextlib.contextmanager
def reopened(
    local: LocalSource, unpacking: Unpacking | None, scratch: Path, progress: Progress
) -> Iterator[tuple[OpenedStore, str]]:
    """Reopen a previously selected source and yield its current data, together with the reason it may be incomplete.

    Rolled-forward data is written to an unnamed file in `scratch`. Raises `RollForwardUnproven` or any error from
    opening the source.
    """
    with local.open(unpacking) as store:
        if local.rolled_with is None:
            yield store, why_incomplete(store, local.files) if local.files is not None else ONLY_A_BACKUP
            return
        with local.rolled_with.open_log(progress) as log:
            result, rolled = roll_forward.open_rolled(
                store, log, scratch, adopt_log=True, skip_hash_check=local.skip_hash_check, progress=progress
            )
    with result:
        yield result, rolled.why or why_incomplete(result, local.rolled_with)


def caught[T](act: Callable[[], T]) -> T | BackstayError:
    """Call `act` and return its result, or return the error if it was caused by the source being read. Errors that
    originate on this host are raised.
    """
    try:
        return act()
    except _OF_THIS_HOST:
        raise
    except BackstayError as problem:
        return problem
    except OSError as problem:
        return source_error(problem, Path(problem.filename or ""))


def _state_of(candidate: Candidate, fingerprint: Fingerprint) -> KnownState:
    is_backup = candidate.remembered is not None or (candidate.kind is Kind.BACKUP and candidate.backup is None)
    is_before_loss = candidate.is_held or candidate.is_before_deletion
    since = candidate.remembered.compared_since if candidate.remembered else None
    return KnownState(fingerprint=fingerprint, is_backup=is_backup, compared_since=since, is_before_loss=is_before_loss)


def _is_enough_for_a_plan(state: Fingerprint) -> bool:
    """Check whether a recovery can be planned from the stored summary of the data (fingerprint), without reading the
    data itself.

    The summary is not enough if any user keys have a lease. Such keys may be locks, so the plan must list them.
    """
    return state.keys is not None and not state.is_empty and not state.keys.count(KeyKind.USER_EXPIRING)


def _begins_with_the_cluster(log: Path) -> bool:
    names = (parse_segment_name(path.name) for path in file_status.glob(log, "*.wal"))
    return any(name is not None and name.first_index == 0 for name in names)
