"""Record locally which backups an operator has asked to delete with `backstay delete` (decision 0100).

A backup is first marked for deletion in the repository and pruned later. The mark alone cannot be trusted, because an
attacker with a host's signing key can create one too. However, the attacker cannot write to the host that prunes.

When an operator creates or confirms a mark on that host, a local confirmation file is therefore written. Without this
file, the host does not prune a backup that the retention policy keeps.

    STATE/confirmed-marks/<confirmation>               read by the host's scheduled runs
    STATE/maintainer/confirmed-marks/<confirmation>    read by maintenance runs and `retention sweep`

The backup agent's systemd unit cannot access the second directory, so the agent cannot make a maintenance run delete
backups.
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
    """Return the token that this host stores to record that an operator confirmed the deletion of a backup.

    The token is a hash of both the backup's name and its deletion mark. The mark alone would not be enough, because it
    may also cover other backups or be copied to them.
    """
    return hashlib.sha256(f"{backup} {mark}".encode()).hexdigest()


def confirm_marks(state: Path, confirmations: Iterable[str]) -> None:
    """Record on this host that an operator has confirmed the deletion of certain backups. A backup that the retention
    policy keeps cannot be pruned without this confirmation.

    Raise `StateUnusable` if the directory cannot be created. Write errors are propagated.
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
    """Return the tokens that record which backup deletions an operator has confirmed on this host. If the tokens cannot
    be read, return an empty set so that the backups are kept.
    """
    try:
        return frozenset(os.listdir(_directory(state, is_maintainer=is_maintainer)))
    except OSError:
        return frozenset()


def _directory(state: Path, *, is_maintainer: bool) -> Path:
    return StateDirectory(StateDirectory(state).maintainer if is_maintainer else state).confirmed_marks
