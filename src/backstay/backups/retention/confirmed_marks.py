"""Record the deletion marks that an operator has created or confirmed on this host with `backstay delete` (decision
0100).

    STATE/confirmed-marks/<confirmation>               read by the host's scheduled runs
    STATE/maintainer/confirmed-marks/<confirmation>    read by maintenance runs and `retention sweep`

A backup that the retention policy keeps can only be pruned if its mark is confirmed. An attacker with a host's signing
key can create the same mark, but cannot write to the host that prunes. The agent's systemd unit cannot access the
second directory, so it cannot make a maintenance run delete backups.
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
    """Return the token with which a host confirms `mark` for one backup. It includes the backup's name because a mark
    may also cover, or be copied to, other backups.
    """
    return hashlib.sha256(f"{backup} {mark}".encode()).hexdigest()


def confirm_marks(state: Path, confirmations: Iterable[str]) -> None:
    """Record these deletion marks as confirmed on this host. Raise `StateUnusable` if the directory cannot be created.
    Write errors are propagated.
    """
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
    """Return the tokens of the deletion marks confirmed on this host. If they cannot be read, return an empty set so
    that the backups are kept.
    """
    try:
        return frozenset(os.listdir(_directory(state, is_maintainer=is_maintainer)))
    except OSError:
        return frozenset()


def _directory(state: Path, *, is_maintainer: bool) -> Path:
    return StateDirectory(StateDirectory(state).maintainer if is_maintainer else state).confirmed_marks
