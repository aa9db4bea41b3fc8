"""Coordinates scheduled defragmentation through an etcd key. One host claims a round by creating the key, and later
updates it to signal success to the other hosts.

The key is attached to a lease so that it expires after the window in which the round may start.
"""

from datetime import datetime, timedelta
from enum import Enum, auto

from backstay.etcd.client import Client
from backstay.etcd.messages.transactions import Compare, Operation

PREFIX = b"/backstay/defragmentation/"
_BEGUN = b"begun"
_DONE = b"done"


class Claim(Enum):
    """The result of an attempt to claim a defragmentation round."""

    OWN = auto()
    TAKEN = auto()
    """Another host has claimed this defragmentation round. That host is still defragmenting, or its attempt has failed."""
    DONE = auto()


def claim_round(client: Client, start: datetime, lifetime: timedelta) -> Claim:
    """Try to claim the defragmentation round scheduled for `start`. Client errors are propagated."""
    key = _key(start)
    if found := client.kv.range(key).items:
        return Claim.DONE if found[0].value == _DONE else Claim.TAKEN
    lease = client.lease.grant(round(lifetime.total_seconds())).lease_id
    if client.kv.txn((Compare.version(key, "=", 0),), (Operation.put(key, _BEGUN, lease=lease),)).succeeded:
        return Claim.OWN
    client.lease.revoke(lease)
    return Claim.TAKEN


def mark_done(client: Client, start: datetime) -> None:
    """Record that the defragmentation round succeeded, unless the claim has expired. Client errors are propagated."""
    key = _key(start)
    client.kv.txn((Compare.version(key, ">", 0),), (Operation.put(key, _DONE, ignore_lease=True),))


def _key(start: datetime) -> bytes:
    return PREFIX + b"%d" % start.timestamp()
