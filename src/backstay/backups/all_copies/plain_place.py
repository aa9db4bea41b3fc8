"""The `Place` implementation for a directory or bucket of plain backup files."""

import os
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cached_property
from pathlib import Path

from backstay import errors
from backstay.backups.all_copies.backups import BackupCopy, State
from backstay.backups.all_copies.place import ArchivedChanges, Rules, end_of_locks, kept_backups
from backstay.backups.plain.destination import Destination, Held, examine, flaw_of_bytes, uncompared_files
from backstay.backups.plain.file_names import HOLD_SUFFIX, PREFIX, RELEASE_SUFFIX
from backstay.backups.plain.gaps import gap_findings
from backstay.backups.plain.holds import read_hold
from backstay.backups.plain.notes import Notes
from backstay.backups.plain.origin import Origin
from backstay.backups.plain.vanished_backups import vanished_findings
from backstay.backups.retention.confirmed_marks import confirm_marks, confirmed_marks
from backstay.durable import LocalDisk
from backstay.errors.findings import Finding
from backstay.history.last_backups import LastBackups
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.policy.plain_retention import Retention
from backstay.policy.retention.forecast import expiry_of_files
from backstay.policy.retention.policy import GRACE
from backstay.repository.notes.tags import EXTRA_TAG
from backstay.repository.retention.holds import Hold, HoldRelease, held_backups
from backstay.telemetry import Progress


