"""Decides which leases a recovery drops with their keys, so that no lock returns to an earlier owner. Pure.

A restored lease runs for its whole TTL again. If the lock has changed hands in the writes that are missing, its earlier owner then
acts as the leader: Patroni, for example, promotes an outdated database. A dropped lease looks like an expired one, which every
client must handle. Kubernetes has its locks in objects, and uses leases only to let data expire, so its data has no
`lease_groups`.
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
"""A lease with a longer TTL is taken for the expiry of data, unless it could have ended since the source was saved."""


def longest_stale_ttl(source: SourceFacts, age: timedelta | None, *, is_complete: bool) -> int:
    """Leases with at most this TTL are stale; 0 if none is. `age` is None if it is unknown."""
    if is_complete:
        return 0
    longest = max(LOCK_SECONDS, math.ceil(age.total_seconds()) - 1 if age is not None else 0)
    return max((group.ttl for group in source.lease_groups if group.ttl <= longest), default=0)


def lease_notices(source: SourceFacts, stale_ttl: int, *, is_complete: bool, keeps_all: bool) -> Iterator[str]:
    """What the plan says about the leases. With `keeps_all`, the user wants the stale ones too."""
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
    """The warning for an etcd that Kubernetes shares with other programs. `keys` are the keys of theirs that have leases."""
    if keys and not is_complete:
        yield (
            "keeps all leases because the data belongs to Kubernetes. Other applications have attached "
            f"{counted(len(keys), 'key')} to leases ({list_keys(keys, len(keys))}). Any locks among these keys will "
            "revert to their previous owners, so stop those applications first and restart them after the locks have "
            "expired"
        )
