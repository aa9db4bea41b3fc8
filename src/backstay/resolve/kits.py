"""The recovery kits that a person has given with --root-key, and which of them belongs to a repository.

All repositories of a set-up have one kit. Up to 0.9.0, each had its own, in a file recovery-NAME.txt.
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

KIT_FILE = "recovery-kit.txt"
OPERATOR_FILE = "operator.key"
NEW_KEYS = "new-keys"
"""The subdirectory of the `secret_directory` into which `recipient replace` writes."""


class KitFile(NamedTuple):
    """A kit, and the file or pipe that it came from. `locations` are the repositories that its text lists."""

    path: Path
    keys: RecoveryKit
    locations: tuple[str, ...] = ()


def kit_file_name(repository: str) -> str:
    """The name under which `config init` and `config add` save the kit for this repository."""
    return f"recovery-{repository}.txt"


def kit_files_in(directories: Iterable[Path], repositories: Iterable[str]) -> list[Path]:
    """Return the paths under which backstay saves the kits of these repositories in the `secret_directories`."""
    names = [*map(kit_file_name, repositories), f"{NEW_KEYS}/{KIT_FILE}"]
    return [directory / name for directory in directories for name in names]


def read_kit_file(path: Path) -> KitFile:
    """The kit, or only the root key, in a file. Raises `SigningKeyInvalid`."""
    text = read_identity(path, "--root-key", errors.SigningKeyInvalid)
    return KitFile(path, read_kit(text, str(path)), kit_locations(text))


def readable_kits(paths: Iterable[Path]) -> Iterator[KitFile]:
    """The kits in those of `paths` that have one."""
    for path in paths:
        with suppress(errors.SigningKeyInvalid):
            yield read_kit_file(path)


class Kits:
    """The kits in the given files. Raises `SigningKeyInvalid`."""

    def __init__(self, files: Sequence[Path]) -> None:
        self.given = [read_kit_file(file) for file in files]

    def of(self, repository: Repository, name: str = "") -> KitFile:
        """The kit whose root key counts in `repository`. Raises `SigningKeyInvalid`.

        With the repository's `name` in backstay.toml, its own kit is also looked for beside the given files.
        """
        lasting = [kit.path for kit in self.given if name and is_lasting(str(kit.path))]
        kits = [*self.given, *readable_kits(path.parent / kit_file_name(name) for path in lasting)]
        valid = [kit for kit in kits if kit.keys.root.public in repository.roots]
        replaced = [kit for kit in kits if kit.keys.root.public in repository.former_roots]
        kit = (valid or replaced or kits)[0]
        require_root(repository, kit.keys.root)
        return kit
