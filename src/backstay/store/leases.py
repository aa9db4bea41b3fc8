"""Tracks leases and their attached keys. Expiry is not handled here: a lease exists until a request revokes it."""

from backstay.formats.schema import Lease
from backstay.text.values import LeaseId


class LeaseTable:
    """The granted leases and the keys attached to each of them."""

    def __init__(self) -> None:
        self.granted: dict[LeaseId, Lease] = {}
        self._keys: dict[LeaseId, set[bytes]] = {}
        self._lease_of: dict[bytes, LeaseId] = {}

    def attach(self, key: bytes, lease: int) -> None:
        """Attach `key` to `lease`, and detach it from its previous lease. If `lease` is 0 or does not exist, only detach `key`."""
        before = self._lease_of.pop(key, None)
        if before is not None:
            self._keys[before].discard(key)
        if lease in self.granted:
            self._lease_of[key] = LeaseId(lease)
            self._keys.setdefault(LeaseId(lease), set()).add(key)

    def detach_all(self, keys: list[bytes]) -> None:
        """Detach `keys` from their leases."""
        for key in self._lease_of.keys() & keys:
            self._keys[self._lease_of.pop(key)].discard(key)

    def keys(self, lease: LeaseId) -> list[bytes]:
        """Return the keys attached to `lease` in sorted order."""
        return sorted(self._keys.get(lease, ()))

    def is_attached(self, key: bytes) -> bool:
        """Check whether `key` is attached to a lease."""
        return key in self._lease_of

    def remove(self, lease: LeaseId) -> None:
        """Remove a revoked lease. Its keys must already have been deleted."""
        del self.granted[lease]
        for key in self._keys.pop(lease, ()):
            del self._lease_of[key]
