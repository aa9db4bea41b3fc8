"""Poll a running etcd for namespaces and CRDs that have been deleted or recreated since the previous poll."""

import json
import logging
import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path

from backstay import errors
from backstay.durable import LocalDisk, rewrite
from backstay.durable.state_directory import StateDirectory
from backstay.history.last_backups import LastBackup, all_last_backups, last_regular
from backstay.policy.key_loss import PAUSE_SECONDS
from backstay.policy.retention.policy import EXTRA_KEPT
from backstay.text.typed_json import from_json, to_json
from backstay.text.values import Revision
lazy from backstay.backups.deletions.changes import Change, Changes
lazy from backstay.backups.deletions.contents import contents_in, contents_in_etcd, still_missing
lazy from backstay.backups.deletions.inventory import (
    LONG_AGO,
    Inventory,
    Item,
    decode_inventory,
    deleted_between,
    encode_inventory,
    present_header,
    read_inventory,
)
lazy from backstay.backups.deletions.log import MANY_KEYS, Deletion, DeletionLog, Fall
lazy from backstay.etcd.client import Client
lazy from backstay.formats.deletion_timestamp import deletion_time, field_managers, is_terminating
lazy from backstay.formats.mvcc import Record
lazy from backstay.history.fingerprint import KeyTable, is_counted, key_hash
lazy from backstay.repository.records import StoredRecord
lazy from backstay.sources.live import LiveSource
lazy from backstay.sources.selection import Selection

_log = logging.getLogger(__name__)

_MOST_COUNTED = 20
"""The maximum number of deletions per poll for which etcd is queried to count the affected objects. For any further
deletions, the count is taken from the last backup, because backing up the deleted data is more urgent than counting it.
"""
_AGE_OF_FALL = timedelta(days=2)
"""The age assumed for the deleted data when the key count drops sharply.

Extra (unscheduled) backups have a quota, part of which is reserved for deletions of old namespaces. The drop may
involve only objects owned by pods, so the age is kept low to prevent it from using up that reserve.
"""


