"""Opens candidates, each at most once, and makes the most of a damaged data directory.

    the whole directory               if etcd could read it
    its database + its log            up to the damage in the log
    its log alone                     if the log reaches back to the first start of the cluster
    a backup + its log                if `roll_forward` proves that they belong together
    its database alone

Changes nothing on the host. Downloads go to a temporary directory, which is created when it is first needed.
"""

from __future__ import annotations

import contextlib
import itertools
import shutil
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import cached_property, partial
from pathlib import Path
from typing import TypeVar

from backstay import errors
from backstay.cluster.start_timeouts import lasts
from backstay.durable import scratch_directory, translated
from backstay.errors import BackstayError
from backstay.formats.mvcc import Record
from backstay.formats.wal import parse_segment_name
from backstay.host.control_plane import is_locked
from backstay.recover.sources import history
from backstay.recover.sources.candidate import Candidate, Kind, LocalSource, MemberFiles
from backstay.recover.sources.directories import changed
from backstay.recover.sources.member_log import last_write, why_incomplete
from backstay.runtime.clock import Clock
from backstay.runtime.closeable import Closing
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot import roll_forward
from backstay.snapshot.opened import OpenedStore, Unpacking, source_error
from backstay.snapshot.restore import SourceFacts
from backstay.telemetry import Progress
from backstay.text.values import Revision

T = TypeVar("T")

LOCKED = (errors.KeyUnavailable, errors.DecryptionFailed)
"""The errors of a source that needs a key."""
MOST_FAILED_PROOFS = 5
ONLY_A_BACKUP = "a backup lacks what was written after it"
_OF_THIS_HOST = (errors.TargetFull, errors.TargetUnwritable, errors.IdentityInvalid, errors.Interrupted)
"""These errors say nothing about a source, so they must not make the ranking choose an older one."""
_ATTEMPTS = 5
_PAUSE_SECONDS = 0.2
_NEVER = datetime.min.replace(tzinfo=UTC)


@dataclass(eq=False)
class Reading:
    """The data of a candidate, opened. `time` is when the cluster had this data; for a part of a directory, the earliest such time.

    `base` is the backup that was rolled forward. `why_incomplete` is empty only if this is all that the member of a data directory
    has acknowledged. `notes` explain what was made of a damaged directory.
    """

    candidate: Candidate
    name: str
    local: LocalSource
    store: OpenedStore
    time: datetime | None
    base: Reading | None = None
    why_incomplete: str = ONLY_A_BACKUP
    notes: tuple[str, ...] = ()
    facts: SourceFacts | None = None

    @cached_property
    def revision(self) -> Revision:
        """The newest revision."""
        return self.store.revision

    @cached_property
    def objects(self) -> int:
        """See `count_objects`."""
        return history.count_objects(self.store)

    def is_empty(self) -> bool:
        """Whether the cluster has nothing but what its control plane creates by itself."""
        return not self.objects

    def continues(self, earlier: Reading) -> bool:
        """Whether this is a later state of `earlier`, or the same state."""
        entries = history.index_of(self.store) - history.index_of(earlier.store)
        if (backup := self.candidate.backup) is not None:  # a moment of the archive has the raft index of its backup
            entries = max(0, entries) + self.revision - (backup.revision or 0)
        return history.continues(self.store, earlier.store, entries)


