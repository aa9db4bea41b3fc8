"""Reports of damaged files. A reader leaves one, so that the next backup does not build on the file, and `status` names it.

    damage/<name of the run or slot>                         in the repository, if the reader may write
    STATE/<repository>/damage/<name of the run or slot>      on the reader's host
    STATE/<repository>/damage-verdicts                       JSON: what this host found when it read the reported files again

A restore has no signing key, so reports are not signed, and prove nothing. A false report costs one full backup. Everything else
relies on `is_damaged`, which reads the file itself.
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
    """The SHA-256 of an object; None if it does not exist. Raises the errors of the storage."""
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
    """The reports about the repository in `store`. `state` is this host's directory for that repository."""

    def __init__(self, store: BlobStore, state: Path | None = None) -> None:
        self._store = store
        self._stores = [store]
        self._verdicts_file: Path | None = None
        if state is not None and file_status.is_dir(state):
            self._stores.append(LocalStore(state))
            self._verdicts_file = state / "damage-verdicts"

    def add(self, name: str) -> None:
        """Report a file. Raises nothing, so that the reader's own error reaches the user."""
        _log.info("reporting %s in %s as corrupt", name, self._store.location)
        self._forget_verdicts([name])
        for store in self._stores:
            with suppress(errors.BackstayError):
                store.put(DAMAGE_REPORTS + name, b"damaged\n", create_only=False)

    def remove(self, names: Iterable[str]) -> None:
        """Remove reports. One that the storage does not delete is harmless."""
        names = list(names)
        self._forget_verdicts(names)
        for store in self._stores:
            for name in names:
                with suppress(errors.BackstayError):
                    store.delete(DAMAGE_REPORTS + name)

    def read(self) -> dict[str, datetime]:
        """The time of the last report, by the name of the reported file. Raises the errors of the storage."""
        reports = [blob for store in self._stores for blob in store.list(DAMAGE_REPORTS)]
        reports.sort(key=lambda blob: blob.modified)
        return {blob.name.removeprefix(DAMAGE_REPORTS): blob.modified for blob in reports}

    def is_damaged(self, name: str, sha256: str, reported: datetime | None = None) -> bool:
        """Whether a file is missing, or has another hash. It is read once, and again after a change or a new report."""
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
        """The version and the SHA-256 of each file that was read."""
        if self._verdicts_file is None:
            return {}
        try:
            stored = json.loads(self._verdicts_file.read_bytes())
            return {name: (version, sha256) for name, (version, sha256) in stored.items()}
        except OSError, ValueError, TypeError, AttributeError:
            return {}

    def _write_verdicts(self, verdicts: dict[str, tuple[str, str]]) -> None:
        if self._verdicts_file is not None:
            with suppress(errors.BackstayError, OSError):  # it is only a cache
                rewrite(LocalDisk(), self._verdicts_file, json.dumps(verdicts).encode(), mode=0o600)