class DeletionWatch:
    """Tracks one cluster's inventory of namespaces and CRDs and its deletion log on this host. Changes are kept in
    memory until `store` is called.
    """

    def __init__(self, state: Path, cluster: str) -> None:
        self._state = state
        self._cluster = cluster
        self._paths = StateDirectory(state).cluster(cluster)
        self.inventory = self._stored_inventory = _read(self._paths.inventory, decode_inventory)
        self.log = self._stored_log = read_log(state, cluster)
        if self.inventory is not None and self.inventory.revision == self.log.unchanged[0]:
            self.inventory = self.inventory._replace(revision=self.log.unchanged[1])
        self._changes = _changes_after(self.inventory)

    def add_archived(self, records: Sequence[StoredRecord]) -> None:
        """Add changes that the archiver has already read, so that the next poll does not have to read them again."""
        if (changes := self._changes) is not None:
            changes.add_archived(records)

    def scan(self, client: Client, now: datetime, last_backup: datetime | None, max_key_loss: float) -> None:
        """Read recent changes from etcd and update the inventory and the deletion log.

        `last_backup` is the time of the newest regular backup taken by any host. Errors from the etcd client are
        propagated.
        """
        before = self.inventory
        header = present_header(client)
        changes = None if self._changes is None else self._changes.up_to(client, header.revision)
        after = read_inventory(client, header, before, changes, now.timestamp())
        deletions = list(self.log.deletions)
        # The logged revisions belong to a different revision history.
        if before is None or before.since != after.since:
            deletions = [replace(deletion, needs_backup=False) for deletion in deletions]
            changes = None
        elif deleted := self._not_logged(deleted_between(before, after)):
            _log.info("deleted since revision %d: %d namespaces or CRDs", before.revision, len(deleted))
            new = list(self._with_contents(client, list(_dated(client, deleted, before.revision, now)), last_backup))
            deletions += self._marked_if_massive(new, last_backup, max_key_loss)
        fall, of_many_keys = (Fall(), []) if changes is None else self._follow_fall(changes, now, max_key_loss)
        followed = (
            _followed(client, one, after, changes) for one in (*deletions, *of_many_keys) if is_remembered(one, now)
        )
        self.log = replace(self.log, deletions=tuple(followed), fall=fall)
        self.inventory = after
        self._changes = _changes_after(after)

    def present(self, deletions: Iterable[Deletion]) -> list[Deletion]:
        """Return the current deletion log entries that correspond to `deletions`."""
        wanted = {(deletion.key, deletion.noticed) for deletion in deletions}
        return [deletion for deletion in self.log.deletions if (deletion.key, deletion.noticed) in wanted]

    def update(self, changed: Sequence[Deletion]) -> None:
        """Replace entries in the deletion log with the updated versions in `changed`."""
        new = {(deletion.key, deletion.noticed): deletion for deletion in changed}
        deletions = (new.get((deletion.key, deletion.noticed), deletion) for deletion in self.log.deletions)
        self.log = replace(self.log, deletions=tuple(deletions))

    def store(self) -> None:
        """Write the deletion log and the inventory of namespaces and CRDs to disk if they have changed. The caller must
        hold the run lock. Write errors are propagated.

        The log is written first so that no deletion is missed. If the process is killed between the two writes, the old
        inventory remains and the next poll detects the same deletions again.
        """
        inventory = self.inventory
        is_news = inventory is not None and _is_news(inventory, self._stored_inventory)
        if inventory is not None and self._stored_inventory is not None:
            first = inventory.revision if is_news else self._stored_inventory.revision
            self.log = replace(self.log, unchanged=(first, inventory.revision))
        self._store_log()
        if inventory is not None and is_news:
            rewrite(LocalDisk(), self._paths.inventory, encode_inventory(inventory), mode=0o600)
            self._stored_inventory = inventory

    def _store_log(self) -> None:
        """Write the deletion log. A write error is ignored if the only updates are the last checked revision and the
        current drop in the key count, because the next poll can recompute both from etcd.
        """
        if self.log == self._stored_log:
            return
        try:
            rewrite(LocalDisk(), self._paths.deletions, json.dumps(to_json(self.log)).encode(), mode=0o600)
        except errors.BackstayError:
            if self.log != replace(self._stored_log, fall=self.log.fall, unchanged=self.log.unchanged):
                raise
        else:
            self._stored_log = self.log

    def _follow_fall(
        self, changes: Sequence[Change], now: datetime, max_key_loss: float
    ) -> tuple[Fall, list[Deletion]]:
        """Apply `changes` to the current drop in the key count, and return the updated drop. If the drop has just
        exceeded the threshold for a mass deletion, also return a new entry for the deletion log.
        """
        before = self.log.fall
        steps = list(continue_fall(before, changes, now.timestamp()))
        fall = steps[-1][1] if steps else before
        if has_ended(before, fall, now.timestamp()):
            return Fall(), []
        allowed = self._allowed_loss(max_key_loss)
        crossed = next((at for at, step in steps if step.revision == fall.revision and step.keys > allowed), None)
        is_logged = any((one.key, one.revision) == (MANY_KEYS, fall.revision) for one in self.log.deletions)
        if crossed is None or fall.keys <= allowed or is_logged:
            return fall, []
        deletion = Deletion(
            key=MANY_KEYS,
            create_revision=0,
            created=(now - _AGE_OF_FALL).timestamp(),
            noticed=now.timestamp(),
            revision=fall.revision,
            massive_at=crossed,
            needs_backup=True,
        )
        return fall, [deletion]

    def _marked_if_massive(
        self, new: list[Deletion], last_backup: datetime | None, max_key_loss: float
    ) -> list[Deletion]:
        """Mark the new deletions as a mass deletion if too many objects in total have been deleted since the last
        backup.

        Namespaces that are deleted hours apart do not cause one large drop in the key count, so they are detected by
        this total instead.
        """
        since = LONG_AGO if last_backup is None else last_backup.timestamp()
        missing = sum(one.missing or 0 for one in (*self.log.deletions, *new) if one.noticed >= since)
        if missing <= self._allowed_loss(max_key_loss):
            return new
        return [replace(one, massive_at=one.revision + 1) if one.revision and one.missing else one for one in new]

    def _allowed_loss(self, max_key_loss: float) -> float:
        """Return the maximum number of keys that may be deleted, based on the key count of the last backup."""
        backup = self._last_backup()
        if backup is None or not backup.key_counts or max_key_loss >= 1:
            return math.inf
        return max_key_loss * backup.key_counts[-1].keys or math.inf

    def _not_logged(self, deleted: Mapping[str, Item]) -> dict[str, Item]:
        logged = {(one.key, one.create_revision) for one in self.log.deletions if not one.exists_again}
        return {key: item for key, item in deleted.items() if (key, item.create_revision) not in logged}

    def _with_contents(
        self, client: Client, deletions: Sequence[Deletion], last_backup: datetime | None
    ) -> Iterator[Deletion]:
        """Yield the deletions, recording for each namespace or CRD whether it was backed up and which objects it contained."""
        table = self._keys_of_last_backup()
        hashes = set(table.hashes)
        in_backup = contents_in(table, [one for one in deletions if key_hash(one.key.encode()) in hashes])
        for number, deletion in enumerate(sorted(deletions, key=lambda one: one.created)):
            # `creationTimestamp` is rounded down to whole seconds.
            is_older = last_backup is not None and deletion.created + 1 <= last_backup.timestamp()
            if deletion.key not in in_backup and not is_older:
                yield deletion
                continue
            contents = backed_up = in_backup.get(deletion.key) if table.folders else None
            # Without a deletion timestamp, the start of the deletion is uncertain, so the objects may already have been
            # deleted at the recorded revision.
            is_exact = deletion.time is not None or contents is None
            if deletion.revision is not None and is_exact and number < _MOST_COUNTED:
                with suppress(errors.RevisionCompacted):
                    contents = contents_in_etcd(client, deletion, deletion.revision)
            if backed_up is not None and backed_up.missing and contents is not None and not contents.missing:
                yield replace(deletion, was_backed_up=True, contents=backed_up, was_emptied=True)
            else:
                yield replace(deletion, was_backed_up=True, contents=contents)

    def _keys_of_last_backup(self) -> KeyTable:
        backup = self._last_backup()
        return (backup and backup.fingerprint().keys) or KeyTable()

    def _last_backup(self) -> LastBackup | None:
        own = [
            last_regular(backups) for backups in all_last_backups(self._state) if backups[-1].cluster == self._cluster
        ]
        return max(own, key=lambda backup: backup.time, default=None)


