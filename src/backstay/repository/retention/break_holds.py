"""The holds that keep the last backups before a break (`history.breaks`), and the finding that reports them.

They are ordinary holds with a `break_kind`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime

from backstay import errors
from backstay.crypto.signatures import SigningKey
from backstay.errors.findings import Finding, Severity, declare
from backstay.errors.suggest import OWN, advice, suggest
from backstay.formats.break_kind import BreakKind, encode_hold_reason
from backstay.formats.deletion import Deletion
from backstay.repository.lineage.catalogue import DAMAGE, read_catalogue, read_manifest
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.releases import read_releases
from backstay.repository.record.events import record_break
from backstay.repository.record.segments import read_recent
from backstay.repository.repository import Entropy, Repository
from backstay.repository.retention.holds import Hold, put_hold, read_holds
from backstay.runtime.quick_dataclass import dataclass

HISTORY_BREAK = declare(
    "history-break",
    Severity.WARNING,
    "A backup does not continue the backup before it: etcd was emptied or restored, its host was reverted, or somebody has "
    "deleted more keys than `max_key_loss` allows. The last backup before this break is kept until you decide.",
    "to get the data back, run `sudo backstay doctor` on etcd's host. If keys were deleted, first look at what is missing, with "
    "`backstay kube lost`. If the change was intended, run `backstay hold remove --reason TEXT`",
)
KEYS_NOT_BACK = declare(
    "keys-not-back",
    Severity.NOTE,
    "At least nine of ten keys are back after a deletion, so its warning has ended. The last backup before the deletion stays "
    "protected until all of them are back, or until you give them up.",
    "if you do not need the other keys, remove the hold that `backstay hold list REPO` shows",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class KeptBackup:
    """The last backup before a loss in one place. It was made at `since`, and the loss was noticed at `until`."""

    name: str
    source: str
    """The backup as --from takes it."""
    since: datetime
    until: datetime
    kind: BreakKind | None = None
    """None if nothing was compared with the backup. It then stays without a hold."""
    hold: str = ""
    """The id of its hold in a repository."""
    is_plain: bool = False
    cluster_to_name: str = ""
    """Its cluster, if the repository also has others."""
    deletion: Deletion | None = None
    counts: tuple[int, ...] = ()
    """The numbers of users' keys before and after the loss, if they are known."""

    @property
    def is_deletion(self) -> bool:
        return self.kind is not None and self.kind.is_deletion


@dataclass(frozen=True, slots=True, kw_only=True)
class LossFinding(Finding):
    """A finding about one place. `history.events` joins those of all places into one message."""

    kept: KeptBackup | None = None

    @staticmethod
    def of(finding: Finding, kept: KeptBackup | None) -> LossFinding:
        """`finding` with the backup that it is about."""
        if isinstance(finding, LossFinding):
            return replace(finding, kept=kept)
        return LossFinding(finding.code, finding.severity, finding.subject, finding.evidence, finding.remedy, kept=kept)


@dataclass(frozen=True, slots=True, kw_only=True)
class Suspicion(LossFinding):
    """A `HISTORY_BREAK` that rests only on the number of keys. It must not be called a loss of data, or lead to a recovery."""

    backup: str
    """The last backup with these keys, as --from takes it."""


def suspicion_finding(subject: str, evidence: str, backup: str, if_intended: str) -> Suspicion:
    """The finding about many keys that are gone since `backup`, which is named as --from takes it."""
    look = advice(
        "see what is missing: `sudo backstay kube lost --from {}`, or without Kubernetes `sudo backstay keys {}`",
        backup,
        backup,
    )
    return Suspicion(
        HISTORY_BREAK.code,
        HISTORY_BREAK.severity,
        subject,
        evidence,
        f"{look}; if that was intended, {if_intended}",
        backup=backup,
    )


AFTER_UNHELD_BREAK = (
    "to get the data back, run `sudo backstay recover` on etcd's host; if the change was intended, make a backup, and remove "
    "the hold that it sets"
)

FindDeletion = Callable[[str, str], Deletion | None]
"""What this host knows about the deletion after a backup. It gets the cluster, and the id of the backup."""


def recovery_that_released(hold: Hold) -> str:
    """The `member` of the recovery that has released `hold`; empty if none has. A rollback revokes that decision."""
    return "" if hold.release is None else hold.release.recovery


def put_break_hold(
    repository: Repository,
    points: Sequence[Manifest],
    kind: BreakKind,
    key: SigningKey,
    *,
    now: datetime,
    entropy: Entropy,
) -> Hold:
    """Hold `points`, of which the first is the last backup before the break. Raises as `put_hold` does."""
    reason = encode_hold_reason(kind)
    hold = put_hold(repository, points, reason, None, key, now=now, entropy=entropy, break_kind=kind)
    record_break(repository, points[0], kind.value, key, now=now)
    return hold


def carry_hold(repository: Repository, hold: Hold, point: Manifest, key: SigningKey, *, entropy: Entropy) -> Hold:
    """Repeat `hold`, of any kind, for the `point` that replaces one of its backups. Raises as `put_hold` does."""
    return put_hold(
        repository,
        [point],
        hold.reason,
        hold.until,
        key,
        now=hold.time,
        entropy=entropy,
        break_kind=hold.break_kind,
        repeats=hold.id,
    )


