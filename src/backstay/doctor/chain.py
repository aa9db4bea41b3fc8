"""Root cause analysis for outages.

A kubectl request passes through the following layers, each of which depends on the next:

    kubectl -> API server -> quorum -> member -> etcd process -> disk and host

The root cause is normally the fault in the lowest broken layer. The same rules are used to diagnose a single host and
to combine the diagnoses from several hosts.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, IntEnum, auto


class Link(IntEnum):
    """One of the layers that a kubectl request depends on, from kubectl itself down to the host. Each layer depends on
    those listed after it, which have higher values.
    """

    KUBECTL = auto()
    API_SERVER = auto()
    QUORUM = auto()
    MEMBER = auto()
    """The member's data, its cluster membership and its connections to its peers."""
    PROCESS = auto()
    """The etcd process, including its settings, its certificates and the supervisor that starts it."""
    HOST = auto()


class Role(Enum):
    """The type of a fault, which determines how it is treated in the search for the root cause. Each fault belongs to
    one layer of the request path from kubectl down to the disk.
    """

    URGENT = auto()
    """An operation is unfinished, a mount hangs or a restart would lose data. Such a fault is reported first, because
    following the advice for another fault could cause harm.
    """
    CAUSE = auto()
    """This fault is the reason why the layer is broken."""
    SYMPTOM = auto()
    """The layer is broken for an unknown reason."""
    TIMEOUT = auto()
    """The layer timed out for an unknown reason."""
    DELAY = auto()
    """The layer works but is slow. Slowness can be the cause of a timeout, but not of any other failure."""
    RISK = auto()
    """Requests still succeed, but the next failure or restart may cause an outage."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    """A problem in one of the layers that a request depends on, from kubectl down to the host. `rank` orders the faults
    within a layer.
    """

    link: Link
    role: Role
    rank: int = 0
    host: str = ""


def find_cause[F: Fault](faults: Iterable[F]) -> F | None:
    """Return the root cause among `faults`. This is normally the fault in the lowest broken layer of the request path,
    provided that it explains the faults in the layers above.

    There are three exceptions:
    * An urgent fault always takes priority.
    * If the cause would be an unexplained timeout and some layers are slow, the lowest slow layer is taken as the
      cause.
    * If no layer is broken, a risk of a future outage is returned. If there is no such risk, the lowest slow layer is
      taken as the cause, and otherwise the result is None.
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
        # A fault in kubectl or the API server cannot be caused by a fault on another host. The affected host's own
        # diagnosis has already found that etcd is serving its API server.
        return not is_above_etcd
    # Missing data or a lost quorum can make etcd exit or leave its port closed. A dead process may therefore be the
    # result of those faults, and is not treated as their cause.
    return lower.role is Role.CAUSE or is_above_etcd
