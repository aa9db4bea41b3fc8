"""A backup destination that stores plain files in the format of `snapshot rotate`: timestamped, compressed and
encrypted, each with a `.json` metadata file.

Restoring the files needs only age (or gpg), zstd and etcdutl. Backups are deleted after the tier's retention period,
but the last valid backup is always kept. Several clusters can share a location because the metadata identifies each
backup's cluster.
"""

from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from pathlib import Path

from backstay import errors
from backstay.backups.agent.destination import CheckResult, CopyState, ExtraBackup, MaintenanceResult, Stored
from backstay.backups.assessment.checks import assess
from backstay.backups.assessment.last_report import save_report
from backstay.backups.create.settings import BackupSettings
from backstay.backups.plain.compress_encrypt import Sealing
from backstay.backups.plain.destination import Destination, counts_for_schedule, examine, flaw_of_bytes, origin_at
from backstay.backups.plain.file_names import PREFIX, free_time, parse_name, record_name
from backstay.backups.plain.origin import Origin
from backstay.backups.room.spare_room import require_spare_room_for_file
from backstay.durable import Disk
from backstay.errors.findings import Finding
from backstay.findings.backups import PLAIN_COPY_BAD
from backstay.findings.repositories import DELETION_REFUSED
from backstay.history.key_loss import KeyCount
from backstay.history.last_backups import LastBackup, LastBackups
from backstay.policy.plain_retention import Retention, Whose
from backstay.policy.three_two_one import CopyStorage
from backstay.telemetry import SilentProgress
lazy from backstay.backups.agent.plain_state import INTACT, plain_state
lazy from backstay.backups.create.live_snapshot import ReadCluster
lazy from backstay.backups.plain.breaks import SavedState, compare_renamed
lazy from backstay.backups.plain.cleanup import clean
lazy from backstay.backups.plain.holds import held_file_findings
lazy from backstay.backups.plain.ledger import PlainLedger
lazy from backstay.backups.plain.store import plain_breaks, store_parcel
lazy from backstay.backups.plain.upload import pack
lazy from backstay.backups.retention.confirmed_marks import confirmed_marks
lazy from backstay.durable.nameless_file import NamelessFile
lazy from backstay.history.holds import warnings_among
lazy from backstay.snapshot.members import members_of

_MAX_SCANNED = 100
"""The maximum number of metadata files to read when searching for a recent backup from another host."""


@dataclass(frozen=True, slots=True)
class PlainCopy:
    """A configured plain-file destination. `opened` returns a context manager that opens its storage."""

    name: str
    place: CopyStorage
    retention: Retention
    sealing: Callable[[], Sealing]
    """A callback that loads the encryption recipients. Loading is deferred so that a missing recipient fails only this
    destination.
    """
    within: timedelta
    opened: Callable[[], AbstractContextManager[Destination]]
    disk: Disk
    settings: BackupSettings
    state_directory: Path | None = None

    @contextmanager
    def open(self) -> Iterator[OpenPlainCopy]:
        """Open the destination. Storage errors are propagated."""
        with self.opened() as destination:
            yield OpenPlainCopy(self, destination)

    open_for_maintenance = open


