"""Gives an API server the keys of the data that a rollback puts back. They may have been rotated away since the recovery.

The keys go into the file that will be in force afterwards, before the rollback begins. So an interrupted one needs no backup.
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
    """The EncryptionConfiguration of this host after a rollback. `journals` are the directories of the plans that are undone."""

    def __init__(self, files: HostFiles, journals: Sequence[Path]) -> None:
        self._files = files
        self._journals = journals

    def read(self, present: HostKeys) -> HostKeys:
        """The keys that the rollback puts back, or else the `present` ones."""
        kept = self._kept(present.path) if present.path else None
        return present if kept is None else replace(present, text=kept.read_text(errors="replace"))

    def write(self, keys: KeyPlan, disk: Disk) -> None:
        """Store the planned text, if there is one, and keep the former file beside the journal."""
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
    """What each of `hosts` needs to read the old data of a finished `plan`. None if that data is missing or damaged."""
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
    """The plan if no old data could be read."""
    notice = f"the old data is missing or corrupt, so backstay cannot check whether {host.path} decrypts it"
    return KeyPlan(notices=(notice,) if host.path else ())


def _readable(saved: Callable[[], Iterable[str]]) -> Iterable[str]:
    """An error of the backups must leave the key missing, and not look like damaged data."""
    try:
        yield from saved()
    except BackstayError as problem:
        _log.info("no further encryption keys were found in the backups: %s", problem)
