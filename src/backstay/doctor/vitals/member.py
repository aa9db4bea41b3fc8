"""Performance data for one etcd member, in a form that can be sent between hosts. Times are Unix timestamps."""

from dataclasses import dataclass
from statistics import median

from backstay.doctor.vitals.counters import Period, Reading
from backstay.doctor.vitals.load import Load
lazy from backstay.doctor.vitals.log_events import Event, EventKind, RecentLog

HOUR = 3600.0
"""The time window in which stalls and crashes are considered."""
USUAL_HEARTBEAT_SECONDS = 0.1
PAUSE_SECONDS = 0.3
STALL_SECONDS = 1.0
"""The delay that is treated as a stall. It matches the fsync duration at which etcd logs a warning."""
_SLOW_READ_SECONDS = 0.25


@dataclass(frozen=True, slots=True, kw_only=True)
class Observation:
    """Measurements taken while doctor observed a member.

    `answers` contains the latencies in seconds of requests that the member handles locally, and `reads` the latencies
    of requests that also need the leader and a quorum. `processor_wait` is the time per second that its threads waited
    for a CPU, or 0 for a remote member.
    """

    answers: tuple[float, ...] = ()
    reads: tuple[float, ...] = ()
    period: Period | None = None
    processor_wait: float = 0.0
    failures: tuple[str, ...] = ()
    """The errors of the requests that did not get a response."""

    @property
    def pauses(self) -> list[float]:
        """The response times that are much longer than the fastest one. The fastest response approximates the network
        latency between doctor and the member.
        """
        return [seconds for seconds in self.answers if seconds - min(self.answers) >= PAUSE_SECONDS]

    @property
    def read_seconds(self) -> float:
        """The median read latency, excluding the network latency between doctor and the member. It is 0 if there are
        fewer than two reads, because a single slow read is not significant.
        """
        return median(self.reads) - median(self.answers or [0]) if len(self.reads) > 1 else 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Vitals:
    """Performance data for one member at the time `now`. `reading` and `log` are `None` if they could not be read."""

    name: str
    id: str
    now: float
    host: str = ""
    is_local: bool = False
    """Whether the member was examined from its own host."""
    heartbeat_seconds: float = USUAL_HEARTBEAT_SECONDS
    reading: Reading | None = None
    load: Load | None = None
    watched_load: Load | None = None
    """The increase in `load` during the observation period."""
    periods: tuple[Period, ...] = ()
    """The periods leading up to `reading`, oldest first."""
    observation: Observation = Observation()
    repaired: float = 0.0
    """The time at which the last recovery or repair on the member's host finished. Earlier problems in the log and
    metrics are considered resolved.
    """
    log: RecentLog | None = None
    log_command: str = ""
    pressure: str = ""
    """A description of the resource pressure that the kernel reports on the member's host."""
    main_client: str = ""
    """The client address with the most connections to the member, and the number of those connections."""

    @property
    def last_hour(self) -> list[Period]:
        """The sampling periods that lie entirely within the last hour and ended after the last repair. A period that
        began earlier is excluded, because its counters may include much older events.
        """
        recent = (period for period in self.periods if self.now - HOUR <= period.start <= period.end)
        return [period for period in recent if period.end > self.repaired]

    @property
    def reads_slowly(self) -> bool:
        """Whether the member's median read latency was high while doctor observed it."""
        return self.observation.read_seconds >= (STALL_SECONDS if self.is_far_on_purpose else _SLOW_READ_SECONDS)

    @property
    def is_far_on_purpose(self) -> bool:
        """Whether the member is configured for a high-latency network and actually has a distant peer. A long heartbeat
        interval alone is not enough, because installers also set it for nearby members.
        """
        return (
            self.heartbeat_seconds > USUAL_HEARTBEAT_SECONDS
            and self.reading is not None
            and self.reading.has_distant_peer
        )

    def events(self, *kinds: EventKind) -> list[Event]:
        """Return the events of the given kinds from the last hour of the member's log."""
        return [event for event in self.log.events if event.kind in kinds] if self.log is not None else []
