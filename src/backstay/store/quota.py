"""Estimates how many bytes a request adds to the database, for the quota.

The engine checks this before it applies a request. A store can grow slightly beyond its quota, as in etcd, because the size of the
file is updated with a delay.
"""

from collections.abc import Iterable, Mapping

from backstay.formats import requests
from backstay.formats.requests import Message, Operation

DEFAULT_QUOTA_BYTES = 2 << 30

PUT_OVERHEAD = 256
_LEASE_COST = 64


def effective_quota(quota_bytes: int) -> int:
    """Convert the user's setting into a quota in bytes. 0 selects the default. A negative number means no quota, and returns 0."""
    if quota_bytes == 0:
        return DEFAULT_QUOTA_BYTES
    return max(quota_bytes, 0)


def quota_in(flags: Mapping[str, str]) -> int | None:
    """The quota in etcd's flags; 0 if it is switched off, None if the value is not a number."""
    try:
        return effective_quota(int(flags.get("quota-backend-bytes", "0")))
    except ValueError:
        return None


def cost(body: Message) -> int:
    """How many bytes `body` may add; 0 for requests that are allowed even if the quota is exceeded."""
    if isinstance(body, requests.Put):
        return PUT_OVERHEAD + len(body.key) + len(body.value)
    if isinstance(body, requests.Txn):
        return max(_branch_cost(body.success), _branch_cost(body.failure))
    return _LEASE_COST if isinstance(body, requests.LeaseGrant) else 0


def _branch_cost(operations: Iterable[Operation]) -> int:
    return sum(cost(part) for operation in operations for part in (operation.put, operation.txn) if part is not None)
