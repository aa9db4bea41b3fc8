"""Read the recovery kits passed with `--root-key` and find the kit that belongs to a repository.

An installation's repositories normally share one kit. Up to version 0.9.0, each had its own kit in recovery-NAME.txt.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.repository.repository import Repository
from backstay.resolve.identities import read_identity
lazy from backstay.backups.create.kit_text import kit_locations
lazy from backstay.crypto.recovery_kit import RecoveryKit, read_kit
lazy from backstay.repository.trust.update import require_root
lazy from backstay.resolve.key_files import is_lasting

# Aliases keep dataclass annotations from triggering the lazy imports.
type _RecoveryKit = RecoveryKit

KIT_FILE = "recovery-kit.txt"
OPERATOR_FILE = "operator.key"
NEW_KEYS = "new-keys"
"""The subdirectory in which `recipient replace` saves new keys, relative to the directory for secrets (see `secret_directory`)."""


class KitFile(NamedTuple):
    """A recovery kit and the file or pipe from which it was read. `locations` contains the repositories listed in the kit."""

    path: Path
    keys: _RecoveryKit
    locations: tuple[str, ...] = ()


def kit_file_name(repository: str) -> str:
    """Return the file name under which `config init` and `config add` save this repository's recovery kit."""
    return f"recovery-{repository}.txt"


def kit_files_in(directories: Iterable[Path], repositories: Iterable[str]) -> list[Path]:
    """Return the paths in `directories` at which backstay saves the recovery kits for these repositories."""
    names = [*map(kit_file_name, repositories), f"{NEW_KEYS}/{KIT_FILE}"]
    return [directory / name for directory in directories for name in names]


def read_kit_file(path: Path) -> KitFile:
    """Read a recovery kit, or a bare root key, from a file. Raises `SigningKeyInvalid`."""
    text = read_identity(path, "--root-key", errors.SigningKeyInvalid)
    return KitFile(path, read_kit(text, str(path)), kit_locations(text))


def readable_kits(paths: Iterable[Path]) -> Iterator[KitFile]:
    """Yield the recovery kits in `paths`, skipping files that do not contain a valid kit."""
    for path in paths:
        with suppress(errors.SigningKeyInvalid):
            yield read_kit_file(path)


class Kits:
    """The recovery kits loaded from the given files. Raises `SigningKeyInvalid`."""

    def __init__(self, files: Sequence[Path]) -> None:
        self.given = [read_kit_file(file) for file in files]

    def of(self, repository: Repository, name: str = "") -> KitFile:
        """Return the recovery kit for `repository`. Raises `SigningKeyInvalid` if no kit contains a valid root key for
        it.

        If `name` (the repository's name in backstay.toml) is set, also look for a kit with that name next to the
        supplied kit files.
        """
        lasting = [kit.path for kit in self.given if name and is_lasting(str(kit.path))]
        kits = [*self.given, *readable_kits(path.parent / kit_file_name(name) for path in lasting)]
        valid = [kit for kit in kits if kit.keys.root.public in repository.roots]
        replaced = [kit for kit in kits if kit.keys.root.public in repository.former_roots]
        kit = (valid or replaced or kits)[0]
        require_root(repository, kit.keys.root)
        return kit
