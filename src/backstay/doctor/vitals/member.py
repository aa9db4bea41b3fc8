"""The vital signs of one member, as a value that can travel between hosts. Times are seconds since 1970."""

from dataclasses import dataclass
from statistics import median

from backstay.doctor.vitals.counters import Period, Reading
from backstay.doctor.vitals.load import Load
lazy from backstay.doctor.vitals.log_events import Event, EventKind, RecentLog

HOUR = 3600.0
"""How far back a stall or a crash counts."""
USUAL_HEARTBEAT_SECONDS = 0.1
PAUSE_SECONDS = 0.3
STALL_SECONDS = 1.0
"""etcd warns of a sync that takes so long."""
_SLOW_READ_SECONDS = 0.25


@dataclass(frozen=True, slots=True, kw_only=True)
class Observation:
    """How a member has behaved while doctor watched it.

    `answers` are the seconds of requests that need only its process, and `reads` of those that also need the leader and a majority.
    `processor_wait` is how long its threads have waited for a processor in each second; 0 if it is on another host.
    """

    answers: tuple[float, ...] = ()
    reads: tuple[float, ...] = ()
    period: Period | None = None
    processor_wait: float = 0.0
    failures: tuple[str, ...] = ()
    """Why requests have got no answer."""

    @property
    def pauses(self) -> list[float]:
        """The answers that came much later than the fastest one, which measures the way from doctor to the member."""
        return [seconds for seconds in self.answers if seconds - min(self.answers) >= PAUSE_SECONDS]

    @property
    def read_seconds(self) -> float:
        """How long a usual read takes inside the cluster. One slow read proves nothing."""
        return median(self.reads) - median(self.answers or [0]) if len(self.reads) > 1 else 0.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Vitals:
    """One member at the time `now`. `reading` and `log` are None if they could not be read."""

    name: str
    id: str
    now: float
    host: str = ""
    is_local: bool = False
    """Whether it was examined on its own host."""
    heartbeat_seconds: float = USUAL_HEARTBEAT_SECONDS
    reading: Reading | None = None
    load: Load | None = None
    watched_load: Load | None = None
    """What `load` has gained in the period of the `observation`."""
    periods: tuple[Period, ...] = ()
    """The time up to `reading`, oldest first."""
    observation: Observation = Observation()
    repaired: float = 0.0
    """When the last recovery or repair of its host has ended. What the log and the metrics show before that has been dealt with."""
    log: RecentLog | None = None
    log_command: str = ""
    pressure: str = ""
    """What the programs of its host have had to wait for, according to the kernel."""
    main_client: str = ""
    """The address with the most connections to it, and their number."""

    @property
    def last_hour(self) -> list[Period]:
        """The periods whose events are known to be recent. The counters of a long life may be from last month."""
        recent = (period for period in self.periods if self.now - HOUR <= period.start <= period.end)
        return [period for period in recent if period.end > self.repaired]

    @property
    def reads_slowly(self) -> bool:
        """Whether its usual read was slow while doctor watched."""
        return self.observation.read_seconds >= (STALL_SECONDS if self.is_far_on_purpose else _SLOW_READ_SECONDS)

    @property
    def is_far_on_purpose(self) -> bool:
        """Whether it is set up for a long distance, and has one. Installers set long heartbeats for near members too."""
        return (
            self.heartbeat_seconds > USUAL_HEARTBEAT_SECONDS
            and self.reading is not None
            and self.reading.has_distant_peer
        )

    def events(self, *kinds: EventKind) -> list[Event]:
        """The events of these kinds in the last hour of its log."""
        return [event for event in self.log.events if event.kind in kinds] if self.log is not None else []