class Reader(Closing):
    """Reads `candidates`. The temporary directory is created in the directory `beside`, and removed by `close`."""

    def __init__(
        self, candidates: Iterable[Candidate], beside: Path, unpacking: Unpacking, clock: Clock, progress: Progress
    ) -> None:
        self.candidates = sorted(candidates, key=lambda candidate: candidate.time or _NEVER, reverse=True)
        """Newest first."""
        self._beside, self._unpacking, self._clock, self._progress = beside, unpacking, clock, progress
        self._read: dict[Candidate, Reading | BackstayError] = {}
        self._stores: list[OpenedStore] = []
        self._numbers = itertools.count()
        self._cleanup = ExitStack()

    def read(self, candidate: Candidate) -> Reading:
        """Open `candidate`. Raises the errors of fetching and opening it; a directory is also verified."""
        found = self.attempt(candidate)
        if isinstance(found, BackstayError):
            raise found
        return found

    def attempt(self, candidate: Candidate) -> Reading | BackstayError:
        """Like `read`, but returns the errors that concern the source."""
        if candidate not in self._read:
            is_directory = candidate.kind is Kind.DIRECTORY
            self._read[candidate] = caught(
                lambda: self._directory(candidate) if is_directory else self._file(candidate)
            )
        return self._read[candidate]

    def known(self, candidate: Candidate) -> Reading | BackstayError | None:
        """The result of an earlier attempt; None if `candidate` was not read."""
        return self._read.get(candidate)

    def verify(self, reading: Reading) -> Reading:
        """Read every record, and set the `facts`. Raises the errors of `examine`."""
        if reading.facts is None:
            skip = reading.local.skip_hash_check
            reading.facts = snapshot_restore.examine(reading.store, skip_hash_check=skip, progress=self._progress)
        return reading

    def roll(self, base: Reading, directory: Candidate) -> Reading:
        """The backup `base`, rolled forward with the log of `directory`. Raises `ROLL_FORWARD_UNPROVEN`."""
        assert directory.files is not None
        with directory.files.open_log(self._progress) as log:
            return self._rolled(base, directory, log)

    def preview(self, base: Reading, files: MemberFiles) -> roll_forward.RollForward:
        """What `roll` would add; writes nothing. Raises `ROLL_FORWARD_UNPROVEN`."""
        with files.open_log(self._progress) as log:
            return roll_forward.plan(base.store, log, adopt_log=True, progress=self._progress)

    def new_directory(self) -> Path:
        """An empty directory that is removed by `close`, unless it was moved away."""
        directory = self._scratch / str(next(self._numbers))
        with translated(directory):
            directory.mkdir(mode=0o700)
        return directory

    def release(self, kept: Path | None = None) -> None:
        """Close all stores, which unlocks their files. Remove everything that was fetched, except the directory `kept`."""
        while self._stores:
            with contextlib.suppress(errors.SourceChanged):  # the recovery examines a changed source again
                self._stores.pop().close()
        self._read.clear()
        for directory in list(self._scratch.iterdir()) if "_scratch" in vars(self) else ():
            if directory != kept:
                shutil.rmtree(directory, ignore_errors=True)

    def close(self) -> None:
        """Close the stores, and remove the temporary directory."""
        with self._cleanup:
            self.release()

    @cached_property
    def _scratch(self) -> Path:
        return self._cleanup.enter_context(scratch_directory(self._beside, in_clear=True))

    def _opened(self, local: LocalSource) -> OpenedStore:
        self._stores.append(local.open(self._unpacking))
        return self._stores[-1]

    def _file(self, candidate: Candidate) -> Reading:
        local = candidate.fetch(self.new_directory)
        return Reading(candidate, candidate.name, local, self._opened(local), candidate.time)

    def _directory(self, candidate: Candidate) -> Reading:
        files = candidate.files
        assert files is not None
        is_running = lasts(lambda: is_locked(files.database), self._clock)
        problem: BackstayError | None = None
        if not is_running:
            whole = caught(lambda: self._retry(lambda: self.verify(self._file(candidate))))
            if isinstance(whole, Reading):
                whole.why_incomplete = why_incomplete(whole.store, files)
                return whole
            problem = whole
        database = caught(lambda: self._retry(lambda: self._database(candidate, files, is_running=is_running)))
        if isinstance(database, BackstayError):
            problem = problem or database
        elif is_running and database.is_empty():
            return database
        failed: list[str] = []
        sound = [database] if isinstance(database, Reading) else []
        with contextlib.closing(self._with_log(candidate, files, sound, failed)) as ways:
            parts = [*itertools.islice(ways, 1), *sound]
        if parts:
            return max(parts, key=lambda part: part.revision)
        assert problem is not None
        why = "; ".join(filter(None, [problem.why.partition("\n")[0], *failed[:1]]))
        raise problem.kind.error(problem.what, where=problem.where, why=why, next_step=problem.next_step)

    def _with_log(
        self, directory: Candidate, files: MemberFiles, database: Sequence[Reading], failed: list[str]
    ) -> Generator[Reading, None, None]:
        """The ways to use the log of a directory, the cheapest first. `failed` gets the reasons of failed proofs."""
        log = caught(lambda: files.open_log(self._progress)) if last_write(files) is not None else None
        if log is None or isinstance(log, BackstayError):
            return

        def rolled(bases: Iterable[Reading]) -> Iterator[Reading]:
            for base in bases:
                found = caught(partial(self._rolled, base, directory, log))
                if isinstance(found, Reading):
                    yield found
                else:
                    failed.append(f"its log does not continue {base.name}: {found.why or found.what}")

        with log:
            yield from rolled(database)
            if any(not part.why_incomplete for part in database):
                return
            if _begins_with_the_cluster(files.log):
                alone = caught(lambda: self._retry(lambda: self._log_alone(directory, files)))
                yield from [alone] if isinstance(alone, Reading) else []
            yield from rolled(self._bases(directory, failed))

    def _bases(self, directory: Candidate, failed: Sequence[str]) -> Iterator[Reading]:
        """The backups that the log of `directory` may continue, until too many proofs have `failed`."""
        backups = [found for found in self.candidates if found.kind in (Kind.FILE, Kind.BACKUP) and not found.problem]
        # Backups from after the last write come last: they belong to another cluster, unless this cluster was idle.
        for backup in sorted(backups, key=lambda found: (found.time or _NEVER) > (directory.time or _NEVER)):
            if len(failed) >= MOST_FAILED_PROOFS:
                return
            base = self.attempt(backup)
            is_later = (backup.time or _NEVER) > (directory.time or _NEVER)
            if isinstance(base, Reading) and not (is_later and caught(base.is_empty) is True):
                yield base

    def _database(self, candidate: Candidate, files: MemberFiles, *, is_running: bool) -> Reading:
        local = read = LocalSource(files.database, skip_hash_check=True)
        time = changed(files.database)
        if is_running:  # a copy takes less time than a verification, so etcd rarely changes the file meanwhile
            read = replace(local, path=self.new_directory() / "db")
            with translated(read.path):
                shutil.copyfile(files.database, read.path)
        try:
            reading = self.verify(Reading(candidate, str(files.database), local, self._opened(read), time))
        except BackstayError as problem:
            if is_running and changed(files.database) != time:
                raise errors.SOURCE_CHANGED.error(
                    "etcd changed its database while backstay was reading it", why=str(problem)
                ) from problem
            raise
        reading.why_incomplete = why_incomplete(reading.store, files)
        return reading

    def _log_alone(self, candidate: Candidate, files: MemberFiles) -> Reading:
        directory = self.new_directory()
        with translated(directory):
            (directory / "empty" / "member" / "snap").mkdir(parents=True)
        local = LocalSource(directory / "empty", log=files.log, fetched=directory)
        reading = self.verify(
            Reading(candidate, f"the log of {candidate.name}", local, self._opened(local), candidate.time)
        )
        reading.why_incomplete = why_incomplete(reading.store, files)
        return reading

    def _rolled(self, base: Reading, directory: Candidate, log: roll_forward.MemberLog) -> Reading:
        files, skip = directory.files, base.local.skip_hash_check
        assert files is not None
        store, rolled = roll_forward.open_rolled(
            base.store, log, self._scratch, adopt_log=True, archive=self._archived(base), skip_hash_check=skip,
            progress=self._progress,
        )  # fmt: skip
        self._stores.append(store)
        is_own = base.candidate is directory
        reading = Reading(
            candidate=directory,
            name=directory.name if is_own else f"{base.name} + the log of {directory.name}",
            local=replace(base.local, rolled_with=files),
            store=store,
            time=directory.time if rolled.is_complete else base.time,
            base=None if is_own else base,
            why_incomplete=rolled.why or why_incomplete(store, files),
            notes=tuple(rolled.notes),
        )
        return self.verify(reading)

    def _archived(self, base: Reading) -> Iterable[Record]:
        """The records that the archive has after the backup `base`. The log must agree with them."""
        moments = (self.attempt(found) for found in self.candidates if found.backup is base.candidate)
        moment = next((found for found in moments if isinstance(found, Reading)), None)
        return moment.store.records(Revision(base.revision + 1)) if moment is not None else ()

    def _retry(self, read: Callable[[], T]) -> T:
        """Repeat `read` while etcd interferes: an etcd that fails again and again holds its locks for a moment each time."""
        for _ in range(_ATTEMPTS - 1):
            with contextlib.suppress(errors.DirectoryInUse, errors.SourceChanged):
                return read()
            self._clock.sleep(_PAUSE_SECONDS)
        return read()


@contextlib.contextmanager
def reopened(
    local: LocalSource, unpacking: Unpacking | None, scratch: Path, progress: Progress
) -> Iterator[tuple[OpenedStore, str]]:
    """Open a source that was chosen earlier, as it is now. Yields the store, and `Reading.why_incomplete`.

    A rolled file is written to the directory `scratch`, without a name. Raises the errors of opening, and `ROLL_FORWARD_UNPROVEN`.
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


def caught(act: Callable[[], T]) -> T | BackstayError:
    """The result of `act`, or its error if that is about the source which `act` reads."""
    try:
        return act()
    except _OF_THIS_HOST:
        raise
    except BackstayError as problem:
        return problem
    except OSError as problem:
        return source_error(problem, Path(problem.filename or ""))


def _begins_with_the_cluster(log: Path) -> bool:
    names = (parse_segment_name(path.name) for path in log.glob("*.wal"))
    return any(name is not None and name.first_index == 0 for name in names)
