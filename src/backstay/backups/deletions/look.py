"""One look at a running etcd: which namespaces and definitions were deleted since the last one, and which are back."""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import TypeVar

from backstay import errors
from backstay.backups.deletions.contents import contents_in, contents_in_etcd, still_missing
from backstay.backups.deletions.inventory import (
    Inventory,
    Item,
    decode_inventory,
    deleted_between,
    encode_inventory,
    read_inventory,
)
from backstay.backups.deletions.log import Deletion, DeletionLog
from backstay.durable import LocalDisk, rewrite
from backstay.durable.state_directory import StateDirectory
from backstay.etcd.client import Client
from backstay.formats.deletion_timestamp import deletion_time, is_terminating
from backstay.formats.mvcc import Record
from backstay.history.fingerprint import KeyTable, key_hash
from backstay.history.last_backups import all_last_backups, last_regular
from backstay.policy.retention.policy import EXTRA_KEPT
from backstay.text.typed_json import from_json, to_json
from backstay.text.values import Revision

_log = logging.getLogger(__name__)
Content = TypeVar("Content")

_MOST_COUNTED = 20
"""For so many deletions, one look counts the objects in etcd. The others get the count of the last backup: saving is urgent."""
_REVISIONS_BEHIND = 10_000
"""An unchanged inventory is stored again after so many revisions, so that no look reads the same changed values for ever."""


class DeletionWatch:
    """The `inventory` and the `log` of one cluster on this host. They change only in memory until `store` is called."""

    def __init__(self, state: Path, cluster: str) -> None:
        self._state = state
        self._cluster = cluster
        self._paths = StateDirectory(state).cluster(cluster)
        self.inventory = self._stored_inventory = _read(self._paths.inventory, decode_inventory)
        self.log = self._stored_log = _read(self._paths.deletions, _decode_log) or DeletionLog()

    def look(self, client: Client, now: datetime, last_backup: datetime | None) -> None:
        """Compare etcd with the inventory. `last_backup` is the newest scheduled one of any host. Raises the client's errors."""
        before = self.inventory
        after = read_inventory(client, before, now.timestamp())
        deletions = list(self.log.deletions)
        if before is None or before.since != after.since:  # their revisions belong to another history
            deletions = [replace(deletion, needs_backup=False) for deletion in deletions]
        elif deleted := self._not_logged(deleted_between(before, after)):
            _log.info("deleted since revision %d: %d namespaces or definitions", before.revision, len(deleted))
            deletions += self._with_contents(client, list(_dated(client, deleted, before.revision, now)), last_backup)
        followed = (_followed(client, deletion, after) for deletion in deletions if is_remembered(deletion, now))
        self.log = replace(self.log, deletions=tuple(followed))
        self.inventory = after

    def update(self, changed: Sequence[Deletion]) -> None:
        """Replace the deletions of the log by their `changed` versions."""
        new = {(deletion.key, deletion.noticed): deletion for deletion in changed}
        deletions = (new.get((deletion.key, deletion.noticed), deletion) for deletion in self.log.deletions)
        self.log = replace(self.log, deletions=tuple(deletions))

    def store(self) -> None:
        """Write what has changed. Call this with the lock of the run. Raises the errors of writing.

        The log comes first: after a kill between the two files, the next look finds the same deletions again.
        """
        if self.log != self._stored_log:
            rewrite(LocalDisk(), self._paths.deletions, json.dumps(to_json(self.log)).encode(), mode=0o600)
            self._stored_log = self.log
        if self.inventory is not None and _is_news(self.inventory, self._stored_inventory):
            rewrite(LocalDisk(), self._paths.inventory, encode_inventory(self.inventory), mode=0o600)
            self._stored_inventory = self.inventory

    def _not_logged(self, deleted: Mapping[str, Item]) -> dict[str, Item]:
        logged = {(one.key, one.create_revision) for one in self.log.deletions if not one.exists_again}
        return {key: item for key, item in deleted.items() if (key, item.create_revision) not in logged}

    def _with_contents(
        self, client: Client, deletions: Sequence[Deletion], last_backup: datetime | None
    ) -> Iterator[Deletion]:
        """Find out which of them a backup had, and what was in those."""
        table = self._keys_of_last_backup()
        hashes = set(table.hashes)
        in_backup = contents_in(table, [one for one in deletions if key_hash(one.key.encode()) in hashes])
        for number, deletion in enumerate(sorted(deletions, key=lambda one: one.created)):
            # A creationTimestamp is rounded down to a second.
            is_older = last_backup is not None and deletion.created + 1 <= last_backup.timestamp()
            if deletion.key not in in_backup and not is_older:
                yield deletion
                continue
            contents = backed_up = in_backup.get(deletion.key) if table.folders else None
            # Without the mark of a beginning, the objects may have gone before that revision.
            is_exact = deletion.time is not None or contents is None
            if deletion.revision is not None and is_exact and number < _MOST_COUNTED:
                with suppress(errors.RevisionCompacted):
                    contents = contents_in_etcd(client, deletion, deletion.revision)
            if backed_up is not None and backed_up.missing and contents is not None and not contents.missing:
                yield replace(deletion, was_backed_up=True, contents=backed_up, was_emptied=True)
            else:
                yield replace(deletion, was_backed_up=True, contents=contents)

    def _keys_of_last_backup(self) -> KeyTable:
        own = [
            last_regular(backups) for backups in all_last_backups(self._state) if backups[-1].cluster == self._cluster
        ]
        if not own:
            return KeyTable()
        return max(own, key=lambda backup: backup.time).fingerprint().keys or KeyTable()


