"""The run journal, which stores this host's recent scheduled runs for each cluster. The `due` module uses it to decide
which destinations need a backup.

Each numbered file, such as `runs-0000000000000042`, contains the recent runs and last verification time of every
destination. A new file is fully written before older ones are removed. The agent and the maintenance process both write
these files and preserve each other's changes. If no file is readable, the destinations are queried for their newest
backup instead.
"""

import contextlib
import fcntl
import hashlib
import itertools
import json
import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from backstay import errors
from backstay.backups.create.state_files import lock_file
from backstay.durable import Disk, rewrite, translated, write_durable
from backstay.durable.state_directory import StateDirectory
from backstay.errors.suggest import advice
from backstay.findings.backups import VERIFICATION_FAILED
from backstay.policy.schedule import RECENT_RUNS, Run
from backstay.runtime import file_status

_FORMAT = 1
_PREFIX = "runs-"
_LARGEST = 1 << 20
_FAILURES = 12
CORRUPT = VERIFICATION_FAILED.code
"""The problem code for a run whose backup was later found to be corrupt."""
_ROUNDING = timedelta(seconds=1)
"""The maximum amount by which a backup's stored timestamp can precede the start of its run because of rounding."""
_UNREADABLE = (OSError, ValueError, TypeError, KeyError, AttributeError, RecursionError)


