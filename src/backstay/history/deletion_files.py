"""Stores the mass deletions that a host is tracking. The files are kept next to the host's summaries of its backups
(fingerprints; see docs/formats/history.md).

Each file is named `STATE/history/<cluster>/<destination>/deletion-<backup>` and has two lines of JSON: the
`MassDeletion` and the key hashes.
"""

import json
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from backstay.durable import Disk, rewrite
from backstay.runtime import file_status
from backstay.text.typed_json import from_json, to_json
lazy from backstay.formats.deletion import MassDeletion
lazy from backstay.history.deletions import FollowedDeletion

_PREFIX = "deletion-"
_UNREADABLE = (OSError, ValueError, TypeError)


class DeletionFiles:
    """The files in which this host tracks mass deletions of keys, for one cluster and destination. A corrupt file is
    treated as missing, which leaves the affected backup on hold.
    """

    def __init__(self, directory: Path, disk: Disk) -> None:
        self._directory, self._disk = directory, disk

    def summary(self, backup: str) -> MassDeletion | None:
        """Read this host's record of the mass deletion that followed `backup`, without the hashes of the deleted keys.
        Return None if the record is missing or unreadable.
        """
        with suppress(*_UNREADABLE), self._file(backup).open("rb") as file:
            return from_json(MassDeletion, json.loads(file.readline()), ignores_unknown=True)
        return None

    def read(self, backup: str) -> FollowedDeletion | None:
        """Read this host's record of the mass deletion that followed `backup`, including the hashes of the deleted
        keys. Return None if the record is missing or unreadable.
        """
        with suppress(*_UNREADABLE):
            summary, hashes = map(json.loads, self._file(backup).read_bytes().splitlines())
            deletion = from_json(MassDeletion, summary, ignores_unknown=True)
            if all(group.deleted <= len(keys) for group, keys in zip(deletion.groups, hashes, strict=True)):
                return FollowedDeletion(deletion, hashes)
        return None

    def write(self, followed: FollowedDeletion) -> None:
        """Write the record of a deletion, replacing any existing file. Write errors are propagated."""
        lines = f"{json.dumps(to_json(followed.deletion))}\n{json.dumps(followed.hashes)}\n"
        rewrite(self._disk, self._file(followed.deletion.backup), lines.encode(), mode=0o600)

    def keep_only(self, backups: Collection[str]) -> None:
        """Remove the local files that track deleted keys, except the files for the backups listed in `backups`."""
        with suppress(OSError):
            for file in set(file_status.glob(self._directory, f"{_PREFIX}*")) - set(map(self._file, backups)):
                file.unlink()

    def _file(self, backup: str) -> Path:
        return self._directory / f"{_PREFIX}{backup}"
