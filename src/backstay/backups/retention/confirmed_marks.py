"""The marks that a person has made or confirmed on this host, with `backstay delete` (decision 0100).

    STATE/confirmed-marks/<confirmation>               read by the host's scheduled runs
    STATE/maintainer/confirmed-marks/<confirmation>    read by a maintainer, and by `retention sweep`

Only such a mark lets a sweep delete a backup that the retention rules keep. A thief with a host's key can sign the same mark, but
cannot write on the host that deletes. An agent's unit cannot reach the second directory, so it cannot instruct a maintainer.
"""

import hashlib
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from backstay import errors
from backstay.durable.state_directory import StateDirectory
lazy from backstay.durable import LocalDisk, write_durable


def confirmation(backup: str, mark: str) -> str:
    """The name under which a host confirms `mark` for one `backup`. A mark may name others too, or be copied to them."""
    return hashlib.sha256(f"{backup} {mark}".encode()).hexdigest()


def confirm_marks(state: Path, confirmations: Iterable[str]) -> None:
    """Remember these marks. Raises `StateUnusable`, and the errors of writing."""
    names = set(confirmations)
    for directory in (_directory(state, is_maintainer=False), _directory(state, is_maintainer=True)):
        try:
            directory.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            directory.mkdir(mode=0o700, exist_ok=True)
        except OSError as problem:
            raise errors.StateUnusable(
                "the deletion could not be recorded on this host",
                where=str(directory),
                why=problem.strerror or str(problem),
            ) from problem
        for name in names:
            with suppress(errors.TargetExists):
                write_durable(LocalDisk(), directory / name, b"")


def confirmed_marks(state: Path, *, is_maintainer: bool = False) -> frozenset[str]:
    """The `confirmation` of each confirmed mark; none if they cannot be read, so that their backups stay."""
    try:
        return frozenset(os.listdir(_directory(state, is_maintainer=is_maintainer)))
    except OSError:
        return frozenset()


def _directory(state: Path, *, is_maintainer: bool) -> Path:
    return StateDirectory(StateDirectory(state).maintainer if is_maintainer else state).confirmed_marks
