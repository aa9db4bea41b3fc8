"""Lease operations common to the synchronous and asynchronous clients: grant, revoke, inspect and renew."""

from backstay.etcd.messages import methods, results
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.etcd.transport.calls import Caller
from backstay.text.values import LeaseId


class LeaseCalls:
    """The basic operations of etcd's Lease service. TTLs are in whole seconds."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller

    def grant(self, ttl_seconds: int, *, lease_id: LeaseId | int = 0) -> results.LeaseGrant:
        """Grant a new lease. If `lease_id` is 0, etcd chooses the ID. Raises `RequestRefused` if the ID is already in use."""
        response = self._caller.unary(methods.LEASE_GRANT, rpc.LeaseGrantRequest(TTL=ttl_seconds, ID=lease_id))
        return results.LeaseGrant(results.header_of(response.header), LeaseId(response.ID), response.TTL)

    def revoke(self, lease_id: LeaseId | int, *, timeout_seconds: float | None = None) -> results.Header:
        """Revoke a lease and delete its keys. Raises `RequestRefused` if the lease does not exist."""
        request = rpc.LeaseRevokeRequest(ID=lease_id)
        return results.header_of(
            self._caller.unary(methods.LEASE_REVOKE, request, timeout_seconds=timeout_seconds).header
        )

    def time_to_live(self, lease_id: LeaseId | int, *, keys: bool = False) -> results.LeaseTimeToLive:
        """Return the remaining TTL of a lease and, if requested, its attached keys."""
        request = rpc.LeaseTimeToLiveRequest(ID=lease_id, keys=keys)
        response = self._caller.unary(methods.LEASE_TIME_TO_LIVE, request)
        return results.LeaseTimeToLive(
            results.header_of(response.header), LeaseId(response.ID), response.TTL, response.grantedTTL,
            tuple(response.keys),
        )  # fmt: skip

    def leases(self) -> tuple[LeaseId, ...]:
        """Return the IDs of all leases."""
        response = self._caller.unary(methods.LEASE_LEASES, rpc.LeaseLeasesRequest())
        return tuple(LeaseId(lease.ID) for lease in response.leases)

    def renew(self, lease_id: LeaseId | int, *, timeout_seconds: float | None = None) -> rpc.LeaseKeepAliveResponse:
        """Renew a lease once and return etcd's response, whose TTL is 0 if the lease does not exist or has expired."""
        request = rpc.LeaseKeepAliveRequest(ID=lease_id)
        return self._caller.unary(methods.LEASE_KEEP_ALIVE, request, timeout_seconds=timeout_seconds)
