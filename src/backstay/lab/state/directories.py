"""The directory layout for labs. Each lab has its own directory under the user's state directory.

~/.local/state/backstay/labs/    created with mode 0700
    progress.json                the learner's results
    exam/host/                   the simulated host's files, and notes/, which is kept on reset
    exam/behind/                 internal files: logs, wrapper scripts and the expected state for grading
"""

import contextlib
import fcntl
import os
import shutil
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.durable import translated
from backstay.runtime import file_status, machine

NOTES = "notes"


@dataclass(frozen=True, slots=True)
class LabDirectory:
    """The directory of one lab."""

    directory: Path

    @property
    def host(self) -> Path:
        """The learner's working directory, which simulates the root directory of a host."""
        return self.directory / "host"

    @property
    def behind(self) -> Path:
        """The directory for the lab's internal files."""
        return self.directory / "behind"

    @property
    def disk(self) -> Path:
        """The directory to which the lab's in-memory disk is copied when the lab stops."""
        return self.directory / "disk"

    def make(self) -> None:
        """Create the lab's directories. File system errors are raised as `BackstayError`."""
        with translated(self.directory):
            for directory in (self.directory, self.host, self.behind, self.host / NOTES):
                directory.mkdir(mode=0o700, parents=True, exist_ok=True)

    def clear(self) -> None:
        """Delete all of the lab's files except the learner's notes."""
        for directory in (self.behind, self.disk):
            shutil.rmtree(directory, ignore_errors=True)
        if file_status.is_dir(self.host):
            for entry in self.host.iterdir():
                if entry.name != NOTES:
                    remove(entry)


@dataclass(frozen=True, slots=True)
class LabsDirectory:
    """The directory that contains all of a user's labs."""

    directory: Path

    def of(self, name: str) -> LabDirectory:
        """Return the directory of the lab `name`."""
        return LabDirectory(self.directory / name)

    @property
    def progress(self) -> Path:
        """The path of the user's progress file, which is kept when labs are deleted."""
        return self.directory / "progress.json"

    @contextlib.contextmanager
    def held(self) -> Iterator[None]:
        """Acquire a lock that prevents other commands from starting or stopping labs. Raises `LabBusy` if the lock is
        already held.
        """
        with translated(self.directory):
            self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            descriptor = os.open(self.directory / ".lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            yield
        except BlockingIOError as problem:
            raise errors.LabBusy("a lab is being started or stopped in another terminal") from problem
        finally:
            os.close(descriptor)


def write_whole(path: Path, text: str, mode: int = 0o600) -> None:
    """Replace a file atomically. If the write fails, for example because the disk is full, raise `OSError` and leave
    the old file unchanged.
    """
    partial = path.with_name(f".{path.name}.new")
    try:
        partial.write_text(text)
        partial.chmod(mode)
        partial.replace(path)
    except OSError:
        partial.unlink(missing_ok=True)
        raise


def labs_directory(environment: Mapping[str, str]) -> LabsDirectory:
    """Return the directory that contains the current user's labs."""
    base = environment.get("XDG_STATE_HOME") or str(machine.home(environment) / ".local/state")
    return LabsDirectory(Path(base) / "backstay" / "labs")


def remove(path: Path) -> None:
    """Remove a file or directory if it exists."""
    if file_status.is_dir(path) and not file_status.is_symlink(path):
        for directory, _, _ in os.walk(path):
            with contextlib.suppress(OSError):
                os.chmod(directory, 0o700)  # Restore the directory's permissions in case they were removed.
        shutil.rmtree(path, ignore_errors=True)
    else:
        with contextlib.suppress(OSError):
            path.unlink()
