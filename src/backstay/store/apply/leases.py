"""Applies requests to grant, revoke and checkpoint leases."""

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
    """Create a lease. Raises `Refused` if the ID is 0 or already in use, or if the TTL is too large."""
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
    """Revoke a lease and delete its attached keys in key order. Raises `Refused` if the lease does not exist."""
    lease = LeaseId(request.id)
    if lease not in state.leases.granted:
        raise Refused(request_errors.LEASE_NOT_FOUND)
    batch.delete(state.leases.keys(lease))
    batch.commit()
    state.leases.remove(lease)


def checkpoint(state: StoreState, request: requests.LeaseCheckpoint) -> None:
    """Store the remaining TTLs of the given leases. This is skipped for cluster versions before 3.6, where etcd keeps
    them only in memory by default.
    """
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
