"""Persists a lab attempt between commands, including its timer, hints and events.

The attempt file is written atomically, and only by the commands. The supervisor, which can be killed at any time,
writes heartbeats to a separate file (`beat.json`). The last heartbeat shows when an attempt was interrupted.
"""

import contextlib
import json
import time
from dataclasses import asdict, dataclass, field
from typing import Any

from backstay import errors
from backstay.durable import LocalDisk, durable_file
from backstay.errors.suggest import OWN, suggest
from backstay.lab.state.directories import LabDirectory, write_whole

VERSION = 1
FILE = "attempt.json"
BEAT = "beat.json"


@dataclass(slots=True)
class Event:
    """An event in the report of a lab attempt. `seconds` is the attempt's elapsed time when the event occurred."""

    seconds: float
    at: float
    what: str


@dataclass(slots=True)
class Attempt:
    """The state of one attempt at a lab. Timestamps are Unix times.

    When a paused attempt is resumed, its start time (`began`) is advanced by the length of the pause, so that the pause
    does not count as elapsed time.
    """

    lab: str
    began: float
    is_running: bool = True
    spent: float = 0.0
    """The elapsed time in seconds, valid while the attempt is paused."""
    is_blind: bool = False
    hints: int = 0
    answered: bool = False
    saw_solution: bool = False
    solved_after: float | None = None
    slept: float = 0.0
    """The number of seconds for which the machine was suspended, as reported by the supervisor. This time is excluded
    from the elapsed time.
    """
    checks: int = 0
    held: int = 0
    """The highest number of success conditions that the learner has met so far. `held_since` records when this number
    was first reached.
    """
    held_since: float = 0.0
    checks_since: int = 0
    was_offered_help: bool = False
    events: list[Event] = field(default_factory=list)

    def seconds(self, now: float) -> float:
        """Return the elapsed time of the attempt in seconds."""
        return max(0.0, now - self.began) if self.is_running else self.spent

    def note(self, what: str, now: float) -> None:
        """Record an event in the attempt's history."""
        self.events.append(Event(self.seconds(now), now, what))

    def stop(self, at: float) -> None:
        """Stop the timer as of `at`, which may be in the past."""
        if self.is_running:
            self.spent, self.is_running = self.seconds(at), False

    def go_on(self, now: float) -> None:
        """Resume the timer from where it was stopped."""
        if not self.is_running:
            self.began, self.is_running, self.slept = now - self.spent, True, 0.0

    def skip_sleep(self, slept: float) -> bool:
        """Exclude the time for which the machine was suspended from the attempt's elapsed time. `slept` is the total
        suspended time so far. Returns True if it has increased since the last call.
        """
        missed = slept - self.slept
        if missed > 0:
            self.began, self.slept = self.began + missed, slept
        return missed > 0


def read_attempt(lab_dir: LabDirectory) -> Attempt | None:
    """Return the saved attempt for a lab, or None if there is none. Raises `LabFailed` if the file is unreadable or has
    a different format version.
    """
    try:
        stored: dict[str, Any] = json.loads((lab_dir.behind / FILE).read_bytes())
    except FileNotFoundError:
        return None
    except (OSError, ValueError) as problem:
        raise _unreadable(lab_dir, str(problem)) from problem
    if stored.pop("version", None) != VERSION:
        raise _unreadable(lab_dir, "it was written by a different version of backstay")
    try:
        return Attempt(**{**stored, "events": [Event(**event) for event in stored["events"]]})
    except (TypeError, KeyError) as problem:
        raise _unreadable(lab_dir, str(problem)) from problem


def write_attempt(lab_dir: LabDirectory, attempt: Attempt) -> None:
    """Save the attempt atomically, so that a disk error cannot leave it partly written."""
    text = json.dumps({"version": VERSION, **asdict(attempt)}, indent=1)
    with durable_file(LocalDisk(), lab_dir.behind / FILE, replaces=True) as file:
        file.write([text.encode()])
    # The shell prompt reads the start time from this file so that it does not have to start a process.
    with contextlib.suppress(OSError):
        (lab_dir.behind / "clock").write_text(f"{int(attempt.began)}\n")


@dataclass(frozen=True, slots=True)
class Beat:
    """A supervisor heartbeat. `ended` is the reason why the supervisor exited, or an empty string if it is still
    running or was killed.

    `slept` is the number of seconds for which the machine has been suspended since the supervisor started.
    """

    at: float
    ended: str = ""
    until: float = 0.0
    slept: float = 0.0


def write_beat(lab_dir: LabDirectory, beat: Beat) -> None:
    """Write a heartbeat. The supervisor calls this function every second."""
    with contextlib.suppress(OSError):  # Ignore errors such as a full disk, because the next heartbeat may succeed.
        write_whole(lab_dir.behind / BEAT, json.dumps(asdict(beat)))


def read_beat(lab_dir: LabDirectory) -> Beat | None:
    """Return the supervisor's last heartbeat, or None if the heartbeat file is missing or unreadable."""
    try:
        return Beat(**json.loads((lab_dir.behind / BEAT).read_bytes()))
    except OSError, ValueError, TypeError:
        return None


def now() -> float:
    """Return the current Unix time. Unlike a monotonic clock, it keeps advancing while the machine is powered off."""
    return time.time()


def _unreadable(lab_dir: LabDirectory, why: str) -> errors.BackstayError:
    name = lab_dir.directory.name
    return errors.LabFailed(
        f"the state of {name} cannot be read",
        where=str(lab_dir.behind / FILE),
        why=why,
        next_step=f"run `{suggest(OWN, 'backstay lab reset {}', name)}` to restart the lab; your files in notes/ are kept",
    )
