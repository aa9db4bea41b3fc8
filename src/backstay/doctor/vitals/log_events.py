"""The stalls, elections and restarts in the log of an etcd, in the words of etcd 3.4 to 3.7. Pure."""

import math
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import NamedTuple

from backstay.doctor.vitals.counters import is_quick_method
from backstay.host.logs import BEGINS, FATAL, SERVES, DatedLine, Life, dated_lines, lives_in, message_of, time_of
from backstay.text.values import duration_seconds


class EventKind(StrEnum):
    """What a line reports."""

    SLOW_SYNC = "slow sync"
    LATE_HEARTBEAT = "late heartbeat"
    SLOW_REQUEST = "slow request"
    ELECTION = "election"
    LEADER_MOVE = "leader move"
    DEFRAGMENTATION = "defragmentation"
    SNAPSHOT = "snapshot"
    CRASH = "crash"
    STOP = "stop"
    """A process has ended in order, and another one has followed."""
    SERVING = "serving"
    PEER_CONNECTED = "peer connected"
    PEER_LOST = "peer lost"


PHRASES = {
    EventKind.SLOW_SYNC: ("slow fdatasync", "wal: sync duration"),
    EventKind.LATE_HEARTBEAT: ("failed to send out heartbeat",),
    EventKind.SLOW_REQUEST: ("apply request took too long", "took too long (", "request stats"),
    EventKind.ELECTION: (" elected leader ", " changed leader from "),
    EventKind.LEADER_MOVE: ("starts to transfer leadership", "received MsgTimeoutNow"),
    EventKind.DEFRAGMENTATION: ("finished defragmenting",),
    EventKind.SNAPSHOT: ("sending database snapshot to client",),
}
"""`backstay explain` knows the same phrases."""
SETTLING_SECONDS = 5
"""After a start, the members need so long to find each other."""

_KINDS = {phrase: kind for kind, phrases in PHRASES.items() for phrase in phrases}
_KINDS |= {SERVES: EventKind.SERVING, " became active": EventKind.PEER_CONNECTED}
_KINDS |= dict.fromkeys(
    (" became inactive", "lost TCP streaming connection", "lost the TCP streaming connection"), EventKind.PEER_LOST
)
_DURATION = re.compile(
    r'(?:"(?:took|time spent|exceeded-duration)": ?"|duration of |too long \(|timeout for )((?:\d+(?:\.\d+)?(?:ms|h|m|s))+)'
)
_BRIEF = re.compile(r'took too long(?:","took":"| \()1\d\d[.m]')
"""A request of less than 0.2 s. Such lines fill the log of every busy cluster."""
_MAY_BE_HEAVY = re.compile(r"size:\d{6}|count:\d{4}")
_KEY = re.compile(r'\bkey:\s?\\*"([^"]{1,200}?)\\*"')
_SIZE = re.compile(r"size:(\d+)")
_COUNT = re.compile(r"range_response_count:(\d+)")
_LARGE_IN_STATS = re.compile(r'"(?:request|response) size":\d{6}')
"""A large request has two lines, of which only the other one counts."""
_HEAVY_BYTES = 500_000
_HEAVY_KEYS = 5000
_HEALTH_KEY = "health"
"""doctor and etcdctl read this key. Their reads must not become evidence for the next diagnosis."""
_METHOD = re.compile(r'"response type": ?"/([\w.]+)/(\w+)"')
_OF_HEALTHY_ETCD = re.compile(
    r"on single port|simple token is not|check file permission|use default name|[Dd]eprecat|unrecognized environment"
    r"|storage version|setting up serving from|stopp\w+ \w+ grpc server|addrConn\.createTransport|rejected connection.*\"EOF\""
)
"""A healthy etcd logs these when it starts or stops, or when a probe only connects."""
_COMPLAINT = re.compile(r'"level":"(?:warn|error)".*?"msg":"([^"]+)"| [WE] \| (?:\S+: )?([^"(\d]+)')
_LINES_BEFORE = 200
"""So many older lines are read too. They show whether the process before a start has ended in order."""


class Event(NamedTuple):
    """It has ended at `time`, after so many `seconds`.

    `detail` is the key of a heavy request, the reason for a crash, or the message about a lost peer.
    """

    kind: EventKind
    time: float
    seconds: float = 0.0
    detail: str = ""
    method: str = ""


class Complaint(NamedTuple):
    """A warning or an error in etcd's words, how often it came, and when it came last."""

    times: int
    last: float
    words: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RecentLog:
    """What a log shows from the time at which it `begins`. `fatal` is the newest line with which a process has ended."""

    begins: float
    events: tuple[Event, ...] = ()
    complaint: Complaint | None = None
    fatal: Complaint | None = None
    restarts: int = 0
    """The count of etcd's supervisor, which has no times. It is 0 if the log shows when the short lives began."""


