"""Tracks lease deadlines so that the engine can revoke expired leases.

Deadlines are not persisted. After a restart, each lease gets its full TTL again (or its checkpointed remaining TTL, if
it has one), plus one election timeout.
"""

from collections.abc import Iterable
from heapq import heapify, heappop, heappush

from backstay.formats.schema import Lease
from backstay.runtime.clock import Clock
from backstay.store.limits import MAXIMUM_TTL
from backstay.text.values import LeaseId

MAX_REVOKES_PER_SCAN = 500
_SPARE_ALARMS = 1_000


class Lessor:
    """The deadlines of all granted leases, in seconds as measured by `clock.monotonic`."""

    def __init__(self, clock: Clock, leases: Iterable[Lease], *, extension: float) -> None:
        self._clock = clock
        self._deadlines: dict[LeaseId, float] = {}
        self._alarms: list[tuple[float, LeaseId]] = []
        """A min-heap of the times at which leases need to be checked for expiry.

        A renewal normally leaves the heap as is. When the old time is reached, `due` reads the new deadline and
        reinserts the lease.
        """
        now = clock.monotonic()
        for lease in leases:
            # Cap the stored TTL, because a value above etcd's maximum might not fit in a response.
            self._set(lease.id, now + min(lease.remaining_ttl or lease.ttl, MAXIMUM_TTL) + extension)

    def start(self, lease: Lease) -> None:
        """Reset a lease's deadline to its full TTL after the lease has been granted or renewed."""
        self._set(lease.id, self._clock.monotonic() + min(lease.ttl, MAXIMUM_TTL))

    def stop(self, lease: LeaseId) -> None:
        """Stop tracking a revoked lease."""
        self._deadlines.pop(lease, None)
        # Rebuild the heap if most of its entries belong to revoked leases.
        if len(self._alarms) > 2 * len(self._deadlines) + _SPARE_ALARMS:
            self._alarms = [(deadline, lease_id) for lease_id, deadline in self._deadlines.items()]
            heapify(self._alarms)

    def remaining(self, lease: LeaseId) -> float:
        """Return the seconds until the lease expires, which is 0 or negative if it has already expired. Raises
        `KeyError` if the lease does not exist.
        """
        return self._deadlines[lease] - self._clock.monotonic()

    def by_expiry(self) -> list[LeaseId]:
        """Return all lease IDs in order of expiry."""
        return sorted(self._deadlines, key=self._deadlines.__getitem__)

    def due(self, delay: float = 0.0) -> list[LeaseId]:
        """Return up to `MAX_REVOKES_PER_SCAN` leases that expired at least `delay` seconds ago.

        An expired lease is returned repeatedly until `stop` is called for it.
        """
        now = self._clock.monotonic() - delay
        due: list[LeaseId] = []
        looked_at: set[LeaseId] = set()
        while self._alarms and self._alarms[0][0] <= now and len(due) < MAX_REVOKES_PER_SCAN:
            _, lease = heappop(self._alarms)
            if lease in self._deadlines and lease not in looked_at:
                looked_at.add(lease)
                if self._deadlines[lease] <= now:
                    due.append(lease)
        for lease in looked_at:
            heappush(self._alarms, (self._deadlines[lease], lease))
        return due

    def _set(self, lease: LeaseId, deadline: float) -> None:
        before = self._deadlines.get(lease)
        self._deadlines[lease] = deadline
        if before is None or deadline < before:
            heappush(self._alarms, (deadline, lease))
