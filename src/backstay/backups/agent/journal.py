"""Stores the last runs of this host for each cluster. From these, `due` computes which copies are due.

Each numbered file, such as `runs-0000000000000042`, has the last runs of each copy, and when its backups were last verified.
A new file is written completely before the older ones are removed. The agent and the maintainer both write these files,
and keep each other's changes. If no file can be read, the run asks the places for their newest backup instead.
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
from backstay.backups.create.host_state import lock_file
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
"""The problem of a run whose backup has later turned out to be corrupt."""
_ROUNDING = timedelta(seconds=1)
"""The stored time of a backup may be earlier than the start of its run by less than this."""
_UNREADABLE = (OSError, ValueError, TypeError, KeyError, AttributeError, RecursionError)


@dataclass(frozen=True, slots=True)
class CopyMemory:
    """The memory of one copy.

    `problem` is the code of the last failure, empty after a success. `checked` is when points were last verified. `seen` is the
    latest time of any point, even if it was in the future. The other fields are as in `CheckResult`.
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
    """When this host last made a point itself."""
    location: str = ""
    """Where the copy is. Empty in files of earlier releases."""
    has_failed_drill: bool = False
    """Whether the last drill of this host has failed."""
    wasted_since: datetime | None = None
    """Since when each attempt has read the cluster in vain, or was killed. A place that does not answer costs no snapshot."""

    @property
    def last_good(self) -> Run | None:
        """The newest successful run."""
        return max((run for run in self.runs if run.good), key=lambda run: run.started, default=None)

    @property
    def is_elsewhere(self) -> bool:
        """Whether another host made the newest point."""
        return self.last_good is not None and (self.own is None or self.last_good.started > self.own)

    @property
    def failures(self) -> int:
        """How many runs have failed since the last success."""
        last = self.last_good
        return sum(not run.good and (last is None or run.started > last.started) for run in self.runs)

    @property
    def corrupt_runs(self) -> list[Run]:
        """The runs since the last success whose backups are corrupt, oldest first."""
        last = self.last_good
        corrupt = (run for run in self.runs if run.problem == CORRUPT)
        return sorted(
            (run for run in corrupt if last is None or run.started > last.started), key=lambda run: run.started
        )

    def without_corrupt(self, last_good: datetime | None, corrupt: Sequence[datetime]) -> CopyMemory:
        """Replace the runs of the `corrupt` backups after `last_good` by one failed run, so that a retry is due.

        One corrupt file can affect many incremental backups, so the backoff grows only if the replacement is corrupt too.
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
        if not memory.corrupt_runs:  # a good backup has followed meanwhile
            return self
        _, *replacements = memory.corrupt_runs
        wasted_since = self.wasted_since or (replacements[0].started if replacements else None)
        return replace(memory, problem=self.problem or CORRUPT, wasted_since=wasted_since)

    def _runs_without(self, dropped: Sequence[Run], last_good: datetime | None) -> list[Run]:
        """Return the other runs, with one for `last_good`. Earlier corruption is forgotten if several backups have followed it."""
        runs = [run for run in self.runs if run not in dropped and (len(dropped) <= 1 or run.problem != CORRUPT)]
        if last_good is not None and not any(run.good and run.started >= last_good for run in runs):
            runs.append(Run(last_good, last_good, good=True))
        return runs

    def with_point_of_other_host(self, newest: datetime) -> CopyMemory:
        """Add a point that another host has made."""
        return self.after(Run(newest, newest, good=True), "")

    def until(self, now: datetime) -> CopyMemory:
        """Forget the runs after `now`, which were dated by a clock that was ahead.

        Otherwise they would count as the newest ones later, and delay backups.
        """
        return replace(self, runs=tuple(run for run in self.runs if run.started <= now))

    def after(self, run: Run, problem: str, *, is_wasted: bool = False) -> CopyMemory:
        """Add a run. Only the runs that the schedule needs are kept."""
        runs = [*self.until(run.started).runs, replace(run, problem=problem)]
        good = sorted((earlier for earlier in runs if earlier.good), key=lambda earlier: earlier.started)[-RECENT_RUNS:]
        failed = [earlier for earlier in runs if not earlier.good][-_FAILURES:]
        seen = max(filter(None, (self.seen, *(earlier.started for earlier in self.runs), run.started)))
        wasted_since = min(self.wasted_since or run.started, run.started) if is_wasted else None
        return replace(self, runs=(*good, *failed), problem=problem, seen=seen, wasted_since=wasted_since)

    def after_killed_run(self, began: datetime, problem: str) -> CopyMemory:
        """Add a run that was killed. The first one causes no pause, because the host may only have been restarted."""
        if began == self.wasted_since or any(run.started >= began for run in self.runs):
            return self  # it has stored its result, or was noted before
        if self.wasted_since is None:
            return replace(self, wasted_since=began)
        return self.after(Run(began, began, good=False), problem, is_wasted=True)


@dataclass(frozen=True, slots=True)
class RunMemory:
    """The memory of one cluster. `copies` has the memory of each copy by name. `maintained` is when a maintainer last succeeded."""

    copies: Mapping[str, CopyMemory] = field(default_factory=dict)
    maintained: datetime | None = None
    source_problem: str = ""
    manifest_missed: datetime | None = None
    """When a run first found that the manifest of a static pod is away."""
    maintainer_wasted_since: datetime | None = None
    """Since when each run of the maintainer was killed, or has drilled in vain."""
    maintainer_began: datetime | None = None
    """When the maintainer last began to work."""
    unfinished_drill: datetime | None = None
    """When the agent began a drill from which it has not returned."""
    last_retest: datetime | None = None
    """When a backup was last made only to end an alert."""

    @property
    def newest_backup(self) -> datetime | None:
        """When the last good run began, for any copy and on any host."""
        return max((copy.last_good.started for copy in self.copies.values() if copy.last_good), default=None)

    def of(self, name: str) -> CopyMemory:
        """The memory of the copy `name`; empty if there is none."""
        return self.copies.get(name, CopyMemory())

    def with_copy(self, name: str, copy: CopyMemory) -> RunMemory:
        """Replace the memory of one copy."""
        return replace(self, copies={**self.copies, name: copy})

    def at(self, locations: Mapping[str, str]) -> RunMemory:
        """Forget the copies that are at another location now: a new place has no backups yet."""
        copies = dict(self.copies)
        for name, location in locations.items():
            copy = self.of(name)
            copies[name] = replace(copy if copy.location in ("", location) else CopyMemory(), location=location)
        return replace(self, copies=copies)

    def merged_into(self, before: RunMemory, now: RunMemory) -> RunMemory:
        """Apply the changes between `before` and this memory to `now`, which another run has stored meanwhile."""
        copies = {name: _merge_copy(copy, before.of(name), now.of(name)) for name, copy in self.copies.items()}
        return replace(_merge_fields(self, before, now), copies={**now.copies, **copies})


def _merge_copy(copy: CopyMemory, before: CopyMemory, now: CopyMemory) -> CopyMemory:
    levels = {level: time for level, time in copy.levels.items() if before.levels.get(level) != time}
    return replace(_merge_fields(copy, before, now), levels={**now.levels, **levels})


def _merge_fields[Memory: ("CopyMemory", "RunMemory")](new: Memory, before: Memory, now: Memory) -> Memory:
    """`now`, with the values of `new` in all fields in which `new` differs from `before`."""
    names = (attribute.name for attribute in fields(new))
    return replace(now, **{name: getattr(new, name) for name in names if getattr(new, name) != getattr(before, name)})


class RunJournal:
    """The memory of one cluster on disk. `places` are the present locations of its copies by name."""

    def __init__(self, state: Path, cluster: str, disk: Disk, locations: Mapping[str, str] | None = None) -> None:
        self._places = locations or {}
        self._paths = StateDirectory(state).cluster(cluster)
        self._directory = self._paths.path
        self._disk = disk

    @contextlib.contextmanager
    def lock(self, *, is_maintainer: bool = False, waits: bool = False) -> Iterator[None]:
        """Hold the lock.

        Raises `RunAtWork` if another run holds it, unless this one `waits`. If the disk is full or read-only, the block runs
        without a lock.
        """
        descriptor = self._lock(self._paths.lock(is_maintainer=is_maintainer), waits=waits)
        try:
            yield
        finally:
            if descriptor is not None:
                os.close(descriptor)

    @contextlib.contextmanager
    def lock_service(self, configuration: Path, *, is_maintainer: bool = False) -> Iterator[None]:
        """Hold the lock of a command that makes all backups of `configuration` from now on.

        Raises `RunAtWork` if another one does that. Another configuration may have other places for the same cluster.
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
        """Whether a run is making backups now."""
        return self.is_locked(is_maintainer=False)

    def is_locked(self, *, is_maintainer: bool) -> bool:
        """Check whether a run holds its lock. This reads Linux's list of locks, because a test lock could turn a run away."""
        try:
            file = self._paths.lock(is_maintainer=is_maintainer).stat()
            locks = Path("/proc/locks").read_text()
        except OSError:
            return False
        return f" {os.major(file.st_dev):02x}:{os.minor(file.st_dev):02x}:{file.st_ino} " in locks

    def request(self) -> None:
        """Let the next run of the agent make backups, even if none is due. Raises the errors of writing.

        Waits for an active run, which would remove the request at its end without having read it.
        """
        with translated(self._directory):
            self._directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        with self.lock(waits=True):
            self.request_while_locked()

    def request_while_locked(self) -> None:
        """Make a `request` for a caller that already holds the lock."""
        rewrite(self._disk, self._paths.request, b"", mode=0o600)  # an earlier request may still be there

    @property
    def is_requested(self) -> bool:
        """Whether `request` was called since the last `clear_request`."""
        return file_status.exists(self._paths.request)

    def clear_request(self) -> None:
        """Forget the request, because a run has made the backups or reported why it could not."""
        with contextlib.suppress(OSError):
            self._paths.request.unlink()

    def clear_attempted_request(self, role: str) -> None:
        """Forget the request if the unfinished attempt began after it."""
        with contextlib.suppress(OSError):
            if self._paths.request.stat().st_mtime <= self._paths.attempt(role).stat().st_mtime:
                self.clear_request()

    def begin_attempt(self, role: str, now: datetime) -> None:
        """Record that work begins. Call this with the lock."""
        with contextlib.suppress(errors.BackstayError):  # a full disk must not prevent the backup
            rewrite(self._disk, self._paths.attempt(role), now.isoformat().encode(), mode=0o600)

    def end_attempt(self, role: str) -> None:
        """Record that the work has ended, and that its result is reported."""
        with contextlib.suppress(OSError):
            self._paths.attempt(role).unlink()

    def unfinished_attempt(self, role: str) -> datetime | None:
        """When an attempt began that has not ended. For the holder of the lock, that is a run which was killed."""
        try:
            return _time(self._paths.attempt(role).read_text())
        except OSError, ValueError:
            return None

    def load(self) -> RunMemory:
        """Read the memory; empty if there is no readable file."""
        for path in reversed(self._files()):
            with contextlib.suppress(*_UNREADABLE), path.open("rb") as file:
                return decode(file.read(_LARGEST)).at(self._places)
        return RunMemory().at(self._places)

    def save(self, memory: RunMemory, before: RunMemory | None = None) -> RunMemory:
        """Store `memory`, which was made from `before`. Changes that another run has stored since then are kept.

        Returns the stored memory. Raises the errors of writing.
        """
        with translated(self._directory):
            self._directory.mkdir(parents=True, exist_ok=True, mode=0o700)
            descriptor = os.open(self._directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            with contextlib.suppress(OSError):  # a file system without locks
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
    """Encode the memory for its file."""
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
    """Decode the bytes that `encode` wrote.

    Raises `ValueError`, `TypeError`, `KeyError` or `AttributeError` for anything else.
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
    points = value.get("points")  # earlier releases did not store it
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
