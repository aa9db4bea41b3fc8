"""Directories in the user's cache that are filled once, and get their name only when they are whole."""

import fcntl
import hashlib
import shutil
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path

from tools.peers import catalogue

_KEPT_SECONDS = 4 * 3600
"""Another checkout may still use what was made so recently."""


class Cache:
    """Everything that was made by one version of the recipe."""

    def __init__(self, recipe: str) -> None:
        self._place = catalogue.cache_directory().parent / "cluster" / recipe

    def get(self, name: str, make: Callable[[Path], None], version: str = "disks") -> Path:
        """The directory that `make` fills. Older versions of it, and everything of older recipes, make room for it."""
        done = self._place / name / version
        done.parent.mkdir(parents=True, exist_ok=True)
        with (self._place / f"{name}-{version}.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not done.exists():
                for other in {*done.parent.iterdir(), *self._place.parent.iterdir()} - {self._place}:
                    if other.stat().st_mtime < time.time() - _KEPT_SECONDS:
                        shutil.rmtree(other, ignore_errors=True)
                _fill(name, done, make)
        return done


def digest(paths: Iterable[Path]) -> str:
    """A version, from the names and contents of these files and directories."""
    hashed = hashlib.sha256()
    for path in paths:
        for file in sorted(path.rglob("*")) if path.is_dir() else [path]:
            if file.is_file() and "__pycache__" not in file.parts:
                hashed.update(str(file.relative_to(path)).encode() + b"\0" + hashlib.sha256(file.read_bytes()).digest())
    return hashed.hexdigest()[:12]


def _fill(name: str, done: Path, make: Callable[[Path], None]) -> None:
    _print_message(f"{name} ...")
    begun, partial = time.monotonic(), done.with_suffix(".partial")
    shutil.rmtree(partial, ignore_errors=True)
    partial.mkdir()
    make(partial)
    partial.rename(done)
    _print_message(f"{name} is ready after {time.monotonic() - begun:.0f} s")


def _print_message(line: str) -> None:
    sys.stdout.write(f"cluster: {line}\n")
    sys.stdout.flush()