def read_log(state: Path, cluster: str) -> DeletionLog:
    """Return the deletion log saved by the previous run, or an empty log if it cannot be read."""
    return _read(StateDirectory(state).cluster(cluster).deletions, _decode_log) or DeletionLog()


def is_remembered(deletion: Deletion, now: datetime) -> bool:
    """Check whether a deletion should be kept in the deletion log."""
    is_current = deletion.is_held or now.timestamp() - deletion.noticed < EXTRA_KEPT.total_seconds()
    return is_current and (deletion.was_backed_up or deletion.needs_backup or deletion.saved is not None)


def _changes_after(inventory: Inventory | None) -> Changes | None:
    """Return a tracker for the changes after the inventory's revision, or None on the first poll or if etcd contains no
    Kubernetes data.
    """
    return Changes(inventory.revision) if inventory is not None and inventory.items else None


def _dated(client: Client, deleted: Mapping[str, Item], since: int, now: datetime) -> Iterator[Deletion]:
    """Yield a `Deletion` for each deleted key. The revision and time at which the deletion began are included if they
    can still be found in etcd's history after revision `since`.
    """
    source = LiveSource(client)
    compacted = source.compact_revision
    first_writes: dict[bytes, Record] = {}
    for directory in {key[: key.rindex("/") + 1] for key in deleted}:
        for record in source.records(Selection(prefix=directory.encode()), Revision(max(since, compacted) + 1)):
            # An encrypted object may also be terminating.
            if record.revision.tombstone or is_terminating(record.item) is not False:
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


