"""Helpers for searching backups when some are locked, meaning that no available key can decrypt them.

Without a private key, a host can read only its own most recent backups. Every search therefore follows these rules:

* It proceeds from the newest backup to the oldest and stops as soon as it has a result.
* A locked backup that cannot affect the result does not require a key.
* A locked backup that could affect the result is never skipped silently: the search fails with the error from
  `key_needed`.
"""

from collections.abc import Iterable, Sequence
from datetime import timedelta

from backstay import errors
from backstay.errors.suggest import fragment
from backstay.formats.comparison import ComparisonResult
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Repository
from backstay.runtime.clock import SystemClock
from backstay.text.escapes import escaped


def key_needed(repository: Repository, locked: Manifest, purpose: str, *, at: str = "") -> errors.BackstayError:
    """Return the `KeyUnavailable` error for a search that cannot continue without a private key. The key is needed for
    the backup `locked` or for the changes archived after it.

    `purpose` completes the sentence "a private key is required to ...". If `at` is given, the error suggests it as an
    `--at` value that selects the best match among the readable backups.
    """
    why = f"none of the available keys can decrypt the backup from {locked.time:%Y-%m-%d %H:%M} UTC"
    writer = repository.trust.writer(locked.writer)
    if writer is not None and writer.label and SystemClock().now() - locked.time < timedelta(days=1):
        why += escaped(
            f". The backup was taken on {writer.label}, which can read its own backups from the last 24 hours without "
            "a private key"
        )
    without = f"; use `{fragment('--at {}', at)}` to read only the backups that this host can decrypt" if at else ""
    return errors.KeyUnavailable(
        f"a private key is required to {purpose}",
        where=locked.where,
        why=why + without,
        next_step=repository.passphrase_advice(),
    )


def of_other_history(points: Iterable[Manifest], locked: Sequence[Manifest], known: Manifest) -> Manifest | None:
    """Return the newest backup in `locked` (the undecryptable backups) that may have a different revision history than
    the backup `known`, or None. Such a backup may use the same revision numbers for different changes. `points` must
    include `known` and all of `locked`.

    Even backups in the same chain (lineage) can have different histories. A host normally starts a new chain after etcd
    is restored, but it cannot detect the restore if its own state was lost or reverted too.
    """
    if not locked:
        return None
    earlier = (point for point in points if point.lineage == known.lineage and point.sequence <= known.sequence)
    first = max((point.sequence for point in earlier if _has_lost_memory(point)), default=0)
    others = [
        point
        for point in locked
        if (point.lineage, point.writer) != (known.lineage, known.writer) or point.sequence < first
    ]
    return others[-1] if others else None


def _has_lost_memory(point: Manifest) -> bool:
    comparison = point.comparison
    return comparison is not None and comparison.outcome in (ComparisonResult.NOT_COMPARED, ComparisonResult.REVERTED)