@dataclass(frozen=True, slots=True)
class CopyMemory:
    """The state of one backup destination in the journal of scheduled runs.

    * `problem`: the error code of the last failure, or empty after a success.
    * `checked`: when backups were last verified.
    * `seen`: the latest timestamp of any backup or backup attempt, including timestamps in the future.

    See `CheckResult` for the other fields.
    """

    runs: tuple[Run, ...] = ()
    problem: str = ""
    checked: datetime | None = None
    levels: Mapping[str, datetime] = field(default_factory=dict)
    waiting_since: datetime | None = None
    rebuilt_seconds: float | None = None
    seen: datetime | None = None
    points: int | None = None
    disputed: int = 0
    own: datetime | None = None
    """When this host last took a backup itself."""
    location: str = ""
    """The destination's location. Empty in journal files written by earlier releases."""
    has_failed_drill: bool = False
    """Whether the last restore test on this host failed."""
    wasted_since: datetime | None = None
    """The start of the current series of wasted backup attempts. An attempt is wasted if it is killed, or if it fails
    after reading the cluster. Attempts that fail without taking a snapshot normally do not count.
    """

    @property
    def last_good(self) -> Run | None:
        """The most recent successful run, if any."""
        return max((run for run in self.runs if run.good), key=lambda run: run.started, default=None)

    @property
    def is_elsewhere(self) -> bool:
        """Whether the newest backup was taken by another host."""
        return self.last_good is not None and (self.own is None or self.last_good.started > self.own)

    @property
    def failures(self) -> int:
        """The number of failed runs since the last success."""
        last = self.last_good
        return sum(not run.good and (last is None or run.started > last.started) for run in self.runs)

    @property
    def corrupt_runs(self) -> list[Run]:
        """The runs since the last success that produced corrupt backups, oldest first."""
        last = self.last_good
        corrupt = (run for run in self.runs if run.problem == CORRUPT)
        return sorted(
            (run for run in corrupt if last is None or run.started > last.started), key=lambda run: run.started
        )

    def without_corrupt(self, last_good: datetime | None, corrupt: Sequence[datetime]) -> CopyMemory:
        """Return a copy of this state in which corrupt backups count as a failed run, so that a retry becomes due.
        `corrupt` contains the times of these backups, and `last_good` is the time of the last valid backup before them.

        They count as a single failure because one corrupt file can affect many incremental backups. The retry backoff
        increases only if the replacement backup is also corrupt.
        """
        if not corrupt:
            return self
        started = corrupt[-1] if last_good is None else max(corrupt[-1], last_good + timedelta.resolution)
        dropped = [run for run in self.runs if run.good and corrupt[0] <= run.started < corrupt[-1] + _ROUNDING]
        if not dropped and any(not run.good and run.started >= started for run in self.corrupt_runs):
            return self
        runs = self._runs_without(dropped, last_good)
        ended = max([started, *(run.ended for run in dropped)])
        memory = replace(self, runs=(*runs, Run(started, ended, good=False, problem=CORRUPT)))
        if not memory.corrupt_runs:  # A valid backup has been taken in the meantime.
            return self
        _, *replacements = memory.corrupt_runs
        wasted_since = self.wasted_since or (replacements[0].started if replacements else None)
        return replace(memory, problem=self.problem or CORRUPT, wasted_since=wasted_since)

    def _runs_without(self, dropped: Sequence[Run], last_good: datetime | None) -> list[Run]:
        """Return the recorded runs, except for those in `dropped`. If `dropped` contains more than one run, runs that
        were already marked as corrupt are removed too.

        The result still shows the last valid backup: a successful run is added at the time `last_good` if none remains
        at or after that time.
        """
        runs = [run for run in self.runs if run not in dropped and (len(dropped) <= 1 or run.problem != CORRUPT)]
        if last_good is not None and not any(run.good and run.started >= last_good for run in runs):
            runs.append(Run(last_good, last_good, good=True))
        return runs

    def with_point_of_other_host(self, newest: datetime) -> CopyMemory:
        """Return the state with a successful run added for a backup that another host took."""
        return self.after(Run(newest, newest, good=True), "")

    def until(self, now: datetime) -> CopyMemory:
        """Return the state without runs dated after `now`, which were recorded while the clock was ahead.

        These runs would otherwise be treated as the most recent ones later and delay backups.
        """
        return replace(self, runs=tuple(run for run in self.runs if run.started <= now))

    def after(self, run: Run, problem: str, *, is_wasted: bool = False) -> CopyMemory:
        """Return the state with `run` added, keeping only the recent runs that scheduling needs."""
        runs = [*self.until(run.started).runs, replace(run, problem=problem)]
        good = sorted((earlier for earlier in runs if earlier.good), key=lambda earlier: earlier.started)[-RECENT_RUNS:]
        failed = [earlier for earlier in runs if not earlier.good][-_FAILURES:]
        seen = max(filter(None, (self.seen, *(earlier.started for earlier in self.runs), run.started)))
        wasted_since = min(self.wasted_since or run.started, run.started) if is_wasted else None
        return replace(self, runs=(*good, *failed), problem=problem, seen=seen, wasted_since=wasted_since)

    def after_killed_run(self, began: datetime, problem: str) -> CopyMemory:
        """Return the state updated to record a run that was killed. The first killed run does not normally delay later
        runs, because the host may simply have rebooted.
        """
        if began == self.wasted_since or any(run.started >= began for run in self.runs):
            # Nothing to record: either the run saved its own result, or it has already been recorded as killed.
            return self
        if self.wasted_since is None:
            return replace(self, wasted_since=began)
        return self.after(Run(began, began, good=False), problem, is_wasted=True)


