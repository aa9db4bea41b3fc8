"""What a request needs, link by link, and the walk down these links to the cause of an outage. Pure.

    kubectl -> API server -> quorum -> member -> its process -> its disk and host

The same walk chooses among the faults of one host, and among the causes that several hosts have found.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, IntEnum, auto


class Link(IntEnum):
    """Each link needs those with a higher number."""

    KUBECTL = auto()
    API_SERVER = auto()
    QUORUM = auto()
    MEMBER = auto()
    """Its data, its place in the cluster, and its connections to the other members."""
    PROCESS = auto()
    """etcd's program, with its settings, its certificates, and whatever starts it."""
    HOST = auto()


class Role(Enum):
    """What a fault proves about its link."""

    URGENT = auto()
    """Work was begun, or a restart would lose data. Any other advice could do harm."""
    CAUSE = auto()
    """The link is broken, and this is why."""
    SYMPTOM = auto()
    """The link is broken, for an unknown reason."""
    TIMEOUT = auto()
    """The link answers too late, for an unknown reason."""
    DELAY = auto()
    """The link works, but slowly. That explains a timeout, and nothing else."""
    RISK = auto()
    """Requests still pass, but the next failure or restart will stop them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    """Something that is wrong in one link. `rank` orders the faults of the same link."""

    link: Link
    role: Role
    rank: int = 0
    host: str = ""


def find_cause[F: Fault](faults: Iterable[F]) -> F | None:
    """The fault in the deepest broken link that explains those above it; without a broken link, the first risk or delay."""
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
    if lower.role is Role.TIMEOUT:  # a missed deadline is no measurement
        return False
    is_above_etcd = upper.link < Link.QUORUM
    if lower.host != upper.host:
        return not is_above_etcd  # that host's own walk has found that etcd serves its API server
    # etcd ends, or opens no port, while it lacks its data or a quorum. So a dead process does not explain those.
    return lower.role is Role.CAUSE or is_above_etcd