def same_holds(hold: Hold, holds: Iterable[Hold]) -> list[Hold]:
    """The other ones of `holds` that `carry_hold` has made of `hold`, or of which it has made `hold`. They end together."""
    unreleased = (other for other in holds if other.release is None)
    return [other for other in unreleased if other.is_repetition_of(hold) or hold.is_repetition_of(other)]


def read_break_holds(repository: Repository, damage: list[errors.BackstayError] | None = None) -> list[Hold]:
    """All holds for breaks, oldest first, also those that were released. Raises as `read_holds` does.

    A damaged hold of an unknown purpose must not hide the others from a recovery, so it is only added to `damage`. No backup is
    lost by that: retention refuses to work while any hold is damaged.
    """
    return list(read_holds(repository, only_breaks=True, damage=[] if damage is None else damage))


def open_breaks(
    repository: Repository, cluster: str = "", damage: list[errors.BackstayError] | None = None
) -> list[Hold]:
    """The holds for the breaks of `cluster`, or of all clusters, about which nobody has decided. See `read_break_holds`."""
    holds = (hold for hold in read_break_holds(repository, damage) if hold.release is None)
    return [hold for hold in holds if not cluster or _cluster_of(repository, hold) in ("", cluster)]


def break_findings(repository: Repository, name: str, cluster: str = "") -> list[Finding]:
    """The warnings among the `hold_findings`."""
    return warnings_among(hold_findings(repository, name, cluster))


def warnings_among(findings: Iterable[Finding]) -> list[Finding]:
    """`findings` without the deletions whose warning has ended."""
    return [finding for finding in findings if finding.severity > Severity.NOTE]


def hold_findings(
    repository: Repository, name: str, cluster: str = "", find_deletion: FindDeletion = lambda *_: None
) -> list[Finding]:
    """A finding for each of the `open_breaks`. `name` is the repository as the user types it. Raises the storage's errors."""
    damage: list[errors.BackstayError] = []
    try:
        holds = open_breaks(repository, cluster, damage)
    except DAMAGE as problem:
        return [_unreadable_finding(name, problem)]
    return [_unreadable_finding(name, problem) for problem in damage[:1]] + [
        LossFinding.of(
            _finding(hold, name, has_most_keys_back(repository, hold)), _kept(repository, hold, name, find_deletion)
        )
        for hold in holds
    ]


def _unreadable_finding(name: str, problem: errors.BackstayError) -> Finding:
    repair = suggest(OWN, "backstay repair {} --dry-run", name)
    return HISTORY_BREAK.at(name, f"a hold that may be for a break cannot be read: {problem}", remedy=f"run `{repair}`")


def has_most_keys_back(repository: Repository, hold: Hold) -> bool:
    """Whether a host has ended the warning of a deletion. Raises the errors of the storage."""
    return hold.is_for_deletion and any(release.most_keys_back == hold.id for release in read_releases(repository))


def _finding(hold: Hold, name: str, is_restored: bool) -> Finding:
    remove = suggest(OWN, "backstay hold remove {} {} --reason TEXT", name, hold.id)
    held = "".join(hold.points[:1])
    if is_restored:
        return not_back_finding(name, held, f"run `{remove}`")
    evidence = f"the backup {held} is held since {hold.time:%Y-%m-%d %H:%M} UTC: {hold.reason}"
    if hold.is_suspicion:
        return suspicion_finding(name, evidence, f"{name}@{held}", f"run `{remove}`")
    remedy = (
        f"to get the data back, run `sudo backstay doctor` on etcd's host; if the change was intended, run `{remove}`"
    )
    return HISTORY_BREAK.at(name, evidence, remedy=remedy)


def not_back_finding(place: str, backup: str, remove: str) -> Finding:
    """The note about a `backup` that stays held after a restore. `remove` is the step that ends its hold."""
    evidence = f"the backup {backup} stays held, because it may have deleted keys that are not back"
    return KEYS_NOT_BACK.at(place, evidence, remedy=f"if you do not need them, {remove}")


def _kept(repository: Repository, hold: Hold, name: str, find_deletion: FindDeletion) -> KeptBackup | None:
    if (point := _first_readable(repository, hold)) is None:
        return None
    known = (find_deletion(point.cluster, held) for held in hold.points)
    deletion = next((found for found in known if found and found.is_reported), None)
    counts, is_shared = list[int](), False
    with suppress(errors.BackstayError):  # the warning matters more than its details
        if hold.is_for_deletion:
            is_shared = any(other.cluster != point.cluster for other in read_catalogue(repository).points)
            entries = (entry for entry in read_recent(repository, point.cluster, point.time) if entry.time <= hold.time)
            counts = [entry.keys for entry in entries if entry.keys is not None]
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
    )


def _cluster_of(repository: Repository, hold: Hold) -> str:
    """The name of the cluster whose backup is held; empty if that is unknown."""
    point = _first_readable(repository, hold)
    return "" if point is None else point.cluster


def _first_readable(repository: Repository, hold: Hold) -> Manifest | None:
    for point in hold.points:
        lineage, _, sequence = point.partition("-")
        with suppress(*DAMAGE, errors.RepositoryRolledBack):
            return read_manifest(repository, lineage, int(sequence), None)
    return None