@dataclass(frozen=True, kw_only=True)
class PlainPlace:
    """An open destination for plain snapshot files. Files that belong to clusters not listed in backstay.toml are
    ignored, because no scheduled run on this host would delete them.
    """

    name: str
    destination: Destination
    state_directory: Path
    rules: Callable[[str], Rules[Retention] | None]
    now: datetime

    @cached_property
    def _files(self) -> dict[str, Held]:
        files = sorted(examine(self.destination).backups, key=lambda held: held.file.name)
        clusters = set(filter(self.rules, {held.origin.name for held in files}))
        return {held.file.name: held for held in files if held.origin.name in clusters}

    def _notes(self) -> Notes:
        return Notes(self.destination.store)

    def _last_backups(self, cluster: str) -> LastBackups:
        return LastBackups(self.state_directory, cluster, self.destination.store.location, LocalDisk())

    def require_present(self, clusters: Iterable[str]) -> None:
        """Raise `StorageAbsent` if the destination is empty but used to contain backups of `clusters`. They may not
        have been deleted, because the disk or network share may just not be mounted.
        """
        store = self.destination.store
        names = [blob.name for blob in store.list(PREFIX)]
        if any(vanished_findings(self.name, names, self._last_backups(cluster)) for cluster in clusters):
            raise errors.StorageAbsent(
                "none of the backups stored by this host were found",
                where=store.location,
                why="the disk or network share may not be mounted",
                next_step="mount the disk or network share; if you removed the backup files intentionally, take a new backup",
            )

    def copies(self) -> list[BackupCopy]:
        notes = self._notes()
        tags = notes.tags()
        confirmed = confirmed_marks(self.state_directory)
        marked = {name for name, mark in notes.marks().items() if mark.confirmation in confirmed}
        return [
            BackupCopy(
                place=self.name,
                id=name,
                cluster=held.origin.name,
                time=held.file.saved if held.record is None else held.record.saved,
                state=State.MARKED if name in marked else State.KEPT,
                size=0 if held.record is None else held.record.size,
                revision=held.file.revision,
                tags=(*([EXTRA_TAG] if held.file.is_extra else []), *tags.get(name, ())),
                assessment=held.file.assessment,
                is_extra=held.file.is_extra,
                has_failed=not held.file.good,
            )
            for name, held in self._files.items()
        ]

    def size(self) -> int:
        return sum(blob.size for blob in self.destination.store.list(PREFIX))

    def add_tag(self, copy: BackupCopy, tag: str) -> None:
        self._notes().add_tag(copy.id, tag)

    def holds(self) -> Sequence[Hold]:
        """Return all retention holds, oldest first. A `NAME.hold` file uses its file name as the hold ID."""
        holds = self._notes().holds()
        for name, held in self._files.items():
            if held.file.is_held:
                file = read_hold(self.destination, name)
                holds.append(
                    Hold(name + HOLD_SUFFIX, held.file.saved, file.reason, None, (name,), break_kind=file.kind)
                )
        return sorted(holds, key=lambda hold: hold.time)

    def add_hold(self, copy: BackupCopy, hold: Hold) -> Hold:
        stored = replace(hold, points=(copy.id,))
        self._notes().add_hold(stored)
        return stored

    def protect_holds(self) -> Sequence[Finding]:
        return ()

    def release_hold(self, hold: Hold, reason: str) -> Hold:
        if hold.id.endswith(HOLD_SUFFIX):
            self.destination.store.delete(hold.id)
        else:
            self._notes().remove_hold(hold)
        return replace(hold, release=HoldRelease(self.now, reason, "", self.now))

    def uncompared(self) -> Collection[str]:
        holdings = examine(self.destination)
        return uncompared_files(holdings.backups, holdings.released)

    def release_backup(self, copy: BackupCopy, reason: str) -> None:
        self.destination.store.put(copy.id + RELEASE_SUFFIX, f"{reason}\n".encode())

    def require_may_delete(self) -> None:
        """Do nothing. Plain files are not signed, so only the storage credentials restrict deletion."""

    def before_losses(self, cluster: str) -> Collection[str]:
        rules = self.rules(cluster)
        limit = MAX_KEY_LOSS if rules is None else rules.max_key_loss
        origin = Origin(name=cluster)
        remembered = self._last_backups(cluster).read()
        return kept_backups(gap_findings(examine(self.destination, origin), self.name, origin, remembered, limit))

    def locked_until(self, copy: BackupCopy) -> datetime | None:
        return end_of_locks(self.destination.store, [copy.id])

    def is_intact(self, copy: BackupCopy, progress: Progress) -> bool:
        record = self._files[copy.id].record
        progress.begin("reading a later backup", None)
        return record is not None and not flaw_of_bytes(self.destination.store, record)

    def built_on(self, copy: BackupCopy) -> Collection[str]:
        return ()

    def archived_changes(self, cluster: str, without: Collection[str]) -> ArchivedChanges | None:
        return None

    def expected_end(self, ids: Collection[str], cluster: str, without: Collection[str]) -> datetime | None:
        rules = self.rules(cluster)
        if rules is None or not held_backups(self.holds(), self.now).isdisjoint(ids):
            return None
        examined = examine(self.destination, Origin(name=cluster)).backups
        files = [held.file for held in examined if held.file.name not in without]
        expired = expiry_of_files(ids, files, rules.retention, rules.next_backup, self.now)
        # Scheduled runs start slightly late, so report the next run after the expiry time instead of the expiry time
        # itself.
        return None if expired is None else rules.next_backup(expired)

    def other_hosts(self, cluster: str) -> Sequence[str]:
        """Return an empty sequence, because other hosts do not warn when this host marks a plain snapshot file for deletion."""
        return ()

    def is_swept_by_runs(self, cluster: str) -> bool:
        return True

    def mark(self, copies: Sequence[BackupCopy]) -> datetime:
        notes = self._notes()
        for copy in copies:
            notes.add_mark(copy.id, os.urandom(8).hex())
        stored = self._notes().marks()
        marks = [stored[copy.id] for copy in copies]
        confirm_marks(self.state_directory, (mark.confirmation for mark in marks))
        return min(mark.time for mark in marks) + GRACE

    def recallable(self) -> Collection[str]:
        return self._notes().marks().keys()

    def unmark(self, copies: Sequence[BackupCopy], reason: str) -> None:
        notes = self._notes()
        for copy in copies:
            notes.remove_mark(copy.id)
