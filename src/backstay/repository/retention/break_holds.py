"""The holds that keep the last backups before a break (`history.breaks`), and the finding that reports them.

They are ordinary holds, which earlier releases respect too. Their id marks them: its second half is a hash of its first half.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime

from backstay import errors
from backstay.crypto.signatures import SigningKey
from backstay.errors.findings import Finding, Severity, declare
from backstay.errors.suggest import OWN, advice, suggest
from backstay.formats.break_kind import BreakKind, encode_hold_reason, is_suspicion_hold
from backstay.repository.lineage.catalogue import DAMAGE, read_manifest
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.record.events import record_break
from backstay.repository.repository import Entropy, Repository
from backstay.repository.retention.holds import Hold, put_hold, read_holds

HISTORY_BREAK = declare(
    "history-break",
    Severity.WARNING,
    "A backup does not continue the backup before it: etcd was emptied or restored, its host was reverted, or somebody has "
    "deleted more keys than `max_key_loss` allows. The last backup before this break is kept until you decide.",
    "to get the data back, run `sudo backstay doctor` on etcd's host. If keys were deleted, first look at what is missing, with "
    "`backstay kube lost`. If the change was intended, remove the hold that `backstay hold list REPO` shows",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Suspicion(Finding):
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
    """A finding for each of the `open_breaks`. `name` is the repository as the user types it. Raises the storage's errors."""
    try:
        return list(_findings(open_breaks(repository, cluster), name))
    except DAMAGE as problem:
        check = suggest(OWN, "backstay check {}", name)
        return [HISTORY_BREAK.at(name, f"the hold for a break cannot be read: {problem}", remedy=f"run `{check}`")]


def _findings(holds: Iterable[Hold], name: str) -> Iterable[Finding]:
    for hold in holds:
        remove = suggest(OWN, "backstay hold remove {} {} --reason TEXT", name, hold.id)
        held = "".join(hold.points[:1])
        evidence = f"the backup {held} is held since {hold.time:%Y-%m-%d %H:%M} UTC: {hold.reason}"
        if is_suspicion_hold(hold.reason):
            yield suspicion_finding(name, evidence, f"{name}@{held}", f"run `{remove}`")
        else:
            remedy = f"to get the data back, run `sudo backstay doctor` on etcd's host; if the change was intended, run `{remove}`"
            yield HISTORY_BREAK.at(name, evidence, remedy=remedy)


def _cluster_of(repository: Repository, hold: Hold) -> str:
    """The name of the cluster whose backup is held; empty if that is unknown."""
    for point in hold.points:
        lineage, _, sequence = point.partition("-")
        try:
            return read_manifest(repository, lineage, int(sequence), None).cluster
        except (*DAMAGE, errors.RepositoryRolledBack):
            continue
    return ""


def _mark(head: str) -> str:
    return hashlib.sha256(f"break{head}".encode()).hexdigest()[:8]