@dataclass(frozen=True, slots=True)
class RunMemory:
    """The run journal's state for one cluster. `copies` maps destination names to their state, and `maintained` is when
    maintenance last succeeded.
    """

    copies: Mapping[str, CopyMemory] = field(default_factory=dict)
    maintained: datetime | None = None
    source_problem: str = ""
    manifest_missed: datetime | None = None
    """When a scheduled run first noticed that a static pod manifest was missing."""
    maintainer_wasted_since: datetime | None = None
    """The start of the current series of failed maintenance runs. A run counts as failed if it was killed or its
    restore test found a fault.
    """
    maintainer_began: datetime | None = None
    """The start time of the last maintenance run."""
    unfinished_drill: datetime | None = None
    """The start time of a restore test that the agent began but did not finish."""
    last_retest: datetime | None = None
    """The last time at which a backup was attempted in order to resolve an alert."""

    @property
    def newest_backup(self) -> datetime | None:
        """The start time of the last successful backup, across all destinations and hosts."""
        return max((copy.last_good.started for copy in self.copies.values() if copy.last_good), default=None)

    def of(self, name: str) -> CopyMemory:
        """Return the state of the destination `name`, or an empty state if it is unknown."""
        return self.copies.get(name, CopyMemory())

    def with_copy(self, name: str, copy: CopyMemory) -> RunMemory:
        """Return a copy with the state of one destination replaced."""
        return replace(self, copies={**self.copies, name: copy})

    def at(self, locations: Mapping[str, str]) -> RunMemory:
        """Reset the state of each destination whose location has changed, because the new location has no backups yet."""
        copies = dict(self.copies)
        for name, location in locations.items():
            copy = self.of(name)
            copies[name] = replace(copy if copy.location in ("", location) else CopyMemory(), location=location)
        return replace(self, copies=copies)

    def merged_into(self, before: RunMemory, now: RunMemory) -> RunMemory:
        """Merge this process's changes into the state that another process has saved in the meantime.

        This is a three-way merge: `before` is the state that this process started from, `self` is its modified state,
        and `now` is the state that is currently saved.
        """
        copies = {name: _merge_copy(copy, before.of(name), now.of(name)) for name, copy in self.copies.items()}
        return replace(_merge_fields(self, before, now), copies={**now.copies, **copies})


def _merge_copy(copy: CopyMemory, before: CopyMemory, now: CopyMemory) -> CopyMemory:
    levels = {level: time for level, time in copy.levels.items() if before.levels.get(level) != time}
    return replace(_merge_fields(copy, before, now), levels={**now.levels, **levels})


def _merge_fields[Memory: ("CopyMemory", "RunMemory")](new: Memory, before: Memory, now: Memory) -> Memory:
    """Perform a three-way merge: find the fields that changed from `before` to `new`, and apply those changes to a copy
    of `now`.
    """
    names = (attribute.name for attribute in fields(new))
    return replace(now, **{name: getattr(new, name) for name in names if getattr(new, name) != getattr(before, name)})


