"""Granting, revoking and checkpointing leases."""

import re
from dataclasses import replace

from backstay.formats import requests
from backstay.formats.schema import Lease
from backstay.store import request_errors
from backstay.store.limits import MAXIMUM_TTL
from backstay.store.request_errors import Refused
from backstay.store.responses import LeaseAnswer
from backstay.store.state import StoreState
from backstay.store.write_transaction import WriteBatch
from backstay.text.values import LeaseId


def grant(state: StoreState, request: requests.LeaseGrant) -> LeaseAnswer:
    """Create a lease. Raises `Refused`."""
    if request.id == 0:
        raise Refused(request_errors.LEASE_NOT_FOUND)
    if request.ttl > MAXIMUM_TTL:
        raise Refused(request_errors.LEASE_TTL_TOO_LARGE)
    if request.id in state.leases.granted:
        raise Refused(request_errors.LEASE_EXISTS)
    lease = Lease(LeaseId(request.id), max(request.ttl, state.minimum_lease_ttl))
    state.leases.granted[lease.id] = lease
    return LeaseAnswer(lease)


def revoke(state: StoreState, request: requests.LeaseRevoke, batch: WriteBatch) -> None:
    """Delete a lease and, in key order, every key attached to it. Raises `Refused`."""
    lease = LeaseId(request.id)
    if lease not in state.leases.granted:
        raise Refused(request_errors.LEASE_NOT_FOUND)
    batch.delete(state.leases.keys(lease))
    batch.commit()
    state.leases.remove(lease)


def checkpoint(state: StoreState, request: requests.LeaseCheckpoint) -> None:
    """Store the remaining times of some leases. Before cluster version 3.6, etcd keeps these times only in memory by default."""
    if not _persists_checkpoints(state.cluster.version):
        return
    for time in request.checkpoints:
        lease = state.leases.granted.get(LeaseId(time.id))
        if lease is None:
            raise Refused(request_errors.LEASE_NOT_FOUND)
        state.leases.granted[lease.id] = replace(lease, remaining_ttl=time.remaining_ttl)


def _persists_checkpoints(cluster_version: str) -> bool:
    numbers = tuple(int(part) for part in re.findall(r"\d{1,9}", cluster_version)[:2])
    return numbers >= (3, 6)
