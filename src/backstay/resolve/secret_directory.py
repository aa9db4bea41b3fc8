"""Locate the directory in which backstay saves new private keys and secret files for a backstay.toml."""

from pathlib import Path

from backstay.durable import LocalDisk, translated, write_durable
from backstay.durable.git_trees import hide_from_git, working_tree_of
from backstay.durable.state_directory import StateDirectory
lazy from backstay.durable.atomic_write import make_directories


def secret_directory(configuration_file: Path, state: Path) -> Path:
    """Return the directory in which to store private keys and secret files. This is normally the configuration file's
    directory. If that is in a git working tree, a directory under `state` is used so that the secrets are not
    committed.
    """
    real = configuration_file.resolve()  # /etc/backstay/backstay.toml may be a symbolic link.
    if working_tree_of(real.parent) is None:
        return real.parent
    return StateDirectory(state.absolute()).secrets_of(real)


def secret_directories(configuration_file: Path, state: Path) -> list[Path]:
    """Return the directories to search for keys.

    The configuration directory is included even if it is in a git working tree, because keys may have been saved there
    before it was put under git.
    """
    return list(dict.fromkeys((configuration_file.resolve().parent, secret_directory(configuration_file, state))))


def prepare_secret_directory(directory: Path, state: Path) -> None:
    """Create the directory for private keys and secret files if it is inside the state directory. A missing directory
    elsewhere is not created, because it may indicate a typo or an unmounted disk.
    """
    secrets = StateDirectory(state.absolute()).secrets
    if directory.is_relative_to(secrets):
        with translated(directory):
            make_directories(LocalDisk(), directory, 0o700)
        hide_from_git(LocalDisk(), secrets)


def save_secret(file: Path, text: str, state: Path) -> None:
    """Write a new file that only its owner can read. Raises `TargetExists`."""
    prepare_secret_directory(file.parent, state)
    write_durable(LocalDisk(), file, text.encode(), mode=0o600)
