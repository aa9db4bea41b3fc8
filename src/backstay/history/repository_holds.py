"""Reads a repository's active retention holds and reports them as findings. No decryption key is needed."""

from collections.abc import Callable
from contextlib import suppress
from datetime import datetime

from backstay import errors
from backstay.errors.findings import Finding
from backstay.errors.suggest import OWN, suggest
from backstay.formats.break_kind import BreakKind
from backstay.formats.comparison import ComparisonResult
from backstay.repository.lineage.catalogue import DAMAGE, read_catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Repository
from backstay.repository.retention.break_holds import first_held_point, has_most_keys_back, open_breaks
from backstay.repository.retention.holds import Hold
from backstay.text.escapes import escaped
lazy from backstay.findings.backup_contents import HISTORY_BREAK
lazy from backstay.formats.deletion import MassDeletion
lazy from backstay.history.holds import KeptBackup, OpenHold, hold_finding, warnings_among
lazy from backstay.repository.archive.timeline import Timeline
lazy from backstay.repository.record.segments import read_recent

FindDeletion = Callable[[str, str], MassDeletion | None]
"""A callback that looks up the mass deletion that this host recorded after a backup, if any. Its arguments are the
cluster name and the backup ID.
"""


def break_findings(repository: Repository, name: str, cluster: str = "") -> list[Finding]:
    """Return the findings about a repository's retention holds, except for purely informational ones."""
    return warnings_among(hold_findings(repository, name, cluster))


def hold_findings(
    repository: Repository, name: str, cluster: str = "", find_deletion: FindDeletion = lambda *_: None
) -> list[Finding]:
    """Return a finding for each unresolved history break (evidence that etcd lost data) in a repository. `name` is the
    repository as the user would specify it.

    If the file of a retention hold is corrupt, that is also reported as a finding. Other storage errors are propagated.
    """
    damage: list[errors.BackstayError] = []
    try:
        holds = open_breaks(repository, cluster, damage)
    except DAMAGE as problem:
        return [_unreadable_finding(name, problem)]
    return [_unreadable_finding(name, problem) for problem in damage[:1]] + [
        hold_finding(name, _open_hold(repository, hold, name, find_deletion)) for hold in holds
    ]


def _unreadable_finding(name: str, problem: errors.BackstayError) -> Finding:
    repair = suggest(OWN, "backstay repair {} --dry-run", name)
    return HISTORY_BREAK.at(
        name,
        f"cannot read one of the holds; it may be protecting a backup that was taken before a data loss: {problem}",
        remedy=f"run `{repair}`",
    )


def _open_hold(repository: Repository, hold: Hold, name: str, find_deletion: FindDeletion) -> OpenHold:
    backup = "".join(hold.points[:1])
    remove = suggest(OWN, "backstay hold remove {} {} --reason TEXT", name, hold.id)
    return OpenHold(
        backup=backup,
        source=f"{name}@{backup}",
        evidence=f"backup {backup} has been on hold since {hold.time:%Y-%m-%d %H:%M} UTC: {escaped(hold.reason)}",
        is_suspicion=hold.is_suspicion,
        has_most_keys_back=has_most_keys_back(repository, hold),
        removal=f"run `{remove}`",
        kept=_kept(repository, hold, name, find_deletion),
    )


def _kept(repository: Repository, hold: Hold, name: str, find_deletion: FindDeletion) -> KeptBackup | None:
    if (point := first_held_point(repository, hold)) is None:
        return None
    known = (find_deletion(point.cluster, held) for held in hold.points)
    deletion = next((found for found in known if found and found.is_reported), None)
    counts: list[int] = []
    is_shared = False
    saved_until = None
    with suppress(errors.BackstayError):  # Still report the warning if its details cannot be read.
        if hold.is_for_deletion:
            is_shared = any(other.cluster != point.cluster for other in read_catalogue(repository).points)
            entries = (entry for entry in read_recent(repository, point.cluster, point.time) if entry.time <= hold.time)
            counts = [entry.keys for entry in entries if entry.keys is not None]
        else:
            saved_until = _end_of_history(repository, hold, point)
    return KeptBackup(
        name=point.id,
        source=f"{name}@{point.id}",
        since=point.time,
        until=hold.time,
        kind=hold.break_kind,
        hold=hold.id,
        cluster_to_name=point.cluster if is_shared else "",
        deletion=deletion,
        counts=(max(counts), min(counts)) if len(set(counts)) > 1 else (),
        saved_until=saved_until,
    )


def _end_of_history(repository: Repository, hold: Hold, held: Manifest) -> datetime:
    """Return the time of the latest restore point that follows on from the backup `held` without a loss of data. No
    decryption key is needed. Storage errors are propagated.
    """
    points = []
    for point in read_catalogue(repository).points:
        if point.lineage != held.lineage or point.time > hold.time:
            continue
        continues = point.comparison is not None and point.comparison.outcome is ComparisonResult.CONTINUES
        # Do not trust a successful comparison if archived changes were lost. A host without the change archive compares
        # etcd only with its own last backup, so it cannot detect the loss of later changes.
        is_before_loss = continues and hold.break_kind is not BreakKind.CHANGES_LOST
        if point.sequence > held.sequence and not is_before_loss:
            break
        points.append(point)
    timeline = Timeline(repository, points)
    if hold.break_kind is BreakKind.CHANGES_LOST and (abandoned := timeline.abandoned_at(held)) is not None:
        # An older backstay version kept archiving after etcd lost data, so the end of the archive belongs to the new
        # history. Use the end of the abandoned branch instead.
        return abandoned
    archived = timeline.archive_end().time if points else None
    times = [held.time, *(point.time for point in points)]
    # Do not trust an archive end time that is later than the hold, because the clock of a rolled-back host may be
    # behind. If the hold is for lost archived changes, however, the archive is never extended afterwards, so its end
    # time is reliable.
    if archived is not None and (archived <= hold.time or hold.break_kind is BreakKind.CHANGES_LOST):
        times.append(archived)
    return max(times)
