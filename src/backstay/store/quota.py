"""Estimates how many bytes a request adds to the database, for quota enforcement.

The engine checks the estimate before applying a request. As in etcd, the database can slightly exceed its quota because
the file size is updated with a delay.
"""

from collections.abc import Iterable, Mapping

from backstay.formats import requests
from backstay.formats.requests import Message, Operation

DEFAULT_QUOTA_BYTES = 2 << 30

PUT_OVERHEAD = 256
_LEASE_COST = 64


def effective_quota(quota_bytes: int) -> int:
    """Convert the configured quota to a number of bytes. A setting of 0 selects the default, and a negative setting
    disables the quota, in which case 0 is returned.
    """
    if quota_bytes == 0:
        return DEFAULT_QUOTA_BYTES
    return max(quota_bytes, 0)


def quota_in(flags: Mapping[str, str]) -> int | None:
    """Return the quota set by etcd's command-line flags, 0 if the quota is disabled, or None if the value is not a number."""
    try:
        return effective_quota(int(flags.get("quota-backend-bytes", "0")))
    except ValueError:
        return None


def cost(body: Message) -> int:
    """Estimate how many bytes a request may add to the database. Return 0 for requests that are allowed even when the
    quota is exceeded.
    """
    if isinstance(body, requests.Put):
        return PUT_OVERHEAD + len(body.key) + len(body.value)
    if isinstance(body, requests.Txn):
        return max(_branch_cost(body.success), _branch_cost(body.failure))
    return _LEASE_COST if isinstance(body, requests.LeaseGrant) else 0


def _branch_cost(operations: Iterable[Operation]) -> int:
    return sum(cost(part) for operation in operations for part in (operation.put, operation.txn) if part is not None)
