"""Ensures that the API server can decrypt the data that a rollback restores. The encryption keys for that data may have
been rotated out since the recovery.

Before the rollback starts, the keys are written to the file that the API server will use afterwards. An interrupted
rollback can therefore be resumed without access to a backup.
"""

import logging
import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain
from pathlib import Path

from backstay.backups.companions.host_keys import HostKeys
from backstay.durable import Disk, rewrite
from backstay.errors import BackstayError
from backstay.host.discovery import HostFiles
from backstay.kube.encryption.readability import check_store
from backstay.recover.host.encryption_keys import KeyPlan, plan_keys
from backstay.recover.host.new_host import copy_file, replaced_file
from backstay.recover.host.plan import HostPlan
from backstay.recover.rollback import open_old_data
from backstay.runtime import file_status

_log = logging.getLogger(__name__)
_BEFORE_ROLLBACK = "before-rollback"


class RollbackKeyFile:
    """The EncryptionConfiguration that this host will use after a rollback. `journals` are the directories of the plans
    being rolled back.
    """

    def __init__(self, files: HostFiles, journals: Sequence[Path]) -> None:
        self._files = files
        self._journals = journals

    def read(self, present: HostKeys) -> HostKeys:
        """Return the encryption keys that the host will have after the rollback. If the rollback does not replace the
        key file, these are the current keys (`present`).
        """
        kept = self._kept(present.path) if present.path else None
        return present if kept is None else replace(present, text=kept.read_text(errors="replace"))

    def write(self, keys: KeyPlan, disk: Disk) -> None:
        """Write the planned EncryptionConfiguration, if any, and save the previous file next to the journal."""
        if not keys.text:
            return
        file = self._kept(keys.path) or self._files.readable_path(keys.path).resolve()
        former = HostFiles(self._journals[0] / _BEFORE_ROLLBACK).path(keys.path)
        if file_status.exists(file) and not file_status.exists(former):
            copy_file(file, former, disk)
        rewrite(disk, file, keys.text.encode(), mode=0o600)

    def _kept(self, path: str) -> Path | None:
        behind_links = "/" + os.path.relpath(self._files.readable_path(path).resolve(), self._files.root.resolve())
        copies = (replaced_file(behind_links, directory) for directory in self._journals)
        return next(filter(file_status.is_file, copies), None)


def plan_old_keys(
    plan: HostPlan, hosts: Mapping[str, HostKeys], saved: Callable[[], Iterable[str]]
) -> dict[str, KeyPlan] | None:
    """Plan the encryption keys needed to roll back a finished recovery (`plan`). Each of `hosts` must be able to read
    the data from before the recovery. Returns None if that data is missing or corrupt.
    """
    texts = [keys.text for keys in hosts.values()]
    try:
        with open_old_data(plan) as store:
            check = partial(check_store, store)
            plans = {keys: plan_keys(keys, check, chain(texts, _readable(saved))) for keys in set(hosts.values())}
    except BackstayError as problem:
        _log.info("cannot determine the encryption keys of the old data: %s", problem)
        return None
    return {name: plans[keys] for name, keys in hosts.items()}


def unchecked(host: HostKeys) -> KeyPlan:
    """Return the encryption key plan to use when the old data cannot be read."""
    notice = f"the old data is missing or corrupt, so backstay cannot check whether {host.path} decrypts it"
    return KeyPlan(notices=(notice,) if host.path else ())


def _readable(saved: Callable[[], Iterable[str]]) -> Iterable[str]:
    """Yield the encryption configurations saved in backups, ignoring errors so that an unreadable backup is reported as
    a missing key and not as corrupt data.
    """
    try:
        yield from saved()
    except BackstayError as problem:
        _log.info("no further encryption keys were found in the backups: %s", problem)