class RunJournal:
    """The on-disk run journal of one cluster. `locations` maps destination names to their current locations."""

    def __init__(self, state: Path, cluster: str, disk: Disk, locations: Mapping[str, str] | None = None) -> None:
        self._places = locations or {}
        self._paths = StateDirectory(state).cluster(cluster)
        self._directory = self._paths.path
        self._disk = disk

    @contextlib.contextmanager
    def lock(self, *, is_maintainer: bool = False, waits: bool = False) -> Iterator[None]:
        """Hold the run lock for the duration of the `with` block.

        Raises `RunAtWork` if another process holds the lock and `waits` is false. If the lock file cannot be opened,
        the block runs without the lock.
        """
        descriptor = self._lock(self._paths.lock(is_maintainer=is_maintainer), waits=waits)
        try:
            yield
        finally:
            if descriptor is not None:
                os.close(descriptor)

    @contextlib.contextmanager
    def lock_service(self, configuration: Path, *, is_maintainer: bool = False) -> Iterator[None]:
        """Hold the lock that allows only one service per cluster, role and `configuration` file.

        Raises `RunAtWork` if another service holds it. The lock is per file because another configuration may back up
        the same cluster to different destinations.
        """
        own = hashlib.sha256(os.fsencode(configuration.resolve())).hexdigest()[:16]
        try:
            descriptor = self._lock(self._paths.service_lock(own, is_maintainer=is_maintainer), waits=False)
        except errors.BackstayError as problem:
            problem.next_step = advice(
                "let the other backstay process keep running; to start backstay from cron or a timer, use `backstay "
                "run --once`"
            )
            raise
        try:
            yield
        finally:
            if descriptor is not None:
                os.close(descriptor)

    def _lock(self, file: Path, *, waits: bool) -> int | None:
        with contextlib.suppress(OSError):
            self._directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        return lock_file(file, waits=waits)

    @property
    def is_running(self) -> bool:
        """Whether a backup run is in progress."""
        return self.is_locked(is_maintainer=False)

    def is_locked(self, *, is_maintainer: bool) -> bool:
        """Check whether the run lock is held. This reads /proc/locks because briefly acquiring the lock could cause a
        concurrent run to be rejected.
        """
        try:
            file = self._paths.lock(is_maintainer=is_maintainer).stat()
            locks = Path("/proc/locks").read_text()
        except OSError:
            return False
        return f" {os.major(file.st_dev):02x}:{os.minor(file.st_dev):02x}:{file.st_ino} " in locks

    def request(self) -> None:
        """Request that the agent's next run take backups even if none is due. Write errors are propagated.

        Waits for any active run to finish, because that run would otherwise clear the request without having seen it.
        """
        with translated(self._directory):
            self._directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        with self.lock(waits=True):
            self.request_while_locked()

    def request_while_locked(self) -> None:
        """Request a backup, like `request`, when the caller already holds the run lock."""
        # Overwrite any earlier request that is still pending.
        rewrite(self._disk, self._paths.request, b"", mode=0o600)

    @property
    def is_requested(self) -> bool:
        """Whether a backup request is pending."""
        return file_status.exists(self._paths.request)

    def clear_request(self) -> None:
        """Clear the backup request after a run has taken the backups or reported a failure."""
        with contextlib.suppress(OSError):
            self._paths.request.unlink()

    def clear_attempted_request(self, role: str) -> None:
        """Clear the pending backup request if a run has already tried to fulfil it, even though that run did not finish."""
        with contextlib.suppress(OSError):
            if self._paths.request.stat().st_mtime <= self._paths.attempt(role).stat().st_mtime:
                self.clear_request()

    def begin_attempt(self, role: str, now: datetime) -> None:
        """Record the start of an attempt. The caller must hold the run lock."""
        with contextlib.suppress(errors.BackstayError):  # A full disk must not prevent the backup.
            rewrite(self._disk, self._paths.attempt(role), now.isoformat().encode(), mode=0o600)

    def end_attempt(self, role: str) -> None:
        """Record that the attempt has finished and its result has been reported."""
        with contextlib.suppress(OSError):
            self._paths.attempt(role).unlink()

    def unfinished_attempt(self, role: str) -> datetime | None:
        """Return the start time of an unfinished attempt, or None. If the caller holds the run lock, an unfinished
        attempt means that the previous run was killed.
        """
        try:
            return _time(self._paths.attempt(role).read_text())
        except OSError, ValueError:
            return None

    def load(self) -> RunMemory:
        """Load the newest readable journal file, or return an empty state if there is none."""
        for path in reversed(self._files()):
            with contextlib.suppress(*_UNREADABLE), path.open("rb") as file:
                return decode(file.read(_LARGEST)).at(self._places)
        return RunMemory().at(self._places)

    def save(self, memory: RunMemory, before: RunMemory | None = None) -> RunMemory:
        """Save the journal state `memory`, and return the state that was written. Write errors are propagated.

        To preserve changes that another process has saved in the meantime, pass the state that this process originally
        loaded as `before`.
        """
        with translated(self._directory):
            self._directory.mkdir(parents=True, exist_ok=True, mode=0o700)
            descriptor = os.open(self._directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            with contextlib.suppress(OSError):  # The file system may not support locking.
                fcntl.flock(descriptor, fcntl.LOCK_EX)
            if before is not None:
                memory = memory.merged_into(before, self.load())
            self._write(memory)
        finally:
            os.close(descriptor)
        return memory

    def _write(self, memory: RunMemory) -> None:
        files = self._files()
        number = int(files[-1].name.removeprefix(_PREFIX)) + 1 if files else 1
        write_durable(self._disk, self._directory / f"{_PREFIX}{number:016d}", encode(memory))
        with translated(self._directory):
            for old in files:
                old.unlink(missing_ok=True)

    def _files(self) -> list[Path]:
        names = (
            path
            for path in file_status.glob(self._directory, f"{_PREFIX}*")
            if path.name.removeprefix(_PREFIX).isdecimal()
        )
        return sorted(names)


def encode(memory: RunMemory) -> bytes:
    """Serialise the journal state to JSON."""
    value = {
        "format": _FORMAT,
        "maintained": _text(memory.maintained),
        "source_problem": memory.source_problem,
        "manifest_missed": _text(memory.manifest_missed),
        "maintainer_wasted_since": _text(memory.maintainer_wasted_since),
        "maintainer_began": _text(memory.maintainer_began),
        "unfinished_drill": _text(memory.unfinished_drill),
        "last_retest": _text(memory.last_retest),
        "copies": {
            name: {
                "runs": [[_text(run.started), _text(run.ended), run.good] for run in copy.runs],
                "run_problems": [run.problem for run in copy.runs],
                "problem": copy.problem,
                "cared": _text(copy.checked),
                "levels": {level: _text(time) for level, time in copy.levels.items()},
                "waiting_since": _text(copy.waiting_since),
                "rebuilt_seconds": copy.rebuilt_seconds,
                "seen": _text(copy.seen),
                "points": copy.points,
                "disputed": copy.disputed,
                "own": _text(copy.own),
                "location": copy.location,
                "failed_drill": copy.has_failed_drill,
                "wasted_since": _text(copy.wasted_since),
            }
            for name, copy in memory.copies.items()
        },
    }
    return json.dumps(value, indent=1).encode() + b"\n"


def decode(data: bytes) -> RunMemory:
    """Deserialise journal state that was written by `encode`.

    Raises `ValueError`, `TypeError`, `KeyError` or `AttributeError` if the data is invalid.
    """
    value = json.loads(data)
    if value["format"] != _FORMAT:
        raise ValueError("the file was written by a different version of backstay")
    return RunMemory(
        copies={name: _copy(copy) for name, copy in value["copies"].items()},
        maintained=_time(value["maintained"]),
        source_problem=str(value["source_problem"]),
        manifest_missed=_time(value.get("manifest_missed")),
        maintainer_wasted_since=_time(value.get("maintainer_wasted_since")),
        maintainer_began=_time(value.get("maintainer_began")),
        unfinished_drill=_time(value.get("unfinished_drill")),
        last_retest=_time(value.get("last_retest")),
    )


def _copy(value: Mapping[str, Any]) -> CopyMemory:
    runs = [(_time(started), _time(ended), bool(good)) for started, ended, good in value["runs"]]
    levels = {str(level): _time(time) for level, time in value["levels"].items()}
    seconds = value["rebuilt_seconds"]
    points = value.get("points")  # Earlier releases did not write this field.
    problems = itertools.chain(map(str, value.get("run_problems", ())), itertools.repeat(""))
    return CopyMemory(
        runs=tuple(
            Run(started=started, ended=ended, good=good, problem=problem)
            for (started, ended, good), problem in zip(runs, problems, strict=False)
            if started and ended
        ),
        problem=str(value["problem"]),
        checked=_time(value["cared"]),
        levels={level: time for level, time in levels.items() if time is not None},
        waiting_since=_time(value["waiting_since"]),
        rebuilt_seconds=None if seconds is None else float(seconds),
        seen=_time(value["seen"]),
        points=None if points is None else int(points),
        disputed=int(value.get("disputed", 0)),
        own=_time(value.get("own")),
        location=str(value.get("location", "")),
        has_failed_drill=bool(value.get("failed_drill")),
        wasted_since=_time(value.get("wasted_since")),
    )


def _text(time: datetime | None) -> str | None:
    return None if time is None else time.astimezone(UTC).isoformat()


def _time(value: object) -> datetime | None:
    if value is None:
        return None
    time = datetime.fromisoformat(str(value))
    if time.tzinfo is None:
        raise ValueError("a timestamp is missing its time zone")
    return time.astimezone(UTC)
