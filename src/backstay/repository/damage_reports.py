"""Reports of corrupt repository files. A reader that finds one writes a report, so that the next backup does not depend
on the file and `status` lists it.

    damage/<name of the data file or slot>                       in the repository, if the reader has write access
    STATE/<repository>/damage/<name of the data file or slot>    on the reader's host
    STATE/<repository>/damage-verdicts                           JSON: this host's results from rereading the reported files

Reports are unsigned because a restore has no signing key, so they are only hints. A false report costs one full backup.
All other decisions rely on `is_damaged`, which reads the file itself.
"""

import hashlib
import json
import logging
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from datetime import datetime
from pathlib import Path

from backstay import errors
from backstay.blobs.interface import BlobStore
from backstay.blobs.local import LocalStore
from backstay.repository.object_names import DAMAGE_REPORTS
from backstay.runtime import file_status
lazy from backstay.durable import LocalDisk, rewrite

_log = logging.getLogger(__name__)


def stored_sha256(store: BlobStore, name: str, advance: Callable[[int], None] = lambda _: None) -> str | None:
    """Return the SHA-256 of a stored object, or None if it does not exist. Storage errors are propagated."""
    digest = hashlib.sha256()
    try:
        with closing(store.get(name)) as chunks:
            for chunk in chunks:
                digest.update(chunk)
                advance(len(chunk))
    except errors.BlobNotFound:
        return None
    return digest.hexdigest()


class DamageReports:
    """The corruption reports for the repository in `store`. `state` is this host's state directory for that repository."""

    def __init__(self, store: BlobStore, state: Path | None = None) -> None:
        self._store = store
        self._stores = [store]
        self._verdicts_file: Path | None = None
        if state is not None and file_status.is_dir(state):
            self._stores.append(LocalStore(state))
            self._verdicts_file = state / "damage-verdicts"

    def add(self, name: str) -> None:
        """Report a file as corrupt. Errors are suppressed so that they do not mask the reader's original error."""
        _log.info("reporting %s in %s as corrupt", name, self._store.location)
        self._forget_verdicts([name])
        for store in self._stores:
            with suppress(errors.BackstayError):
                store.put(DAMAGE_REPORTS + name, b"damaged\n", create_only=False)

    def remove(self, names: Iterable[str]) -> None:
        """Remove the reports for `names`. Failures are ignored because a leftover report is harmless."""
        names = list(names)
        self._forget_verdicts(names)
        for store in self._stores:
            for name in names:
                with suppress(errors.BackstayError):
                    store.delete(DAMAGE_REPORTS + name)

    def read(self) -> dict[str, datetime]:
        """Return the time of the latest report for each reported file. Storage errors are propagated."""
        reports = [blob for store in self._stores for blob in store.list(DAMAGE_REPORTS)]
        reports.sort(key=lambda blob: blob.modified)
        return {blob.name.removeprefix(DAMAGE_REPORTS): blob.modified for blob in reports}

    def is_damaged(self, name: str, sha256: str, reported: datetime | None = None) -> bool:
        """Check whether a file is missing or does not match `sha256`. The result is cached until the file changes or is
        reported again.
        """
        try:
            blob = self._store.stat(name)
        except errors.BlobNotFound:
            return True
        version = f"{self._store.location} {blob.size} {blob.modified} {reported}"
        verdicts = self._read_verdicts()
        if verdicts.get(name, ("", ""))[0] != version:
            verdicts[name] = (version, stored_sha256(self._store, name) or "")
            self._write_verdicts(verdicts)
        return verdicts[name][1] != sha256

    def _forget_verdicts(self, names: list[str]) -> None:
        verdicts = self._read_verdicts()
        if not verdicts.keys().isdisjoint(names):
            self._write_verdicts({name: verdicts[name] for name in verdicts.keys() - names})

    def _read_verdicts(self) -> dict[str, tuple[str, str]]:
        """Return the cached version and SHA-256 of each file that has been checked."""
        if self._verdicts_file is None:
            return {}
        try:
            stored = json.loads(self._verdicts_file.read_bytes())
            return {name: (version, sha256) for name, (version, sha256) in stored.items()}
        except OSError, ValueError, TypeError, AttributeError:
            return {}

    def _write_verdicts(self, verdicts: dict[str, tuple[str, str]]) -> None:
        if self._verdicts_file is not None:
            with suppress(errors.BackstayError, OSError):  # The file is only a cache, so write errors can be ignored.
                rewrite(LocalDisk(), self._verdicts_file, json.dumps(verdicts).encode(), mode=0o600)
