"""Leases, available as `client.lease`. The asynchronous client can renew a lease continuously."""

from backstay.etcd.services.lease_calls import LeaseCalls
from backstay.text.values import LeaseId


class Lease(LeaseCalls):
    """etcd's Lease service. Times are whole seconds."""

    def keep_alive(self, lease_id: LeaseId | int) -> int:
        """Renew a lease once; returns its remaining seconds, 0 if it does not exist or has expired."""
        return self.renew(lease_id).TTL
