"""Reads the lines of the recovery journals on this host. `journal` gets plans from these lines, and `votes` gets votes."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from backstay import errors
from backstay.errors import BackstayError

DIRECTORY = "/var/lib/backstay/recover"
NAME = "journal.jsonl"


def paths(directory: Path, *, newest_first: bool = False) -> Iterator[Path]:
    """The journals in `directory`, in the order in which they began."""
    yield from sorted(directory.glob(f"*/{NAME}"), reverse=newest_first)


def read(path: Path) -> list[dict[str, Any]]:
    """The lines of one journal. A last line without a line break is ignored: the power failed while it was written.

    Raises `FORMAT_INVALID`.
    """
    whole = path.read_bytes()
    try:
        return [json.loads(line) for line in whole[: whole.rfind(b"\n") + 1].decode().split("\n")[:-1]]
    except ValueError as problem:
        raise unreadable(path, problem) from problem


def unreadable(path: Path, problem: Exception) -> BackstayError:
    """The error for a journal that this release does not understand."""
    return errors.FORMAT_INVALID.error(
        "the journal of a recovery cannot be read",
        where=str(path),
        why=str(problem),
        next_step="if another release of backstay began this recovery, use that release to resume or roll back",
    )