class OpenPlainCopy:
    """An open destination that stores backups as plain files."""

    def __init__(self, copy: PlainCopy, destination: Destination) -> None:
        self._copy = copy
        self._destination = destination
        self._names = [blob.name for blob in destination.store.list(PREFIX)]
        self._cluster = Origin(name=copy.settings.cluster)
        self._arrived = ""

    def newest(self, now: datetime) -> datetime | None:
        """Return the time of the cluster's newest backup that counts towards the schedule.

        Backups that may belong to another cluster are ignored, because they could make this cluster appear up to date
        and stop its backups. Returns None while a possible data loss is unresolved, because etcd's revision history may
        then have diverged from the newest backup.
        """
        if warnings_among(self.breaks()):
            return None
        if own := self._remembered():
            self._cluster = replace(self._cluster, cluster=origin_at(self._destination, own[-1].name).cluster)
        for name, saved, whose in self._recorded_backups(now, _MAX_SCANNED):
            if whose is Whose.OWN and counts_for_schedule(self._destination, name):
                return saved
        return None

    def extra_backups(self, since: datetime) -> list[ExtraBackup]:
        """Return the extra backups taken at or after `since`, oldest first."""
        files = (held.file for held in examine(self._destination, self._cluster).backups)
        return [
            ExtraBackup(name=file.name, time=file.saved, revision=file.revision or 0)
            for file in sorted(files, key=lambda file: file.saved)
            if file.is_extra and file.whose is Whose.OWN and file.saved >= since
        ]

    def store(self, source: ReadCluster, taken: datetime, *, is_extra: bool = False) -> Stored:
        with NamelessFile(source.scratch) as sealed:
            return self._store(source, taken, sealed, is_extra=is_extra)

    def _store(self, source: ReadCluster, taken: datetime, sealed: NamelessFile, *, is_extra: bool) -> Stored:
        copy = self._copy
        with source.open() as store:
            companions, assessment, assessed = assess(source, store, copy.settings)
        if assessment.is_stale and (same := self._stale_file_at(source.saved.revision)):
            return Stored(same, 0, note="the etcd member has no newer data", findings=assessed.findings)
        parcel = pack(
            source.saved,
            sealed,
            free_time(taken, self._names),
            copy.sealing(),
            progress=SilentProgress(),
            cluster_name=copy.settings.cluster,
            assessment=assessment,
            companions=companions,
            is_extra=is_extra,
        )
        self._cluster = parcel.cluster
        if is_extra:
            self._require_spare_room(parcel.record.size)
        with source.open() as store:
            saved = SavedState(
                fingerprint=source.computing.fingerprint(store),
                members=members_of(store),
                state_directory=copy.state_directory,
                max_key_loss=copy.settings.max_key_loss,
                endpoint=source.saved.endpoint,
                counts_elsewhere=copy.settings.counts_elsewhere,
            )
        stored = store_parcel(
            self._destination,
            parcel,
            saved,
            name=copy.name,
            files=self._names,
            now=taken,
            retention=copy.retention,
            disk=copy.disk,
        )
        self._arrived = parcel.record.file
        save_report(copy.settings.report_file, assessed, self._arrived)
        if stored.failure is not None:
            raise stored.failure
        for former in self._under_former_names():
            compare_renamed(self._destination, former, saved)
        losses = copy.settings.settle_accepted((*self._former_breaks(), *stored.breaks, *stored.gaps))
        return Stored(
            parcel.record.file,
            parcel.record.size,
            findings=(*losses, *assessed.findings, *stored.vanished),
            needs_check=bool(stored.vanished),
            is_break=stored.is_break,
        )

    def _require_spare_room(self, size: int) -> None:
        if (directory := self._destination.directory) is not None:
            extra = {held.file.name for held in examine(self._destination).backups if held.file.is_extra}
            locations = self._copy.settings.locations
            require_spare_room_for_file(directory, size, self._copy.retention, extra=extra, configured=locations)

    def _stale_file_at(self, revision: int) -> str:
        """Return the name of the last backup if it already contains stale (possibly outdated) data at the same
        `revision`, or an empty string otherwise.

        A stale backup is retried often, and storing the same data on every retry would fill the storage.
        """
        own = (held.file for held in examine(self._destination, self._cluster).backups if held.file.whose is Whose.OWN)
        last = max(own, key=lambda file: file.name, default=None)
        return last.name if last is not None and last.assessment.is_stale and last.revision == revision else ""

    def breaks(self) -> tuple[Finding, ...]:
        """Return findings for the history breaks that the operator has not yet resolved."""
        own = plain_breaks(self._destination, self._copy.name, self._cluster, self._last_backups())
        return (*self._former_breaks(), *own)

    def released(self) -> Collection[str]:
        """Return the names of the backups whose data the operator no longer needs."""
        return PlainLedger(self._destination, self._cluster).accepted()

    def check_and_mark(self, now: datetime, last: datetime | None) -> CheckResult:
        """Verify the SHA-256 checksums of the backups that are due for a check, and delete expired backups."""
        check = self._read_back(now, last)
        state = self._copy.state_directory
        confirmed = () if state is None else confirmed_marks(state)
        cleanup = clean(
            self._destination, now, self._copy.retention, self._cluster, arrived=self._arrived, confirmed=confirmed
        )
        if isinstance(cleanup.failure, errors.StorageDenied):
            refused = DELETION_REFUSED.at(self._copy.name, f"expired backups could not be deleted: {cleanup.failure}")
            check = replace(check, findings=(*check.findings, refused))
        elif cleanup.failure is not None:
            raise cleanup.failure
        return replace(check, removed=len(cleanup.removed))

    def maintain(self, now: datetime, *, rebuild: bool, within: timedelta) -> MaintenanceResult:
        """Verify the checksums of the backups that are due. No deeper verification is done because maintenance does not
        decrypt plain files.
        """
        return MaintenanceResult(check=self._read_back(now, None), merged=0, swept=0, freed_bytes=0)

    def state(self, now: datetime) -> CopyState:
        holdings = examine(self._destination, self._cluster)
        return plain_state(
            holdings,
            self._copy.name,
            self._cluster,
            now,
            breaks=self.breaks(),
            remembered=self._remembered(),
            max_key_loss=self._copy.settings.max_key_loss,
        )

    def key_counts(self, since: datetime) -> list[KeyCount]:
        """Return the etcd key counts of the backups taken after `since`."""
        return list(PlainLedger(self._destination, self._cluster).counts_since(since))

    def _last_backups(self) -> LastBackups | None:
        copy = self._copy
        if copy.state_directory is None:
            return None
        return LastBackups(copy.state_directory, copy.settings.cluster, self._destination.store.location, copy.disk)

    def _under_former_names(self) -> list[LastBackup]:
        host, configured = self._last_backups(), self._copy.settings.configured
        return [] if host is None or configured is None else host.under_former_names(configured)

    def _former_breaks(self) -> list[Finding]:
        origins = (Origin(name=last.cluster) for last in self._under_former_names())
        return [found for origin in origins for found in held_file_findings(self._destination, self._copy.name, origin)]

    def _remembered(self) -> list[LastBackup]:
        return host.read() if (host := self._last_backups()) is not None else []

    def _recorded_backups(self, now: datetime, at_most: int | None = None) -> Iterator[tuple[str, datetime, Whose]]:
        """Yield each backup that has a metadata file, as its name, its time and whether it belongs to this cluster. The
        newest backup comes first, except that backups dated in the future come last.
        """
        stored = set(self._names)
        parsed = [
            plain_name for plain_name in map(parse_name, stored) if plain_name is not None and not plain_name.is_record
        ]
        found = [
            (plain_name.backup, plain_name.saved) for plain_name in parsed if record_name(plain_name.backup) in stored
        ]
        for name, saved in sorted(found, key=lambda backup: (backup[1] <= now, *reversed(backup)), reverse=True)[
            :at_most
        ]:
            yield name, saved, self._cluster.whose(origin_at(self._destination, name))

    def _read_back(self, now: datetime, last: datetime | None) -> CheckResult:
        every = examine(self._destination, self._cluster).backups
        held = {backup.file.name: backup for backup in every if backup.file.whose is not Whose.ANOTHER}
        half = self._copy.within / 2
        since = last if last is not None and last <= now else now - min(timedelta(days=1), half)
        # Verification times are not recorded for plain files, so choose the backups by age. Each backup is verified
        # again whenever it has aged by another half of the verification interval.
        chosen = [
            backup
            for backup in held.values()
            if backup.record is not None
            and (now - backup.file.saved) // half > max((since - backup.file.saved) // half, 0)
        ]
        # A backup without a metadata file is either still being uploaded or was created by another tool.
        flaws = {name: backup.flaw for name, backup in held.items() if backup.flaw and backup.has_record}
        for backup in chosen:
            assert backup.record is not None
            if flaw := flaw_of_bytes(self._destination.store, backup.record):
                flaws[backup.file.name] = flaw
        # List the files again, because a backup that another agent has deleted in the meantime is not corrupt.
        stored = {blob.name for blob in self._destination.store.list(PREFIX)} if flaws else frozenset()
        found = [PLAIN_COPY_BAD.at(name, flaw) for name, flaw in flaws.items() if {name, record_name(name)} <= stored]
        levels = {INTACT: now} if chosen and not found else {}
        return CheckResult(len(chosen), findings=tuple(found), levels=levels)
