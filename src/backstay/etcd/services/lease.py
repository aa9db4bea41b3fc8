"""The synchronous lease API, available as `client.lease`. The asynchronous client can also keep a lease alive continuously."""

from backstay.etcd.services.lease_calls import LeaseCalls
from backstay.text.values import LeaseId


class Lease(LeaseCalls):
    """A client for etcd's Lease service. TTLs are in whole seconds."""

    def keep_alive(self, lease_id: LeaseId | int) -> int:
        """Renew a lease once and return its TTL in seconds, or 0 if it does not exist or has expired."""
        return self.renew(lease_id).TTL
