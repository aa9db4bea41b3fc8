"""Summarise a source's leases and their attached keys for the restore plan. Locks and leader elections are built on these keys."""

import heapq
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from backstay.formats import mvcc
from backstay.formats.schema import Lease
from backstay.text.plural import counted

MISSING_LEASE_SECONDS = 3600
"""The TTL for recreating a lease that is missing from the source. It is the longest TTL that Kubernetes uses (for Events)."""

_LISTED = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaseGroup:
    """A summary of all leases that have the same TTL, in seconds. `first_keys` is a sample of their keys."""

    ttl: int
    lease_count: int
    key_count: int
    first_keys: tuple[str, ...]


def note_lease(leased: dict[bytes, int], revision: bytes, record: bytes) -> None:
    """Update `leased`, which maps keys to their lease IDs, with the next record from the `key` bucket."""
    decoded = mvcc.decode_key_value(record)
    if decoded.lease and not mvcc.decode_revision(revision).tombstone:
        leased[decoded.key] = decoded.lease
    else:
        leased.pop(decoded.key, None)


def group_leases(leases: Mapping[int, Lease], records: Iterable[tuple[bytes, bytes]]) -> tuple[LeaseGroup, ...]:
    """Group leases by TTL, in ascending order. Leases that are missing but still have keys attached are included."""
    leased: dict[bytes, int] = {}
    for revision, record in records:
        note_lease(leased, revision, record)
    ttls = dict.fromkeys(leased.values(), MISSING_LEASE_SECONDS) | {one: lease.ttl for one, lease in leases.items()}
    keys = defaultdict[int, list[bytes]](list)
    for key, lease in leased.items():
        keys[ttls[lease]].append(key)
    return tuple(
        LeaseGroup(
            ttl=ttl,
            lease_count=count,
            key_count=len(keys[ttl]),
            first_keys=tuple(key.decode("utf-8", "backslashreplace") for key in heapq.nsmallest(_LISTED, keys[ttl])),
        )
        for ttl, count in sorted(Counter(ttls.values()).items())
    )


def describe_leases(groups: Sequence[LeaseGroup]) -> str:
    """Summarise lease groups as text, such as `2 leases with 3 keys (a, b, c)`."""
    leases = counted(sum(group.lease_count for group in groups), "lease")
    count = sum(group.key_count for group in groups)
    listed = list_keys((key for group in groups for key in group.first_keys), count)
    return f"{leases} with {counted(count, 'key')} ({listed})" if count else f"{leases} without keys"


def describe_dropped(groups: Sequence[LeaseGroup], dropped_ttl: int) -> list[str]:
    """Return a line that describes the leases that the restore drops, which are those with a TTL of at most
    `dropped_ttl`. Returns an empty list if `dropped_ttl` is 0.
    """
    dropped = [group for group in groups if group.ttl <= dropped_ttl]
    return [f"dropped as if expired: {describe_leases(dropped)}"] if dropped_ttl else []


def list_keys(keys: Iterable[str], count: int) -> str:
    """Format the first few `keys`, followed by how many of the `count` keys were omitted."""
    listed = heapq.nsmallest(_LISTED, keys)
    return ", ".join(listed) + (f", and {count - len(listed):,} more" if count > len(listed) else "")
