"""Pure functions that decide which leases a recovery drops, together with their keys, so that locks do not revert to a
previous owner.

A restored lease is valid for its full TTL again. If the lock changed hands after the backup, its previous owner would
act as the leader; Patroni, for example, would promote an outdated database. A dropped lease looks like an expired one,
which clients must handle anyway. Kubernetes is not affected, because it stores its locks in objects and uses etcd
leases only to give keys a TTL. `lease_groups` is therefore empty for Kubernetes data.
"""

import math
from collections.abc import Iterator, Sequence
from datetime import timedelta

from backstay.snapshot.restore import SourceFacts
from backstay.snapshot.restore.leases import describe_leases, list_keys
from backstay.text.notices import Routine
from backstay.text.plural import counted
from backstay.text.values import span_text

LOCK_SECONDS = 3600
"""Leases with a TTL up to this length are assumed to represent locks.

A lease with a longer TTL is assumed to control the expiry of ordinary data. A recovery keeps such a lease unless it
could have expired since the source was saved.
"""


def longest_stale_ttl(source: SourceFacts, age: timedelta | None, *, is_complete: bool) -> int:
    """Return the longest TTL of the leases that a recovery drops, or 0 if it drops none.

    A lease is dropped if it probably represents a lock, or if it could have expired since the source was saved. `age`
    is the age of the source, or None if unknown. No leases are dropped if the source contains every write
    (`is_complete`).
    """
    if is_complete:
        return 0
    longest = max(LOCK_SECONDS, math.ceil(age.total_seconds()) - 1 if age is not None else 0)
    return max((group.ttl for group in source.lease_groups if group.ttl <= longest), default=0)


def lease_notices(source: SourceFacts, stale_ttl: int, *, is_complete: bool, keeps_all: bool) -> Iterator[str]:
    """Yield the plan's notices about which leases are dropped and kept. `keeps_all` is true if the user asked to keep
    stale leases too.
    """
    if is_complete:
        return
    stale = [group for group in source.lease_groups if group.ttl <= stale_ttl]
    others = [group for group in source.lease_groups if group.ttl > stale_ttl]
    if stale and keeps_all:
        yield f"keeps {describe_leases(stale)}, so any lock that uses these leases will return to its previous owner"
    elif stale:
        yield (
            f"drops {describe_leases(stale)} so that locks do not revert to their previous owners. Running clients "
            "will recreate the keys that were attached to these leases; to keep the leases and their keys, use "
            "`--lease keep`"
        )
    if others:
        yield Routine(
            f"keeps {describe_leases(others)}, whose TTL is {span_text(timedelta(seconds=others[0].ttl))} or longer"
        )


def foreign_lease_notices(keys: Sequence[str], *, is_complete: bool) -> Iterator[str]:
    """Yield a warning if other applications share etcd with Kubernetes, because the recovery may return their locks to
    previous owners. `keys` lists those applications' keys that are attached to leases.
    """
    if keys and not is_complete:
        yield (
            "keeps all leases because the data belongs to Kubernetes. Other applications have attached "
            f"{counted(len(keys), 'key')} to leases ({list_keys(keys, len(keys))}). Any locks among these keys will "
            "revert to their previous owners, so stop those applications first and restart them after the locks have "
            "expired"
        )
