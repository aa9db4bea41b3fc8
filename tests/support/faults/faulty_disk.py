"""`LocalDisk` subclasses that count disk operations, or that fail or crash at the nth operation.

All other operations go to the real disk. Operations (steps) are numbered from 1 in the order in which the code under
test performs them.

    counting = CountingDisk()       after a run, `counting.steps` is the number of steps
    FailingDisk(3, errno.ENOSPC)    step 3 raises; with `every_later`, all later steps also raise
    DyingDisk(3)                    the process exits at step 3, as in a power failure (subprocesses only)
    DyingDisk(3, after=True)        the process exits after completing step 3
"""

import os
from collections.abc import Sequence
from pathlib import Path

from backstay.durable import LocalDisk

Buffers = Sequence[bytes | bytearray | memoryview]

DEAD = 9
"""The exit status of a process terminated by a `DyingDisk`."""


class CountingDisk(LocalDisk):
    """A disk that counts its operations and logs the name and argument of each, such as `publish one.db`."""

    def __init__(self) -> None:
        self.log: list[str] = []

    @property
    def steps(self) -> int:
        """The number of disk operations so far."""
        return len(self.log)

    def step(self, name: str, subject: object) -> None:
        """Log a disk operation before it runs. Subclasses override this hook to inject faults."""
        self.log.append(f"{name} {subject}")

    def done(self) -> None:
        """Hook that is called after each successful disk operation."""

    def create(self, path: Path, mode: int) -> int:
        self.step("create", path.name)
        descriptor = super().create(path, mode)
        self.done()
        return descriptor

    def write(self, descriptor: int, buffers: Buffers) -> None:
        self.step("write", sum(map(len, buffers)))
        super().write(descriptor, buffers)
        self.done()

    def write_at(self, descriptor: int, data: bytes, offset: int) -> None:
        self.step("write_at", offset)
        super().write_at(descriptor, data, offset)
        self.done()

    def sync(self, descriptor: int) -> None:
        self.step("sync", "")
        super().sync(descriptor)
        self.done()

    def make_directory(self, path: Path, mode: int) -> None:
        self.step("make_directory", path.name)
        super().make_directory(path, mode)
        self.done()

    def publish(self, temporary: Path, final: Path) -> None:
        self.step("publish", final.name)
        super().publish(temporary, final)
        self.done()

    def replace(self, temporary: Path, final: Path) -> None:
        self.step("replace", final.name)
        super().replace(temporary, final)
        self.done()

    def sync_directory(self, path: Path) -> None:
        self.step("sync_directory", path.name)
        super().sync_directory(path)
        self.done()


class FailingDisk(CountingDisk):
    """A disk that raises `OSError(error_number)` instead of performing operation number `failing`."""

    def __init__(self, failing: int, error_number: int, *, every_later: bool = False) -> None:
        super().__init__()
        self._failing = failing
        self._error_number = error_number
        self._every_later = every_later

    def step(self, name: str, subject: object) -> None:
        super().step(name, subject)
        if self.steps == self._failing or (self._every_later and self.steps > self._failing):
            raise OSError(self._error_number, os.strerror(self._error_number))


class DyingDisk(CountingDisk):
    """A disk that simulates a crash by terminating the process without cleanup, with exit status `DEAD`. `dying` is the
    number of the operation at which it crashes.

    If `after` is true, that operation completes first. Otherwise it is not performed, except that a `write` writes the
    first half of its data.
    """

    def __init__(self, dying: int, *, after: bool = False) -> None:
        super().__init__()
        self._dying = dying
        self._after = after

    def write(self, descriptor: int, buffers: Buffers) -> None:
        if self.steps + 1 == self._dying and not self._after:
            whole = b"".join(buffers)
            LocalDisk.write(self, descriptor, [whole[: len(whole) // 2]])
        super().write(descriptor, buffers)

    def step(self, name: str, subject: object) -> None:
        super().step(name, subject)
        if self.steps == self._dying and not self._after:
            os._exit(DEAD)

    def done(self) -> None:
        if self.steps == self._dying and self._after:
            os._exit(DEAD)
