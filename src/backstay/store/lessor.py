"""Keeps the deadlines of leases. The engine asks which leases have expired, and revokes them.

Deadlines are not stored on disk. After a restart, every lease gets its whole TTL again, plus one election timeout.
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
    """Deadlines of all granted leases, in seconds of `clock.monotonic`."""

    def __init__(self, clock: Clock, leases: Iterable[Lease], *, extension: float) -> None:
        self._clock = clock
        self._deadlines: dict[LeaseId, float] = {}
        self._alarms: list[tuple[float, LeaseId]] = []
        """A heap of times at which to check a lease.

        A renewal does not change the heap: at the old time, `due` reads the new deadline, and adds the lease again.
        """
        now = clock.monotonic()
        for lease in leases:
            # A stored TTL may be larger than the maximum that etcd grants, and would not fit into an answer.
            self._set(lease.id, now + min(lease.remaining_ttl or lease.ttl, MAXIMUM_TTL) + extension)

    def start(self, lease: Lease) -> None:
        """Start the whole TTL of a lease, because it was granted or renewed."""
        self._set(lease.id, self._clock.monotonic() + min(lease.ttl, MAXIMUM_TTL))

    def stop(self, lease: LeaseId) -> None:
        """Forget a revoked lease."""
        self._deadlines.pop(lease, None)
        # Make a new heap if most of its entries belong to revoked leases.
        if len(self._alarms) > 2 * len(self._deadlines) + _SPARE_ALARMS:
            self._alarms = [(deadline, lease_id) for lease_id, deadline in self._deadlines.items()]
            heapify(self._alarms)

    def remaining(self, lease: LeaseId) -> float:
        """Seconds until the lease expires; 0 or less if it has expired. Raises `KeyError` for a lease that does not exist."""
        return self._deadlines[lease] - self._clock.monotonic()

    def by_expiry(self) -> list[LeaseId]:
        """All leases, in the order in which they will expire."""
        return sorted(self._deadlines, key=self._deadlines.__getitem__)

    def due(self, delay: float = 0.0) -> list[LeaseId]:
        """Leases that expired at least `delay` seconds ago, at most `MAX_REVOKES_PER_SCAN`.

        They are returned again until `stop` is called for them.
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
