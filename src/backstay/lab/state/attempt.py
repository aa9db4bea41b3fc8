"""One attempt at a lab, as it is saved between two commands: its clock, its hints, its events.

Only the commands write this file, atomically. The supervisor, which may be killed at any time, writes signs of life into another
file (`beat.json`). The last sign of life tells when an attempt was interrupted.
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
    """Something that happened, for the report. `seconds` is the time on the attempt's clock."""

    seconds: float
    at: float
    what: str


@dataclass(slots=True)
class Attempt:
    """Times are seconds since 1970. Every pause moves `began` forward, so that now - `began` is the time spent."""

    lab: str
    began: float
    is_running: bool = True
    spent: float = 0.0
    """The seconds on the clock, if the attempt does not run."""
    is_blind: bool = False
    hints: int = 0
    answered: bool = False
    saw_solution: bool = False
    solved_after: float | None = None
    slept: float = 0.0
    """How long the machine slept, according to the supervisor. The clock does not count this time."""
    checks: int = 0
    held: int = 0
    """The highest number of facts that held so far. `held_since` is the time when this number was reached."""
    held_since: float = 0.0
    checks_since: int = 0
    was_offered_help: bool = False
    events: list[Event] = field(default_factory=list)

    def seconds(self, now: float) -> float:
        """The seconds on the attempt's clock."""
        return max(0.0, now - self.began) if self.is_running else self.spent

    def note(self, what: str, now: float) -> None:
        """Add an event."""
        self.events.append(Event(self.seconds(now), now, what))

    def stop(self, at: float) -> None:
        """Stop the clock at the time `at`, which may be in the past."""
        if self.is_running:
            self.spent, self.is_running = self.seconds(at), False

    def go_on(self, now: float) -> None:
        """Restart the clock where it stopped."""
        if not self.is_running:
            self.began, self.is_running, self.slept = now - self.spent, True, 0.0

    def skip_sleep(self, slept: float) -> bool:
        """Subtract from the clock the time that the machine has slept since the last call; returns whether it has slept."""
        missed = slept - self.slept
        if missed > 0:
            self.began, self.slept = self.began + missed, slept
        return missed > 0


def read_attempt(lab_dir: LabDirectory) -> Attempt | None:
    """The attempt at a lab; None if there is none. Raises `LabFailed` if another release wrote it in another format."""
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
    """Save the attempt. Raises the errors of the disk; then the old state stays."""
    text = json.dumps({"version": VERSION, **asdict(attempt)}, indent=1)
    with durable_file(LocalDisk(), lab_dir.behind / FILE, replaces=True) as file:
        file.write([text.encode()])
    with contextlib.suppress(OSError):  # for the prompt of the shell, which reads it without starting a program
        (lab_dir.behind / "clock").write_text(f"{int(attempt.began)}\n")


@dataclass(frozen=True, slots=True)
class Beat:
    """The last sign of life of a supervisor. `ended` is the reason why the supervisor ended; "" if it runs or was killed.

    `slept` is how many seconds the machine has slept since the supervisor was started.
    """

    at: float
    ended: str = ""
    until: float = 0.0
    slept: float = 0.0


def write_beat(lab_dir: LabDirectory, beat: Beat) -> None:
    """Save a sign of life. The supervisor does this every second."""
    with contextlib.suppress(OSError):  # a full disk: the next call may succeed
        write_whole(lab_dir.behind / BEAT, json.dumps(asdict(beat)))


def read_beat(lab_dir: LabDirectory) -> Beat | None:
    """The last sign of life; None if no supervisor has run yet."""
    try:
        return Beat(**json.loads((lab_dir.behind / BEAT).read_bytes()))
    except OSError, ValueError, TypeError:
        return None


def now() -> float:
    """The seconds since 1970. Unlike a monotonic clock, they also count while the machine is switched off."""
    return time.time()


def _unreadable(lab_dir: LabDirectory, why: str) -> errors.BackstayError:
    name = lab_dir.directory.name
    return errors.LabFailed(
        f"the state of {name} cannot be read",
        where=str(lab_dir.behind / FILE),
        why=why,
        next_step=f"run `{suggest(OWN, 'backstay lab reset {}', name)}` to restart the lab; your files in notes/ are kept",
    )
