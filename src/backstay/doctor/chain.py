"""The chain of dependencies of a request, and the pure logic that follows it to the root cause of an outage.

    kubectl -> API server -> quorum -> member -> its process -> its disk and host

The same logic selects the root cause among the faults of one host and among the causes found by several hosts.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, IntEnum, auto


class Link(IntEnum):
    """A layer in the dependency chain of a request. Each layer depends on the layers with higher values."""

    KUBECTL = auto()
    API_SERVER = auto()
    QUORUM = auto()
    MEMBER = auto()
    """The member's data, its cluster membership and its connections to its peers."""
    PROCESS = auto()
    """The etcd process, including its settings, its certificates and the supervisor that starts it."""
    HOST = auto()


class Role(Enum):
    """What a fault implies about its layer in the dependency chain."""

    URGENT = auto()
    """An operation is unfinished, or a restart would lose data. This takes priority because any other advice could cause harm."""
    CAUSE = auto()
    """The layer is broken, and this fault is the reason."""
    SYMPTOM = auto()
    """The layer is broken for an unknown reason."""
    TIMEOUT = auto()
    """The layer timed out for an unknown reason."""
    DELAY = auto()
    """The layer works but is slow. This can explain a timeout but no other failure."""
    RISK = auto()
    """Requests still succeed, but the next failure or restart will cause an outage."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    """A problem in one layer of the dependency chain. `rank` orders the faults within a layer."""

    link: Link
    role: Role
    rank: int = 0
    host: str = ""


def find_cause[F: Fault](faults: Iterable[F]) -> F | None:
    """Return the root cause, which is normally the fault in the deepest broken layer that explains the faults above it.

    Urgent faults take priority. If the cause is only a timeout, the deepest delay is returned instead, if there is one.
    If no layer is broken, the result is a risk, a delay or None.
    """
    ordered = sorted(faults, key=lambda fault: (fault.link, fault.rank))

    def having(*roles: Role) -> list[F]:
        return [fault for fault in ordered if fault.role in roles]

    if urgent := having(Role.URGENT):
        return urgent[0]
    cause: F | None = None
    for fault in having(Role.CAUSE, Role.SYMPTOM, Role.TIMEOUT):
        if cause is None or _explains(fault, cause):
            cause = fault
    deepest_delay = max(having(Role.DELAY), key=lambda fault: fault.link, default=None)
    if cause is None:
        return next(iter(having(Role.RISK)), deepest_delay)
    if cause.role is Role.TIMEOUT and deepest_delay is not None:
        return deepest_delay
    return cause


def _explains(lower: Fault, upper: Fault) -> bool:
    if lower.link is upper.link:
        return lower.role is Role.CAUSE and upper.role is not Role.CAUSE
    if upper.role is not Role.CAUSE:
        return True
    if lower.role is Role.TIMEOUT:  # A timeout is not conclusive evidence.
        return False
    is_above_etcd = upper.link < Link.QUORUM
    if lower.host != upper.host:
        # The other host's own diagnosis has already found that etcd is serving its API server.
        return not is_above_etcd
    # etcd exits or does not open its port when it has no data or no quorum, so a dead process is not the cause of those
    # faults.
    return lower.role is Role.CAUSE or is_above_etcd
