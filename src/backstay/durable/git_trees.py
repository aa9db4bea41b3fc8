"""Keep new private keys and other secrets out of git working trees, where `git add .` could commit them."""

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
    """Raise `Usage` if `path`, a new secret file specified with `option`, is inside a git working tree."""
    tree = working_tree_of(path)
    if tree is not None:
        raise errors.Usage(
            f"refusing to write private keys to `{path}`",
            where=option,
            why=f"the path is inside the git working tree `{tree}`, so the keys could be committed accidentally",
            next_step="specify a path outside that working tree",
        )


def hide_from_git(disk: Disk, directory: Path) -> None:
    """Add a `.gitignore` to one of backstay's directories if it is inside a git working tree, such as a
    version-controlled home directory.
    """
    rules = directory / ".gitignore"
    if working_tree_of(directory) is not None and not file_status.exists(rules):
        rewrite(disk, rules, b"*\n", mode=0o600)