def is_remembered(deletion: Deletion, now: datetime) -> bool:
    """Whether a deletion stays in the log."""
    is_recent = now.timestamp() - deletion.noticed < EXTRA_KEPT.total_seconds()
    return is_recent and (deletion.was_backed_up or deletion.needs_backup or deletion.saved is not None)


def _dated(client: Client, deleted: Mapping[str, Item], since: int, now: datetime) -> Iterator[Deletion]:
    """The deletions, each with its beginning if etcd's history after the revision `since` has that."""
    from backstay.sources.live import LiveSource
    from backstay.sources.selection import Selection

    source = LiveSource(client)
    compacted = source.compact_revision
    first_writes: dict[bytes, Record] = {}
    for directory in {key[: key.rindex("/") + 1] for key in deleted}:
        for record in source.records(Selection(prefix=directory.encode()), Revision(max(since, compacted) + 1)):
            if record.revision.tombstone or is_terminating(record.item) is not False:  # an encrypted one may be
                first_writes.setdefault(record.item.key, record)
    for key, item in deleted.items():
        deletion = Deletion(
            key=key, create_revision=item.create_revision, created=item.created, noticed=now.timestamp()
        )
        if (first := first_writes.get(key.encode())) is not None:
            revision = Revision(first.revision.main - 1)
            last = source.get(key.encode(), revision)
            if last is not None and last.create_revision == item.create_revision and not is_terminating(last):
                deletion = replace(deletion, revision=revision, time=deletion_time(first.item.value), needs_backup=True)
        yield deletion


def _followed(client: Client, deletion: Deletion, inventory: Inventory) -> Deletion:
    """`deletion` with what has come back, and with what etcd has forgotten."""
    if deletion.needs_backup and deletion.revision_to_save is not None:
        try:
            client.kv.range(deletion.key.encode(), revision=deletion.revision_to_save, count_only=True)
        except errors.RevisionCompacted:
            deletion = replace(deletion, is_compacted=True)
    if deletion.is_back:
        return deletion
    deletion = replace(deletion, exists_again=inventory.has_whole(deletion.key))
    if deletion.exists_again and deletion.contents is not None:
        deletion = replace(deletion, contents=still_missing(client, deletion.contents, inventory.revision))
    if deletion.is_back and deletion.saved is not None and not deletion.saved.host:
        # The newest backup lacks these objects, and may have begun the warning about a mass deletion.
        return replace(deletion, restored=inventory.revision, needs_backup=True, is_compacted=False, attempts=0)
    return deletion


def _is_news(inventory: Inventory, stored: Inventory | None) -> bool:
    if stored is None:
        return bool(inventory.items)  # an etcd without Kubernetes gets no file
    is_behind = inventory.revision - stored.revision > _REVISIONS_BEHIND
    return is_behind or inventory.since != stored.since or inventory.items != stored.items


def _decode_log(data: bytes) -> DeletionLog:
    return from_json(DeletionLog, json.loads(data), ignores_unknown=True)


def _read(file: Path, decode: Callable[[bytes], Content]) -> Content | None:
    try:
        return decode(file.read_bytes())
    except FileNotFoundError:
        return None
    except (OSError, ValueError, TypeError, LookupError, AttributeError) as problem:
        _log.info("%s cannot be used: %s", file, problem)
        return None
