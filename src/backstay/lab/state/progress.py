"""A learner's results in all labs. They are kept when the labs' directories are removed.

{"version": 1, "current": "exam", "labs": {"exam": {"solved_after": 572.0, "hints": 1, "at": 1766500000.0, "seen": false}}}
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
    """The best result in one lab. `seen`: its solution was shown before the lab was solved."""

    solved_after: float | None = None
    hints: int = 0
    at: float = 0.0
    seen: bool = False


@dataclass(slots=True)
class Progress:
    """`current` is the lab that was started last and is not finished; "" if there is none."""

    current: str = ""
    labs: dict[str, Achievement] = field(default_factory=dict)
    quiz: dict[str, int] = field(default_factory=dict)
    """How often in a row each question was answered right, by the number of the question; 0 after a wrong answer."""

    def of(self, name: str) -> Achievement:
        """The result in one lab."""
        return self.labs.setdefault(name, Achievement())

    def is_solved(self, name: str) -> bool:
        """Whether a lab was solved before its solution was shown."""
        return name in self.labs and self.labs[name].solved_after is not None


def read_progress(labs_dir: LabsDirectory) -> Progress:
    """The saved progress; empty if the file is missing or unreadable."""
    try:
        stored = json.loads(labs_dir.progress.read_bytes())
        labs = {name: Achievement(**lab) for name, lab in stored["labs"].items()}
        return Progress(str(stored["current"]), labs, dict(stored.get("quiz", {})))
    except OSError, ValueError, KeyError, TypeError, AttributeError:
        return Progress()


@contextmanager
def edit_progress(labs_dir: LabsDirectory) -> Iterator[Progress]:
    """Read the progress, and save what the block makes of it. Other terminals wait meanwhile. Raises the errors of the disk."""
    labs_dir.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    with translated(labs_dir.progress), (labs_dir.directory / ".progress.lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        progress = read_progress(labs_dir)
        yield progress
        with durable_file(LocalDisk(), labs_dir.progress, replaces=True) as file:
            file.write([json.dumps({"version": VERSION, **asdict(progress)}, indent=1).encode()])
