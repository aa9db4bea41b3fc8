"""Stores a learner's results for all labs. The results are kept when the lab directories are deleted.

{"version": 1, "current": "exam",
 "labs": {"exam": {"solved_after": 572.0, "hints": 1, "at": 1766500000.0, "seen": false}}}
"""

import fcntl
import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field

from backstay.durable import LocalDisk, durable_file, translated
from backstay.lab.state.directories import LabsDirectory

VERSION = 1


@dataclass(slots=True)
class Achievement:
    """The learner's best result in a lab. `seen` is set when the solution is viewed during an unsolved attempt."""

    solved_after: float | None = None
    hints: int = 0
    at: float = 0.0
    seen: bool = False


@dataclass(slots=True)
class Progress:
    """The learner's progress in the labs and the quiz. `current` is the name of the lab in progress, or an empty string
    if there is none.
    """

    current: str = ""
    labs: dict[str, Achievement] = field(default_factory=dict)
    quiz: dict[str, int] = field(default_factory=dict)
    """The number of consecutive correct answers to each quiz question, keyed by question number. A wrong answer resets
    the count to 0.
    """

    def of(self, name: str) -> Achievement:
        """Return the result for a lab, creating an empty one if necessary."""
        return self.labs.setdefault(name, Achievement())

    def is_solved(self, name: str) -> bool:
        """Check whether the learner solved a lab without first viewing its solution."""
        return name in self.labs and self.labs[name].solved_after is not None


def read_progress(labs_dir: LabsDirectory) -> Progress:
    """Load the saved progress. Returns empty progress if the file is missing or unreadable."""
    try:
        stored = json.loads(labs_dir.progress.read_bytes())
        labs = {name: Achievement(**lab) for name, lab in stored["labs"].items()}
        return Progress(str(stored["current"]), labs, dict(stored.get("quiz", {})))
    except OSError, ValueError, KeyError, TypeError, AttributeError:
        return Progress()


@contextmanager
def edit_progress(labs_dir: LabsDirectory) -> Iterator[Progress]:
    """Yield the learner's progress for modification and save it when the context exits. A file lock makes other
    commands wait. Disk errors are propagated.
    """
    labs_dir.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    with translated(labs_dir.progress), (labs_dir.directory / ".progress.lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        progress = read_progress(labs_dir)
        yield progress
        with durable_file(LocalDisk(), labs_dir.progress, replaces=True) as file:
            file.write([json.dumps({"version": VERSION, **asdict(progress)}, indent=1).encode()])
