"""Tracks plain backups and their retention holds, using the metadata files and the `NAME.hold` and `NAME.released`
files. The methods implement `Ledger` and are documented in `history.ledger`.

A hold file is always written before the metadata that lists it. If a listed hold file does not exist, it must therefore
have been removed.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property

from backstay import errors
from backstay.backups.plain.destination import (
    Destination,
    comparison_at,
    examine,
    origin_at,
    releases_of,
    stored_backups,
    uncompared_files,
)
from backstay.backups.plain.file_names import HOLD_SUFFIX, PREFIX, RELEASE_SUFFIX, parse_name
from backstay.backups.plain.holds import PlainDeletionHolds, by_name, holds_of, put_break_hold
from backstay.backups.plain.metadata_file import BackupRecord
from backstay.backups.plain.origin import Origin
from backstay.formats.recovery_record import RecoveryRecord
from backstay.history.breaks import Break, deciding_recovery
from backstay.history.chain import Measures
from backstay.history.fingerprint import file_digest
from backstay.history.key_loss import KeyCount
from backstay.history.last_backups import LastBackup
from backstay.history.ledger import BreakHold, Compared, KnownBreaks, LastCopy, ReleaseReason
from backstay.history.proof import StoredBackup, before_breaks
from backstay.policy.plain_retention import Whose
from backstay.text.values import hex_id

_RELEASES = {
    ReleaseReason.CONTINUED: b"a later backup has shown no break\n",
    ReleaseReason.OVERTAKEN: b"an earlier backup has all its data\n",
    ReleaseReason.RECOVERED: b"a recovery has decided about this backup\n",
}


def digest_of(record: BackupRecord) -> str:
    """Return the digest that identifies this backup in a recovery record."""
    return file_digest(record.file, record.size, record.revision)


@dataclass
class PlainLedger:
    """The record of one cluster's plain snapshot backups and their retention holds at one destination.

    An instance is used for at most one new backup, whose metadata must list the backups in `held`.
    """

    destination: Destination
    cluster: Origin
    held: set[str] = field(default_factory=set, init=False)

    holds_first = True

    # --- backups ---

    def backups(self) -> list[StoredBackup]:
        return stored_backups(examine(self.destination, self.cluster).backups)

    def own_backups_since(self, known: Sequence[LastBackup]) -> Iterator[StoredBackup]:
        """Yield this host's backups, newest first, going back to the oldest backup in `known`.

        A host's backups are recognised by the series ID in their metadata, which is shared by all backups taken with
        the same state directory. Backups with an empty series ID are included too.
        """
        first = min(backup.name for backup in known)
        for blob in reversed(self.destination.store.list(PREFIX)):
            parsed = parse_name(blob.name)
            if parsed is not None and not parsed.is_record and blob.name >= first:
                backup = self._stored(blob.name, parsed.saved)
                if backup.comparison is not None and backup.comparison.series in (known[0].next_series, ""):
                    yield backup

    def backup_before(self, new: LastBackup) -> StoredBackup | None:
        """Return the newest backup taken by any host, because plain backups do not have a signer to identify the host."""
        return next((self._stored(record.file, record.saved) for record in reversed(self._records.values())), None)

    def last_copies(self, found: Compared) -> list[LastCopy]:
        """Return entries for the previous backup and the newest backup."""
        newest = next(reversed(self._records), "")
        return [
            LastCopy(name, is_later=name == newest and record.revision > found.new.state.revision)
            for name, record in self._records.items()
            if name in (found.previous, newest)
        ]

    def measures(self, backup: StoredBackup) -> Measures | None:
        if (record := self._records.get(backup.id)) is None:
            return None
        return Measures(keys=comparison_at(self.destination, backup.id).keys, revision=record.revision)

    def counts_since(self, time: datetime) -> Iterator[KeyCount]:
        for backup in examine(self.destination, self.cluster).backups:
            if backup.file.whose is Whose.OWN and backup.file.saved > time and backup.recorded.keys is not None:
                yield KeyCount(backup.file.saved, backup.recorded.keys)

    def lineage_of(self, name: str) -> str:
        return ""

    # --- recoveries ---

    def id_of(self, name: str) -> str:
        return digest_of(self._records[name]) if name in self._records else ""

    def is_new_host(self, found: Compared, name: str) -> bool:
        """Check whether the backup `name` was taken by a different host.

        Plain backups are not signed, so the answer is inferred from this host's local record of the backups that it
        took before the cluster was recovered. A backup is attributed to this host if it appears in that record, or if
        it came from an etcd member that the record lists.
        """
        state = found.new.state
        recovery = deciding_recovery(state, self.id_of(name))
        saved_from = origin_at(self.destination, name).members
        before = (backup for backup in found.memory.remembered if recovery in state.recoveries_since(backup.state))
        return not any(one.name == name or saved_from & {hex_id(member.id) for member in one.members} for one in before)

    def has_revoked_host(self, recovery: RecoveryRecord) -> bool:
        return False

    def released_by(self, recoveries: Sequence[RecoveryRecord], found: Compared) -> list[str]:
        """Return the backups whose retention hold was lifted by one of the given cluster recoveries.

        A hold is lifted by deleting its file, so the destination does not show who lifted it. The answer is instead
        derived from this host's local record of the backups that preceded each data loss.
        """
        existing = (backup for backup in found.memory.remembered[:-1] if backup.name in self._records)
        return [backup.name for backup in existing if any(recovery.covers(backup.id) for recovery in recoveries)]

    # --- holds and releases ---

    def known_breaks(self) -> KnownBreaks:
        """Return the data losses (history breaks) that have already been recorded.

        A loss is recorded in two steps: retention holds are created, and then the new backup's metadata file lists
        them. Only listed holds count here. If the process is killed between the two steps, the next backup therefore
        detects the loss again and completes the record.
        """
        holdings = examine(self.destination, by_name(self.cluster))
        named = {name for backup in holdings.backups for name in backup.recorded.held}
        return KnownBreaks(
            backups=stored_backups(holdings.backups),
            ever_held=named,
            still_held=named.intersection(backup.file.name for backup in holdings.backups if backup.file.is_held),
            given_up=holdings.released,
        )

    def open_holds(self) -> list[BreakHold]:
        return [
            BreakHold(name, (name,), hold.kind, is_suspicion=hold.is_suspicion or hold.has_most_keys_back)
            for name, hold in holds_of(self.destination, self.cluster).items()
            if hold.kind is not None
        ]

    def accepted(self) -> set[str]:
        holdings = examine(self.destination, self.cluster)
        releases = releases_of(holdings.backups, holdings.released)
        accepted = before_breaks(stored_backups(holdings.backups), releases.breaks).union(releases.backups)
        return accepted.difference(backup.file.name for backup in holdings.backups if backup.file.is_held)

    def uncompared(self) -> list[str]:
        holdings = examine(self.destination)
        waiting = uncompared_files(holdings.backups, holdings.released)
        return [name for name in self._records if name in waiting]

    def deletion_holds(self) -> PlainDeletionHolds:
        return PlainDeletionHolds(self.destination, self.cluster)

    def hold(self, names: Sequence[str], broken: Break, found: Compared) -> None:
        for name in names:
            put_break_hold(self.destination, name, broken)
        self.held.update(names)

    def end_by_recovery(self, hold: BreakHold, recovery: RecoveryRecord) -> None:
        self.destination.store.delete(hold.id + HOLD_SUFFIX)

    def record_return(self, hold: BreakHold, names: Sequence[str], new: LastBackup) -> None:
        """Lift the retention hold by deleting its file. `names` is ignored because a hold on a plain backup covers only
        that backup.
        """
        self.destination.store.delete(hold.id + HOLD_SUFFIX)

    def release(self, names: Sequence[str], reason: ReleaseReason, later: LastBackup) -> None:
        for name in names:
            with suppress(errors.BlobExists):
                self.destination.store.put(name + RELEASE_SUFFIX, _RELEASES[reason])

    # --- records ---

    @cached_property
    def _records(self) -> dict[str, BackupRecord]:
        """The metadata of the cluster's valid backups that precede the new one, oldest first."""
        cluster = by_name(self.cluster)
        own = (one.record for one in examine(self.destination).backups if cluster.whose(one.origin) is Whose.OWN)
        return {record.file: record for record in sorted(filter(None, own), key=lambda record: record.saved)}

    def _stored(self, name: str, saved: datetime) -> StoredBackup:
        return StoredBackup(name, "", "", saved, comparison_at(self.destination, name).comparison)
