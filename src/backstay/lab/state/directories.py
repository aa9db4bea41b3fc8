"""The directories of labs: each lab has its own directory below the state directory of the user.

~/.local/state/backstay/labs/    with mode 0700
    progress.json                which labs were solved, and how
    exam/host/                   the learner's files: a server's files, and notes/, which a reset keeps
    exam/behind/                 the lab's own files: logs, programs for the PATH, and the expected state for the judge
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
        """The learner's directory."""
        return self.directory / "host"

    @property
    def behind(self) -> Path:
        """The lab's own directory."""
        return self.directory / "behind"

    @property
    def disk(self) -> Path:
        """A copy of the lab's small in-memory disk, made when the lab ended."""
        return self.directory / "disk"

    def make(self) -> None:
        """Create both directories. Raises the errors of the disk."""
        with translated(self.directory):
            for directory in (self.directory, self.host, self.behind, self.host / NOTES):
                directory.mkdir(mode=0o700, parents=True, exist_ok=True)

    def clear(self) -> None:
        """Remove everything except the learner's notes."""
        for directory in (self.behind, self.disk):
            shutil.rmtree(directory, ignore_errors=True)
        if file_status.is_dir(self.host):
            for entry in self.host.iterdir():
                if entry.name != NOTES:
                    remove(entry)


@dataclass(frozen=True, slots=True)
class LabsDirectory:
    """The directory of all labs of a user."""

    directory: Path

    def of(self, name: str) -> LabDirectory:
        """The place of one lab."""
        return LabDirectory(self.directory / name)

    @property
    def progress(self) -> Path:
        """The file with the user's progress, which is kept when labs are removed."""
        return self.directory / "progress.json"

    @contextlib.contextmanager
    def held(self) -> Iterator[None]:
        """Keep other commands from starting or stopping labs during this block. Raises `LabBusy`."""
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
    """Replace a file atomically; if the disk has no space, the old file stays. Raises `OSError`."""
    partial = path.with_name(f".{path.name}.new")
    try:
        partial.write_text(text)
        partial.chmod(mode)
        partial.replace(path)
    except OSError:
        partial.unlink(missing_ok=True)
        raise


def labs_directory(environment: Mapping[str, str]) -> LabsDirectory:
    """The directory of this user's labs."""
    base = environment.get("XDG_STATE_HOME") or str(machine.home(environment) / ".local/state")
    return LabsDirectory(Path(base) / "backstay" / "labs")


def remove(path: Path) -> None:
    """Remove a file or a directory; it may be missing."""
    if file_status.is_dir(path) and not file_status.is_symlink(path):
        for directory, _, _ in os.walk(path):
            with contextlib.suppress(OSError):
                os.chmod(directory, 0o700)  # its permissions may have been removed
        shutil.rmtree(path, ignore_errors=True)
    else:
        with contextlib.suppress(OSError):
            path.unlink()
