"""The calls about leases that both clients have: grant, revoke, inspect, renew once."""

from backstay.etcd.messages import methods, results
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.etcd.transport.calls import Caller
from backstay.text.values import LeaseId


class LeaseCalls:
    """etcd's Lease service. Times are whole seconds."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller

    def grant(self, ttl_seconds: int, *, lease_id: LeaseId | int = 0) -> results.LeaseGrant:
        """A new lease; with id 0 etcd chooses the id. Raises `RequestRefused` if the id exists."""
        response = self._caller.unary(methods.LEASE_GRANT, rpc.LeaseGrantRequest(TTL=ttl_seconds, ID=lease_id))
        return results.LeaseGrant(results.header_of(response.header), LeaseId(response.ID), response.TTL)

    def revoke(self, lease_id: LeaseId | int, *, timeout_seconds: float | None = None) -> results.Header:
        """End a lease now and delete its keys. Raises `RequestRefused` if it does not exist."""
        request = rpc.LeaseRevokeRequest(ID=lease_id)
        return results.header_of(
            self._caller.unary(methods.LEASE_REVOKE, request, timeout_seconds=timeout_seconds).header
        )

    def time_to_live(self, lease_id: LeaseId | int, *, keys: bool = False) -> results.LeaseTimeToLive:
        """The remaining time of a lease, and its keys if requested."""
        request = rpc.LeaseTimeToLiveRequest(ID=lease_id, keys=keys)
        response = self._caller.unary(methods.LEASE_TIME_TO_LIVE, request)
        return results.LeaseTimeToLive(
            results.header_of(response.header), LeaseId(response.ID), response.TTL, response.grantedTTL,
            tuple(response.keys),
        )  # fmt: skip

    def leases(self) -> tuple[LeaseId, ...]:
        """The ids of all leases."""
        response = self._caller.unary(methods.LEASE_LEASES, rpc.LeaseLeasesRequest())
        return tuple(LeaseId(lease.ID) for lease in response.leases)

    def renew(self, lease_id: LeaseId | int, *, timeout_seconds: float | None = None) -> rpc.LeaseKeepAliveResponse:
        """Renew a lease once; returns etcd's response, whose TTL is 0 if the lease does not exist or has expired."""
        request = rpc.LeaseKeepAliveRequest(ID=lease_id)
        return self._caller.unary(methods.LEASE_KEEP_ALIVE, request, timeout_seconds=timeout_seconds)