def _followed(client: Client, deletion: Deletion, inventory: Inventory, changes: Sequence[Change] | None) -> Deletion:
    """Check the current state of a recorded deletion and return an updated copy. The copy shows which objects have been
    recreated, and whether etcd has compacted the revision that still has to be backed up.
    """
    if deletion.needs_backup and deletion.revision_to_save is not None:
        try:
            client.kv.range(b"\0", revision=deletion.revision_to_save, count_only=True)
        except errors.RevisionCompacted:
            deletion = replace(deletion, is_compacted=True)
    if deletion.is_back:
        return deletion
    was_compared = deletion.exists_again
    deletion = replace(deletion, exists_again=inventory.has_whole(deletion.key))
    if deletion.exists_again and not was_compared:
        deletion = replace(deletion, is_by_restore=_is_by_restore(client, deletion.key, inventory.items[deletion.key]))
    if deletion.exists_again and deletion.contents is not None:
        if was_compared and changes is not None:
            contents = deletion.contents.without({key_hash(change.key) for change in changes if change.version == 1})
        else:
            contents = still_missing(client, deletion.contents, inventory.revision)
        deletion = replace(deletion, contents=contents)
    has_backed_up = deletion.saved is not None and not deletion.saved.host and not deletion.saved.is_archived
    if deletion.is_back and (has_backed_up or deletion.is_held):
        # The objects have been restored, so request another backup. The newest backup does not contain them and may
        # have triggered the mass deletion warning.
        return replace(deletion, restored=inventory.revision, needs_backup=True, is_compacted=False, attempts=0)
    return deletion


def _is_by_restore(client: Client, key: str, item: Item) -> bool:
    """Check whether an object was created by `kube restore`, based on its field managers.

    The object's first version is checked, because the original field managers are put back in later versions.
    """
    try:
        first = client.kv.range(key.encode(), revision=item.create_revision).items
    except errors.RevisionCompacted:
        return False
    return any(manager.startswith("backstay") for found in first for manager in field_managers(found.value))


def _is_news(inventory: Inventory, stored: Inventory | None) -> bool:
    if stored is None:
        return bool(inventory.items)  # Do not create the file if etcd has no Kubernetes data.
    return inventory.since != stored.since or inventory.items != stored.items


def _decode_log(data: bytes) -> DeletionLog:
    return from_json(DeletionLog, json.loads(data), ignores_unknown=True)


def _read[Content](file: Path, decode: Callable[[bytes], Content]) -> Content | None:
    try:
        return decode(file.read_bytes())
    except FileNotFoundError:
        return None
    except (OSError, ValueError, TypeError, LookupError, AttributeError) as problem:
        _log.info("%s cannot be used: %s", file, problem)
        return None


def continue_fall(fall: Fall, changes: Iterable[Change], now: float) -> Iterable[tuple[int, Fall]]:
    """Track a drop in the number of keys, which may be the start of a mass deletion. For each creation or deletion of a
    key that `is_counted`, yield its revision and the updated drop.

    The drop is an estimate, because a change does not show which object owned a deleted key. It therefore only triggers
    a backup, in which `history.key_loss` then counts the keys.
    """
    for change in changes:
        if change.version > 1 or not is_counted(change.key, 0):
            continue
        if change.version == 1:
            fall = replace(fall, keys=max(0, fall.keys - 1))
        else:
            fall = Fall(revision=fall.revision if fall.keys else change.revision - 1, keys=fall.keys + 1, time=now)
        yield change.revision, fall


def has_ended(before: Fall, after: Fall, now: float) -> bool:
    """Check whether a drop in the key count has ended. It ends when the count recovers, or when the count has not
    fallen any further for `PAUSE_SECONDS`.
    """
    return not after.keys or (after.keys <= before.keys and now - before.time > PAUSE_SECONDS)
