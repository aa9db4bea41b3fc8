"""The holds that keep the last backups before a break (`history.breaks`), and the finding that reports them.

They are ordinary holds, which earlier releases respect too. Their id marks them: its second half is a hash of its first half.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import datetime

from backstay import errors
from backstay.crypto.signatures import SigningKey
from backstay.errors.findings import Finding, Severity, declare
from backstay.errors.suggest import OWN, advice, suggest
from backstay.formats.break_kind import BreakKind, decode_hold_reason, encode_hold_reason, is_suspicion_hold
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

RECOVERED = "the cluster was recovered as member "
"""The reason of a release by a recovery. `RecoveryRecord.member` follows."""
MOSTLY_BACK, ALL_BACK = "most deleted keys are back after the hold ", "all deleted keys are back after the hold "
"""The reasons of the releases by which hosts tell each other about a restore. The id of the hold follows."""

FindDeletion = Callable[[str, str], Deletion | None]
"""What this host knows about the deletion after a backup. It gets the cluster, and the id of the backup."""


def recovery_that_released(hold: Hold) -> str:
    """The `member` of the recovery that has released `hold`; empty if none has. A rollback revokes that decision."""
    reason = hold.release.reason if hold.release is not None else ""
    return reason.removeprefix(RECOVERED) if reason.startswith(RECOVERED) else ""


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
    head = entropy(4).hex()
    reason = encode_hold_reason(kind)
    hold = put_hold(repository, points, reason, None, key, now=now, entropy=entropy, name=head + _mark(head))
    record_break(repository, points[0], kind.value, key, now=now)
    return hold


def carry_hold(repository: Repository, hold: Hold, point: Manifest, key: SigningKey, *, entropy: Entropy) -> Hold:
    """Repeat `hold`, of any kind, for the `point` that replaces one of its backups. Raises as `put_hold` does."""
    name = _carried_id(hold, point.id)
    return put_hold(repository, [point], hold.reason, hold.until, key, now=hold.time, entropy=entropy, name=name)


def same_holds(hold: Hold, holds: Iterable[Hold]) -> list[Hold]:
    """The other ones of `holds` that `carry_hold` has made of `hold`, or of which it has made `hold`. They end together."""

    def repeats(copy: Hold, original: Hold) -> bool:
        return any(copy.id == _carried_id(original, point) for point in copy.points[:1])

    return [other for other in holds if other.release is None and (repeats(other, hold) or repeats(hold, other))]


def _carried_id(hold: Hold, point: str) -> str:
    digits = hashlib.sha256(f"{hold.id} {point}".encode()).hexdigest()
    return digits[:8] + _mark(digits[:8]) if _is_for_break(hold.id) else digits[:16]


def _is_for_break(name: str) -> bool:
    return name[8:] == _mark(name[:8])


def read_break_holds(repository: Repository) -> list[Hold]:
    """All holds for breaks, oldest first, also those that were released. Raises as `read_holds` does."""
    return list(read_holds(repository, is_wanted=_is_for_break))


def open_breaks(repository: Repository, cluster: str = "") -> list[Hold]:
    """The holds for the breaks of `cluster`, or of all clusters, about which nobody has decided. Raises as `read_holds` does."""
    holds = (hold for hold in read_break_holds(repository) if hold.release is None)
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
    try:
        holds = open_breaks(repository, cluster)
    except DAMAGE as problem:
        check = suggest(OWN, "backstay check {}", name)
        return [HISTORY_BREAK.at(name, f"the hold for a break cannot be read: {problem}", remedy=f"run `{check}`")]
    return [
        LossFinding.of(
            _finding(hold, name, has_most_keys_back(repository, hold)), _kept(repository, hold, name, find_deletion)
        )
        for hold in holds
    ]


def has_most_keys_back(repository: Repository, hold: Hold) -> bool:
    """Whether a host has ended the warning of a deletion. Raises the errors of the storage."""
    is_deletion = decode_hold_reason(hold.reason).is_deletion
    return is_deletion and any(release.reason == MOSTLY_BACK + hold.id for release in read_releases(repository))


def _finding(hold: Hold, name: str, is_restored: bool) -> Finding:
    remove = suggest(OWN, "backstay hold remove {} {} --reason TEXT", name, hold.id)
    held = "".join(hold.points[:1])
    if is_restored:
        return not_back_finding(name, held, f"run `{remove}`")
    evidence = f"the backup {held} is held since {hold.time:%Y-%m-%d %H:%M} UTC: {hold.reason}"
    if is_suspicion_hold(hold.reason):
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
    kind = decode_hold_reason(hold.reason)
    known = (find_deletion(point.cluster, held) for held in hold.points)
    deletion = next((found for found in known if found and found.is_reported), None)
    counts, is_shared = list[int](), False
    with suppress(errors.BackstayError):  # the warning matters more than its details
        if kind.is_deletion:
            is_shared = any(other.cluster != point.cluster for other in read_catalogue(repository).points)
            entries = (entry for entry in read_recent(repository, point.cluster, point.time) if entry.time <= hold.time)
            counts = [entry.keys for entry in entries if entry.keys is not None]
    return KeptBackup(
        name=point.id,
        source=f"{name}@{point.id}",
        since=point.time,
        until=hold.time,
        kind=kind,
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


def _mark(head: str) -> str:
    return hashlib.sha256(f"break{head}".encode()).hexdigest()[:8]
