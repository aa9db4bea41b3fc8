"""Track the private key files on this host, and which keys are known to have a working copy elsewhere.

If the private keys exist only on the host being backed up, losing that host makes every backup unreadable. Each item is
stored in its own file in the state directory so that scheduled runs and manual commands do not overwrite each other's
updates.
"""

import contextlib
import hashlib
import json
import logging
import os
from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from pathlib import Path

from backstay import errors
from backstay.durable import LocalDisk, rewrite
from backstay.durable.state_directory import StateDirectory
from backstay.runtime import file_status
from backstay.text.typed_json import from_json, to_json

_log = logging.getLogger(__name__)
GRACE_PERIOD = timedelta(days=1)
"""How long the operator has to move new private keys off the host."""
_FILE = "file-"
_TESTED = "tested-"


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyFile:
    """A private key file that exists, or used to exist, on this host."""

    path: str
    due: datetime
    """The time at which the grace period ends."""
    is_reported: bool = False
    """Whether a warning was raised for this key file. Deleting the file does not clear the warning because it may have
    been the only copy.
    """
    recipients: tuple[str, ...] = ()
    """The recipient IDs of the repositories for which backstay created this key file. Empty if the file was discovered
    rather than created.
    """


def review(
    known: Iterable[KeyFile], present: Collection[str], now: datetime, *, has_tested_copy: bool
) -> list[KeyFile]:
    """Update the list of tracked private key files, given the paths that exist now (`present`). A deleted file stays in
    the list while a warning about it is unresolved. This function performs no I/O.
    """
    by_path = {file.path: file for file in known}
    for path in present:
        by_path.setdefault(path, KeyFile(path=path, due=now + GRACE_PERIOD))
    result = []
    for file in by_path.values():
        is_present = file.path in present
        is_reported = not has_tested_copy and (file.is_reported or (is_present and now >= file.due))
        if is_present or is_reported:
            due = min(file.due, now + GRACE_PERIOD)  # Cap the deadline in case the clock was wrong.
            result.append(replace(file, due=due, is_reported=is_reported))
    return sorted(result, key=lambda file: file.path)


class KeyCustody:
    """Persistent tracking of private key files. Write failures are logged rather than raised so that they do not abort
    a backup or a key replacement.
    """

    def __init__(self, state: Path) -> None:
        self._directory = StateDirectory(state).key_custody

    def files(self) -> list[KeyFile]:
        """Return the tracked key files."""
        found = []
        for name in self._names(_FILE):
            # Skip unreadable entries. A key file that still exists will be rediscovered.
            with contextlib.suppress(OSError, ValueError):
                stored = json.loads((self._directory / name).read_bytes())
                found.append(from_json(KeyFile, stored, ignores_unknown=True))
        return found

    def tested(self) -> frozenset[str]:
        """Return the IDs of the recipients whose private key has a tested copy."""
        return frozenset(name.removeprefix(_TESTED) for name in self._names(_TESTED))

    def remember_tested(self, recipients: Iterable[str]) -> None:
        """Record that copies of these recipients' private keys have successfully decrypted the backups."""
        for recipient in set(recipients) - self.tested():
            self._write(self._directory / f"{_TESTED}{recipient}", b"")

    def remember_new(
        self, paths: Iterable[Path], recipients: Iterable[str], now: datetime, *, is_replacement: bool = False
    ) -> None:
        """Start tracking new private key files.

        The operator normally gets a grace period to copy a new key off this host before a warning is raised. There is
        no grace period for a replacement key, because any saved copies of the old key can no longer decrypt the
        backups.
        """
        due = now if is_replacement else now + GRACE_PERIOD
        ids = tuple(sorted(set(recipients)))
        files = [
            KeyFile(path=os.path.realpath(path), due=due, is_reported=is_replacement, recipients=ids) for path in paths
        ]
        self.update((), files)

    def update(self, before: Collection[KeyFile], after: Collection[KeyFile]) -> None:
        """Persist the changes between the `before` and `after` lists of key files."""
        for file in after:
            if file not in before:
                self._write(self._path_of(file), json.dumps(to_json(file)).encode())
        remaining = {file.path for file in after}
        for file in before:
            if file.path not in remaining:
                with contextlib.suppress(OSError):
                    self._path_of(file).unlink()

    def summary(self, now: datetime) -> object:
        """Return a summary of the tracked private keys for detecting changes. It covers their paths, warnings, expired
        grace periods and tested copies.
        """
        return [(file.path, file.is_reported, now >= file.due) for file in self.files()], sorted(self.tested())

    def _names(self, prefix: str) -> list[str]:
        try:
            return sorted(path.name for path in file_status.glob(self._directory, f"{prefix}*"))
        except OSError:  # The state directory is readable only by root.
            return []

    def _path_of(self, file: KeyFile) -> Path:
        return self._directory / f"{_FILE}{hashlib.sha256(os.fsencode(file.path)).hexdigest()[:16]}"

    def _write(self, path: Path, content: bytes) -> None:
        try:
            rewrite(LocalDisk(), path, content, mode=0o600)
        except (errors.BackstayError, OSError) as problem:
            _log.info("could not update %s: %s", path, problem)
