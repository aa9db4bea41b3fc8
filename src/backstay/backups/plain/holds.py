"""The holds of plain files: their findings, and their end when deleted keys are back (`history.deletions`).

NAME.hold      the reason; after a restore, a second line: `most keys are back`, or `all keys are back since TIME`
"""

from __future__ import annotations

from contextlib import suppress
from datetime import datetime
from itertools import groupby
from typing import NamedTuple

from backstay import errors
from backstay.backups.plain.destination import Destination, comparison_at, origin_at
from backstay.backups.plain.file_names import HOLD_SUFFIX, PREFIX, parse_name
from backstay.backups.plain.metadata_file import LONGEST_BYTES
from backstay.backups.plain.origin import Origin
from backstay.blobs.interface import read_all
from backstay.errors.findings import Finding
from backstay.formats.break_kind import BreakKind, decode_hold_reason, encode_hold_reason
from backstay.history.deletions import KEPT_AFTER_RESTORE
from backstay.history.last_backups import LastBackup, LastBackups
from backstay.policy.plain_retention import Whose
from backstay.repository.retention.break_holds import (
    HISTORY_BREAK,
    KeptBackup,
    LossFinding,
    not_back_finding,
    suspicion_finding,
)

_MOSTLY_BACK, _ALL_BACK = "most keys are back", "all keys are back since "


class FileHold(NamedTuple):
    """The hold of the file `backup`. `progress` is its second line."""

    backup: str
    reason: str
    progress: str

    @property
    def kind(self) -> BreakKind:
        return decode_hold_reason(self.reason)

    @property
    def all_back_since(self) -> datetime | None:
        """When all deleted keys of the file were back."""
        with suppress(ValueError):
            return datetime.strptime(self.progress, f"{_ALL_BACK}%Y-%m-%dT%H:%M:%S%z")
        return None


def read_hold(destination: Destination, backup: str) -> FileHold:
    """The hold of `backup`, without a reason if it cannot be read. Raises the errors of the storage."""
    content = b""
    with suppress(errors.BlobNotFound, errors.BlobTooLarge):
        content = read_all(destination.store, backup + HOLD_SUFFIX, limit_bytes=LONGEST_BYTES)
    reason, _, progress = content.decode(errors="replace").strip().partition("\n")
    return FileHold(backup=backup, reason=reason, progress=progress)


def held_backups(destination: Destination) -> list[str]:
    """The names of the files with a hold, oldest first. Raises the errors of the storage."""
    names = {blob.name for blob in destination.store.list(PREFIX)}
    return sorted(name for name in names if name + HOLD_SUFFIX in names)


def by_name(cluster: Origin) -> Origin:
    """An emptied or restored etcd may have another id. Its name in backstay.toml stays."""
    return Origin(name=cluster.name) if cluster.name else cluster


def address_of(destination: Destination, backup: str) -> str:
    """A file as --from takes it."""
    folder, mark, parameters = destination.store.location.partition("?")
    return f"{folder.rstrip('/')}/{backup}{mark}{parameters}"


def settle_deletions(
    destination: Destination, cluster: Origin, host: LastBackups, new: LastBackup, max_key_loss: float
) -> None:
    """Compare the `new` backup with each open deletion. Raises the errors of the storage and of writing."""
    breaks = [holds for holds in _holds_by_break(destination, cluster) if holds[0].kind.is_deletion]
    host.deletions.keep_only([hold.backup for holds in breaks for hold in holds])
    for holds in breaks:
        deletions = host.follow_deletions([hold.backup for hold in holds], new, max_key_loss)
        if not holds[0].progress and not any(deletion.restored for deletion in deletions):
            continue
        complete = {deletion.backup for deletion in deletions if not deletion.missing}
        for hold in holds:
            if hold.all_back_since is None:
                progress = f"{_ALL_BACK}{new.time:%Y-%m-%dT%H:%M:%SZ}" if hold.backup in complete else _MOSTLY_BACK
                if progress != hold.progress:
                    content = f"{hold.reason}\n{progress}\n".encode()
                    destination.store.put(hold.backup + HOLD_SUFFIX, content, create_only=False)
            elif new.time - hold.all_back_since > KEPT_AFTER_RESTORE:
                destination.store.delete(hold.backup + HOLD_SUFFIX)


def hold_findings(
    destination: Destination, name: str, cluster: Origin, host: LastBackups | None = None
) -> list[Finding]:
    """A finding for each held file of `cluster`. `name` is the destination for people. Raises the errors of the storage."""
    return [
        LossFinding.of(_finding(destination, name, hold), _kept(destination, hold, holds[-1].backup, cluster, host))
        for holds in _holds_by_break(destination, cluster)
        for hold in holds
        if hold.all_back_since is None
    ]


def _holds_by_break(destination: Destination, cluster: Origin) -> list[list[FileHold]]:
    """The holds of one break have the same reason, with the same numbers, and their warning ends together."""
    own = (read_hold(destination, name) for name in held_backups(destination) if _is_of(destination, name, cluster))
    return [list(holds) for _, holds in groupby(own, key=lambda hold: (hold.reason, bool(hold.progress)))]


def _is_of(destination: Destination, backup: str, cluster: Origin) -> bool:
    return by_name(cluster).whose(origin_at(destination, backup)) is not Whose.ANOTHER


def _finding(destination: Destination, name: str, hold: FileHold) -> Finding:
    if_intended = f"delete the file {hold.backup}{HOLD_SUFFIX} beside the backup"
    if hold.progress == _MOSTLY_BACK:
        return not_back_finding(name, hold.backup, if_intended)
    if hold.kind.is_suspicion:
        evidence = f"the backup {hold.backup} is held: {encode_hold_reason(hold.kind)}"
        return suspicion_finding(name, evidence, address_of(destination, hold.backup), if_intended)
    return HISTORY_BREAK.at(
        name,
        f"the backup {hold.backup} is held: after this backup, etcd was emptied, restored or reverted",
        remedy=f"to get the data back, run `sudo backstay doctor` on etcd's host; if the change was intended, {if_intended}",
    )


def _kept(
    destination: Destination, hold: FileHold, last: str, cluster: Origin, host: LastBackups | None
) -> KeptBackup | None:
    """None for a hold that a person has made. `last` is the newest file that is held for the same break."""
    parsed = ((blob.name, parse_name(blob.name)) for blob in destination.store.list(PREFIX))
    times = {name: file.saved for name, file in parsed if file is not None and not file.is_record}
    if hold.backup not in times or not hold.reason.startswith(encode_hold_reason(hold.kind)):
        return None
    following = next(
        (name for name in sorted(times) if name > last and _is_of(destination, name, cluster)), hold.backup
    )
    before, after = (comparison_at(destination, name).keys for name in (hold.backup, following))
    deletion = host.deletions.summary(hold.backup) if host is not None else None
    return KeptBackup(
        name=hold.backup,
        source=address_of(destination, hold.backup),
        since=times[hold.backup],
        until=times[following],
        kind=hold.kind,
        is_plain=True,
        deletion=deletion if deletion and deletion.is_reported else None,
        counts=(before, after) if before and after is not None and after < before else (),
    )