def read_events(
    raw_lines: Sequence[str], since: float, now: float, *, restarts: int = 0, booted: float = 0, changed: float = 0
) -> RecentLog:
    """What happened between two times. The host has last `booted`, and etcd's settings or certificates last `changed`, then."""
    lines = dated_lines(_from_shortly_before(since, raw_lines))
    recent = [line for line in lines if since <= line.time <= now]
    lives = lives_in(lines)
    ends = [end for life in lives if (end := _end_of(life, booted, changed)) and since <= end.time <= now]
    may_lack_ends = len(ends) == len(lives) - 1 and all(end.time - end.seconds > booted for end in ends)
    return RecentLog(
        begins=lines[0].time if lines else now,
        events=(*_events(recent), *ends),
        complaint=commonest_complaint(list(_without_starts(recent))),
        fatal=newest_fatal(recent),
        restarts=restarts if may_lack_ends else 0,
    )


def _from_shortly_before(since: float, raw_lines: Sequence[str]) -> Sequence[str]:
    older = 0
    for number in reversed(range(len(raw_lines))):
        if (time := time_of(raw_lines[number])) is not None:
            older = older + 1 if time < since else 0
        if older > _LINES_BEFORE:
            return raw_lines[number:]
    return raw_lines


def _without_starts(lines: Sequence[DatedLine]) -> Iterator[DatedLine]:
    """The lines of processes that serve. While it starts, a healthy etcd complains about the members that start later."""
    settled = 0.0
    for line in lines:
        if BEGINS.search(line.text):
            settled = math.inf
        elif SERVES in line.text:
            settled = line.time + SETTLING_SECONDS
        elif line.time > settled:
            yield line


def _events(lines: Sequence[DatedLine]) -> Iterator[Event]:
    defragments_since = None
    awaits_leader = False
    for time, text in lines:
        awaits_leader |= BEGINS.search(text) is not None
        if "starting to defragment" in text:  # etcd 3.4 does not say how long it took
            defragments_since = time
        if _BRIEF.search(text) and not _MAY_BE_HEAVY.search(text):
            continue
        kind = next((kind for phrase, kind in _KINDS.items() if phrase in text), None)
        if kind is None:
            continue
        seconds = duration_seconds(found[1]) if (found := _DURATION.search(text)) else 0.0
        if kind is EventKind.DEFRAGMENTATION:
            yield Event(kind, time, seconds or time - (defragments_since or time))
        elif kind is EventKind.ELECTION and awaits_leader:  # every process begins without a leader
            awaits_leader = False
        elif kind is EventKind.PEER_LOST:
            yield Event(kind, time, detail=message_of(text))
        elif kind is not EventKind.SLOW_REQUEST:
            yield Event(kind, time, seconds)
        elif request := _slow_request(time, seconds, text):
            yield request


def _slow_request(time: float, seconds: float, text: str) -> Event | None:
    key = _KEY.search(text)
    method = _METHOD.search(text)
    if (key and key[1] == _HEALTH_KEY) or (method and not is_quick_method(method[1], method[2])):
        return None
    if _LARGE_IN_STATS.search(text):
        return None
    return Event(EventKind.SLOW_REQUEST, time, seconds, heavy_key(text), method[2] if method else "")


def heavy_key(text: str) -> str:
    """The key of a large read, or the directory of a large write. "" for a small request, which has only had to wait."""
    is_large = any(int(size) >= _HEAVY_BYTES for size in _SIZE.findall(text))
    if not is_large and all(int(count) < _HEAVY_KEYS for count in _COUNT.findall(text)):
        return ""
    key = found[1] if (found := _KEY.search(text)) else ""
    if "value_size" in text:
        return key[: key.rfind("/") + 1] or key
    return key


def _end_of(life: Life, booted: float, changed: float) -> Event | None:
    """The end of a process that another one has followed. Its `seconds` are its life, or 0 if that is unknown.

    A failed start does not count, because the present process has got further. Nor does a stop for new settings.
    """
    if life.replaced is None or not life.has_served:
        return None
    seconds = life.replaced - (life.started or life.replaced)
    # A shutdown may stop the container runtime first, so that etcd's last lines are lost.
    is_shut_down = life.first_line < booted and not life.last_words
    if not (life.is_stopped or life.has_closed or is_shut_down):
        return Event(EventKind.CRASH, life.replaced, seconds, life.last_words)
    return Event(EventKind.STOP, life.replaced, seconds) if life.first_line > changed else None


def newest_fatal(lines: Sequence[DatedLine]) -> Complaint | None:
    """The last line with which a process has ended."""
    fatal = [DatedLine(time, message_of(text)) for time, text in lines if FATAL.search(text)]
    if not fatal:
        return None
    return Complaint(sum(line.text == fatal[-1].text for line in fatal), *fatal[-1])


def commonest_complaint(lines: Sequence[DatedLine]) -> Complaint | None:
    """The commonest warning or error that a healthy etcd does not log, with its last reason."""
    alike = defaultdict(list)
    for line in lines:
        found = _COMPLAINT.search(line.text)
        if not found or found[1] == "request stats" or _OF_HEALTHY_ETCD.search(line.text) or _BRIEF.search(line.text):
            continue
        is_slow = not found[1] and "took too long (" in line.text  # etcd 3.4 puts the request amid these words
        alike["took too long" if is_slow else (found[1] or found[2]).strip()].append(line)
    if not alike:
        return None
    words = max(alike, key=lambda words: (len(alike[words]), alike[words][-1].time))
    last = alike[words][-1]
    return Complaint(len(alike[words]), last.time, message_of(last.text) if last.text.startswith("{") else words)
