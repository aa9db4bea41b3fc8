"""Read and write retention holds for plain backups. The rules are in `history.holds` and the file format is in
`formats.hold_file`.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import groupby

from backstay import errors
from backstay.backups.plain.destination import Destination, comparison_at, origin_at
from backstay.backups.plain.file_names import HOLD_SUFFIX, PREFIX, parse_name
from backstay.backups.plain.metadata_file import LONGEST_BYTES
from backstay.backups.plain.origin import Origin
from backstay.blobs.interface import read_all
from backstay.errors.findings import Finding
from backstay.formats.break_kind import BreakKind
from backstay.formats.hold_file import HoldFile, decode_hold_file, encode_hold_file
from backstay.history.breaks import Break
from backstay.history.deletions import KEPT_AFTER_RESTORE
from backstay.history.holds import (
    KeptBackup,
    KeysBack,
    OpenHold,
    hold_finding,
)
from backstay.history.last_backups import LastBackup, LastBackups
from backstay.policy.plain_retention import Whose
lazy from backstay.blobs.location import as_argument


def read_hold(destination: Destination, backup: str) -> HoldFile:
    """Read the hold file of `backup`. A missing or oversized file yields a hold without a reason. Other storage errors
    are propagated.
    """
    content = b""
    with suppress(errors.BlobNotFound, errors.BlobTooLarge):
        content = read_all(destination.store, backup + HOLD_SUFFIX, limit_bytes=LONGEST_BYTES)
    return decode_hold_file(content)


def held_backups(destination: Destination) -> list[str]:
    """Return the names of the backups that have a retention hold, oldest first. Storage errors are propagated."""
    names = {blob.name for blob in destination.store.list(PREFIX)}
    return sorted(name for name in names if name + HOLD_SUFFIX in names)


def holds_of(destination: Destination, cluster: Origin) -> dict[str, HoldFile]:
    """Return the holds on backups that may belong to `cluster`, oldest first. Storage errors are propagated."""
    own = (name for name in held_backups(destination) if _is_of(destination, name, cluster))
    return {name: read_hold(destination, name) for name in own}


def put_break_hold(destination: Destination, backup: str, broken: Break) -> None:
    """Protect `backup` from deletion because etcd may have lost data after it was taken. Does nothing if the backup
    already has a `.hold` file. Storage errors are propagated.
    """
    with suppress(errors.BlobExists):
        destination.store.put(backup + HOLD_SUFFIX, encode_hold_file(HoldFile.of_break(broken.kind, broken.evidence)))


def is_held_on_suspicion(destination: Destination, backup: str) -> bool:
    """Check whether the data loss that put `backup` on hold is only suspected or largely repaired. It is only suspected
    if some but not all user keys were deleted, and largely repaired if most of the lost keys have been restored.
    Storage errors are propagated.
    """
    hold = read_hold(destination, backup)
    return hold.is_suspicion or hold.has_most_keys_back


def by_name(cluster: Origin) -> Origin:
    """Return a cluster identity that matches backups by cluster name alone, or `cluster` unchanged if it has no name. A
    wiped or restored etcd may have a new cluster ID, but its name in backstay.toml does not change.
    """
    return Origin(name=cluster.name) if cluster.name else cluster


class PlainDeletionHolds:
    """The `DeletionHolds` implementation for the plain backups of `cluster`. Storage errors are propagated."""

    def __init__(self, destination: Destination, cluster: Origin) -> None:
        self._store = destination.store
        breaks = {min(holds): holds for holds in _holds_by_break(destination, cluster)}
        self._deletions = {first: holds for first, holds in breaks.items() if holds[first].is_for_deletion}

    def held_backups(self) -> Mapping[str, Sequence[str]]:
        return {name: list(holds) for name, holds in self._deletions.items()}

    def record(self, deletion: str, back: KeysBack, new: LastBackup) -> None:
        for backup, hold in self._deletions[deletion].items():
            if hold.all_back_since is not None:
                if new.time - hold.all_back_since > KEPT_AFTER_RESTORE:  # Hold files do not expire automatically.
                    self._store.delete(backup + HOLD_SUFFIX)
            elif back.mostly or hold.has_most_keys_back:
                since = new.time if backup in back.wholly else None
                changed = hold._replace(has_most_keys_back=True, all_back_since=since)
                if changed != hold:
                    self._store.put(backup + HOLD_SUFFIX, encode_hold_file(changed), create_only=False)


def held_file_findings(
    destination: Destination, name: str, cluster: Origin, host: LastBackups | None = None
) -> list[Finding]:
    """Return a finding for each backup of `cluster` that is on hold (protected from deletion) after a data loss. A
    backup is omitted if all of the lost keys have since been restored.

    `name` is the display name of the destination. Storage errors are propagated.
    """
    findings: list[Finding] = []
    for holds in _holds_by_break(destination, cluster):
        for backup, hold in holds.items():
            if hold.all_back_since is None:
                kept = _kept(destination, backup, hold.kind, max(holds), cluster, host)
                findings.append(hold_finding(name, _open_hold(destination, backup, hold, kept)))
    return findings


def _holds_by_break(destination: Destination, cluster: Origin) -> list[dict[str, HoldFile]]:
    """Group the retention holds by the data loss that caused them, so that their warnings can be resolved together.
    Holds for the same loss are recognised by their identical reason text.
    """
    own = holds_of(destination, cluster)
    breaks = groupby(own, key=lambda name: (own[name].reason, own[name].has_most_keys_back))
    return [{name: own[name] for name in names} for _, names in breaks]


def _is_of(destination: Destination, backup: str, cluster: Origin) -> bool:
    return by_name(cluster).whose(origin_at(destination, backup)) is not Whose.ANOTHER


def _open_hold(destination: Destination, backup: str, hold: HoldFile, kept: KeptBackup | None) -> OpenHold:
    what = BreakKind.KEYS_LOST.description if hold.is_suspicion else "etcd was wiped, restored or reverted"
    return OpenHold(
        backup=backup,
        source=as_argument(destination.store.location, backup),
        evidence=f"backup {backup} is on hold: after it was taken, {what}",
        is_suspicion=hold.is_suspicion,
        has_most_keys_back=hold.has_most_keys_back,
        removal=f"delete the file {backup}{HOLD_SUFFIX} next to the backup",
        kept=kept,
    )


def _kept(
    destination: Destination, backup: str, kind: BreakKind | None, last: str, cluster: Origin, host: LastBackups | None
) -> KeptBackup | None:
    """Describe a backup that is on hold because etcd may have lost data after it was taken. `last` is the newest backup
    that is on hold for the same loss. Return None if the hold was added manually or the backup no longer exists.
    """
    parsed = ((blob.name, parse_name(blob.name)) for blob in destination.store.list(PREFIX))
    times = {name: file.saved for name, file in parsed if file is not None and not file.is_record}
    if backup not in times or kind is None:
        return None
    following = next((name for name in sorted(times) if name > last and _is_of(destination, name, cluster)), backup)
    before, after = (comparison_at(destination, name).keys for name in (backup, following))
    deletion = host.deletions.summary(backup) if host is not None else None
    return KeptBackup(
        name=backup,
        source=as_argument(destination.store.location, backup),
        since=times[backup],
        until=times[following],
        kind=kind,
        is_plain=True,
        deletion=deletion if deletion and deletion.is_reported else None,
        counts=(before, after) if before and after is not None and after < before else (),
    )
