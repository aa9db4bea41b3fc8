"""Searches among backups of which some are locked: no available key decrypts them.

Without a secret key, a host reads only its own backups of one day. So every search follows one rule:

    it goes from the newest backup to the oldest, and stops when it has the answer
    a locked backup that cannot change this answer needs no key
    a locked backup that could change it is never passed over in silence: the search ends with `key_needed`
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
    """The `KeyUnavailable` of a search that has reached the backup `locked`, or the archive after it.

    `purpose` completes "needs a key to". `at` is the value of --at for the best answer of the readable backups.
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
    """The newest of `locked` that may use the revisions of the backup `known` for other changes. All are among `points`.

    A writer compares each backup with its own last one, and begins a new lineage if etcd was restored in between. If it has lost
    its memory, or was reverted with it, it continues the lineage.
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
