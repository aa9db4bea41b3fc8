"""Keeps new private keys and secret files out of git working trees, where the next `git add .` would publish them."""

import os
from pathlib import Path

from backstay import errors
from backstay.durable.atomic_write import rewrite
from backstay.durable.disk import Disk
from backstay.runtime import file_status


def working_tree_of(path: Path) -> Path | None:
    """Return the root of the git working tree that contains `path`, which need not exist. Follows symbolic links."""
    real = Path(os.path.realpath(path))
    return next((directory for directory in (real, *real.parents) if os.path.lexists(directory / ".git")), None)


def require_outside_git(path: Path, option: str) -> None:
    """Raise `Usage` if the user has asked, with `option`, for a new secret file inside a git working tree."""
    tree = working_tree_of(path)
    if tree is not None:
        raise errors.Usage(
            f"refusing to write private keys to `{path}`",
            where=option,
            why=f"the path is inside the git working tree `{tree}`, so the keys could be committed accidentally",
            next_step="specify a path outside that working tree",
        )


def hide_from_git(disk: Disk, directory: Path) -> None:
    """Make git ignore a directory that belongs to backstay, for example below a home directory that is a working tree."""
    rules = directory / ".gitignore"
    if working_tree_of(directory) is not None and not file_status.exists(rules):
        rewrite(disk, rules, b"*\n", mode=0o600)
