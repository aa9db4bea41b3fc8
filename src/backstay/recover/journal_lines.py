"""Low-level reading and appending of journal lines. Used by `journal` for recovery plans, by `votes` for votes and by
`doctor` for repairs.
"""

import json
import logging
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Self

from backstay import errors
from backstay.durable import Disk, make_directories, translated, write_durable
from backstay.durable.state_directory import RECOVERY_JOURNALS
from backstay.errors import BackstayError
from backstay.recover.states import TRANSITIONS, Event, State, state_of
from backstay.runtime import file_status
from backstay.runtime.clock import Clock

_log = logging.getLogger(__name__)

DIRECTORY = RECOVERY_JOURNALS
NAME = "journal.jsonl"
MODE = 0o700
MALFORMED = (ValueError, KeyError, TypeError, IndexError, AttributeError)
"""The exceptions that can be raised while parsing a malformed journal line."""


class Journal:
    """A journal file that is open for appending."""

    def __init__(self, path: Path, lines: list[dict[str, Any]], disk: Disk, clock: Clock) -> None:
        self.path = path
        self._lines = lines
        self._disk = disk
        self._clock = clock
        self.after_line: Callable[[str, str], None] = lambda kind, step: None
        """A hook that is called after each journal line has been written to disk, with the line's kind and the name of
        its step. Tests use it to kill the process at that point.
        """

    @classmethod
    def create(cls, directory: Path, disk: Disk, clock: Clock, **fields: Any) -> Self:
        """Create a journal in `directory` with the plan as its first line. Raises `TargetExists` if the journal already exists."""
        with translated(directory):
            make_directories(disk, directory, MODE)
        line = {"kind": "plan", "at": clock.now().isoformat(), **fields}
        write_durable(disk, directory / NAME, _encode(line))
        return cls(directory / NAME, [line], disk, clock)

    @classmethod
    def open(cls, path: Path, disk: Disk, clock: Clock) -> Self:
        """Read the journal at `path`. Raises `FormatInvalid` if it is malformed."""
        try:
            return cls(path, read(path), disk, clock)
        except MALFORMED as problem:
            raise unreadable(path, problem) from problem

    def add(self, kind: str, **fields: Any) -> None:
        """Append a line to the journal and sync it to disk before returning."""
        line = {"kind": kind, "at": self._clock.now().isoformat(), **fields}
        with translated(self.path):
            descriptor = os.open(self.path, os.O_RDWR | os.O_APPEND | os.O_CLOEXEC)
            try:
                os.ftruncate(descriptor, _whole_bytes(descriptor))
                self._disk.write(descriptor, [_encode(line)])
                self._disk.sync(descriptor)
            finally:
                os.close(descriptor)
        self._lines.append(line)
        if "step" in fields:
            _log.info("step %s: %s%s", fields["step"], kind, f": {fields['why']}" if "why" in fields else "")
        self.after_line(kind, fields.get("step", ""))

    @property
    def state(self) -> State:
        """The current state, derived from the journal's lines."""
        return state_of(self._lines)

    def advance(self, event: Event, **fields: Any) -> None:
        """Record `event` in the journal. Raises `KeyError` without writing anything if the event is not allowed in the
        current state.
        """
        following = TRANSITIONS[self.state, event]
        _log.info("%s: %s -> %s", self.path.parent, self.state.name, following.name)
        self.add(event.value, **fields)


def paths(directory: Path, *, newest_first: bool = False) -> Iterator[Path]:
    """Yield the paths of the journals in `directory`, sorted by start time."""
    yield from sorted(file_status.glob(directory, f"*/{NAME}"), reverse=newest_first)


def read(path: Path) -> list[dict[str, Any]]:
    """Return the parsed lines of a journal. A final line without a newline is ignored because it was cut off by a power
    failure.

    Raises `FormatInvalid` if a line cannot be parsed.
    """
    whole = path.read_bytes()
    try:
        return [json.loads(line) for line in whole[: whole.rfind(b"\n") + 1].decode().split("\n")[:-1]]
    except ValueError as problem:
        raise unreadable(path, problem) from problem


def plan_fields(lines: list[dict[str, Any]]) -> dict[str, Any]:
    """Return the fields of the plan stored in the journal's first line. Releases 0.7.0 to 0.10.0 stored four of the
    fields under `additions`.
    """
    return {**lines[0]["plan"], **lines[0].get("additions", {})}


def unreadable(path: Path, problem: Exception) -> BackstayError:
    """Return the error for a journal that this version of backstay cannot parse."""
    return errors.FormatInvalid(
        "cannot read the recovery journal",
        where=str(path),
        why=str(problem),
        next_step="if this recovery was started by a different version of backstay, use that version to resume it or "
        "roll it back",
    )


def _whole_bytes(descriptor: int) -> int:
    """Return the size of the file up to and including its last newline."""
    size = os.fstat(descriptor).st_size
    return os.pread(descriptor, size, 0).rfind(b"\n") + 1


def _encode(line: dict[str, Any]) -> bytes:
    """Encode a journal line as ASCII JSON, because paths may contain bytes that are not valid UTF-8."""
    return json.dumps(line, separators=(",", ":")).encode() + b"\n"
