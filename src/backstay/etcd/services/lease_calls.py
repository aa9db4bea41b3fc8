"""The calls about leases that both clients have: grant, revoke, inspect, renew once."""

from __future__ import annotations

from backstay import errors
from backstay.etcd.grpc_errors import CallFailed, translate
from backstay.etcd.messages import methods, results
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.etcd.transport.calls import Caller
from backstay.text.values import LeaseId


class LeaseCalls:
    """etcd's Lease service. Times are whole seconds."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller

    def grant(self, ttl_seconds: int, *, lease_id: LeaseId | int = 0) -> results.LeaseGrant:
        """A new lease; with id 0 etcd chooses the id. Raises `REQUEST_REFUSED` if the id exists."""
        response = self._caller.unary(methods.LEASE_GRANT, rpc.LeaseGrantRequest(TTL=ttl_seconds, ID=lease_id))
        return results.LeaseGrant(results.header_of(response.header), LeaseId(response.ID), response.TTL)

    def revoke(self, lease_id: LeaseId | int) -> results.Header:
        """End a lease now and delete its keys. Raises `REQUEST_REFUSED` if it does not exist."""
        return results.header_of(self._caller.unary(methods.LEASE_REVOKE, rpc.LeaseRevokeRequest(ID=lease_id)).header)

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

    def renew(self, lease_id: LeaseId | int) -> rpc.LeaseKeepAliveResponse:
        """Renew a lease once; returns etcd's response, whose TTL is 0 if the lease does not exist or has expired."""
        return self._renew_once(lease_id, may_renew_token=True)

    def _renew_once(self, lease_id: LeaseId | int, *, may_renew_token: bool) -> rpc.LeaseKeepAliveResponse:
        method, request = methods.LEASE_KEEP_ALIVE, rpc.LeaseKeepAliveRequest(ID=lease_id)
        timeout_seconds = self._caller.options.seconds(method.deadline)
        stream = self._caller.stream(method, request, timeout_seconds=timeout_seconds)
        try:
            return next(stream)
        except StopIteration:
            raise errors.STREAM_BROKEN.error(
                f"etcd did not answer the renewal of lease {lease_id:x}", where=str(stream.link.endpoint)
            ) from None
        except CallFailed as problem:
            if may_renew_token and self._caller.renew_token(problem, stream.link, stream.token):
                return self._renew_once(lease_id, may_renew_token=False)
            raise translate(problem, stream.link.endpoint, doing=method.name) from problem
        finally:
            stream.cancel()
