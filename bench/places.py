"""Repositories to measure on: ours, and one of restic's."""

from pathlib import Path

from bench.cells import OURS, Program
from bench.measure import Measurement, run
from tests.support.harness import peers
from tests.support.harness.peers import Tool


class Place:
    """A repository in a directory, with the state and the identity of who uses it."""

    def __init__(self, directory: Path, program: Program = OURS) -> None:
        self.directory, self._program = directory, program
        self.repository = directory / "repository"
        self.repository.mkdir(parents=True)
        self._keys = ["--state-dir", str(directory / "state")]
        kit = directory / "kit"
        new = ["--new-identity", str(directory / "identity"), "--recovery-kit", str(kit)]
        run([*self._program, "init", self.repository, *new, *self._keys])

    def backup(self, *source: str | Path) -> Measurement:
        """One point."""
        return run([*self._program, "backup", self.repository, *source, "--cluster", "busy", *self._keys, "--quiet"])

    def restore(self, target: Path | str) -> Measurement:
        """The newest point as a file, or as a data directory if `target` ends with a slash."""
        return self._open("restore", "--to", target)

    def verify(self) -> Measurement:
        """The newest point rebuilt into a sink."""
        return self._open("verify", "--level", "rebuilt")

    def runs(self) -> dict[str, list[int]]:
        """Sizes of all stored runs by class, oldest first."""
        files = sorted((path for path in self.repository.glob("runs/*/*/**/*") if path.is_file()), key=_written)
        found: dict[str, list[int]] = {"base": [], "state": [], "history": [], "entries": []}
        for path in files:
            found[path.relative_to(self.repository).parts[2]].append(path.stat().st_size)
        return found

    def _open(self, command: str, *arguments: str | Path) -> Measurement:
        identity = ["--identity", str(self.directory / "identity")]
        return run([*self._program, command, self.repository, *arguments, *identity, *self._keys, "--quiet"])


class Restic:
    """A repository of restic's, in its second format: with compression."""

    def __init__(self, directory: Path) -> None:
        found = peers.find_tool("restic")
        self._program = found.directory / "restic" if isinstance(found, Tool) else None
        self._directory = directory
        self._environment = {"RESTIC_PASSWORD": "bench", "RESTIC_CACHE_DIR": str(directory.with_suffix(".cache"))}
        self._run("init", "--repository-version", "2")

    def backup(self, snapshot: Path) -> int:
        """Back the file up under the name it always has; bytes of the repository after it."""
        self._run("backup", str(snapshot))
        return sum(path.stat().st_size for path in self._directory.rglob("*") if path.is_file())

    def _run(self, *arguments: str) -> None:
        if self._program is not None:
            run([self._program, "--quiet", "--repo", self._directory, *arguments], self._environment)


def _written(path: Path) -> float:
    return path.stat().st_mtime
