"""Parse stalls, elections and restarts from the log of etcd 3.4 to 3.7. This module does no I/O."""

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
    """The type of event that a log line reports."""

    SLOW_SYNC = "slow sync"
    LATE_HEARTBEAT = "late heartbeat"
    SLOW_REQUEST = "slow request"
    ELECTION = "election"
    LEADER_MOVE = "leader move"
    DEFRAGMENTATION = "defragmentation"
    SNAPSHOT = "snapshot"
    CRASH = "crash"
    STOP = "stop"
    """The process shut down cleanly and was later restarted."""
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
"""The log phrases that identify most types of event. `backstay explain` also uses some of them."""
SETTLING_SECONDS = 5
"""The time that members need to connect to each other after startup."""

_KINDS = {phrase: kind for kind, phrases in PHRASES.items() for phrase in phrases}
_KINDS |= {SERVES: EventKind.SERVING, " became active": EventKind.PEER_CONNECTED}
_KINDS |= dict.fromkeys(
    (" became inactive", "lost TCP streaming connection", "lost the TCP streaming connection"), EventKind.PEER_LOST
)
_DURATION = re.compile(
    r'(?:"(?:took|time spent|exceeded-duration)": ?"|duration of |too long \(|timeout for )((?:\d+(?:\.\d+)?(?:ms|h|m|s))+)'
)
_BRIEF = re.compile(r'took too long(?:","took":"| \()1\d\d[.m]')
"""Matches a slow-request warning of less than 0.2 s. These warnings are common in any busy cluster."""
_MAY_BE_HEAVY = re.compile(r"size:\d{6}|count:\d{4}")
_KEY = re.compile(r'\bkey:\s?\\*"([^"]{1,200}?)\\*"')
_SIZE = re.compile(r"size:(\d+)")
_COUNT = re.compile(r"range_response_count:(\d+)")
_LARGE_IN_STATS = re.compile(r'"(?:request|response) size":\d{6}')
"""Matches the "request stats" line of a large request. etcd logs such a request twice, so this line is ignored."""
_HEAVY_BYTES = 500_000
_HEAVY_KEYS = 5000
_HEALTH_KEY = "health"
"""The key that doctor and etcdctl read for health checks. Slow reads of this key are ignored so that they do not affect
the next diagnosis.
"""
_METHOD = re.compile(r'"response type": ?"/([\w.]+)/(\w+)"')
_OF_HEALTHY_ETCD = re.compile(
    r"on single port|simple token is not|check file permission|use default name|[Dd]eprecat|unrecognized environment"
    r"|storage version|setting up serving from|stopp\w+ \w+ grpc server|addrConn\.createTransport|rejected connection.*\"EOF\""
)
"""Matches warnings that a healthy etcd logs at startup or shutdown, or when a probe opens a connection without sending
a request.
"""
_COMPLAINT = re.compile(r'"level":"(?:warn|error)".*?"msg":"([^"]+)"| [WE] \| (?:\S+: )?([^"(\d]+)')
_LINES_BEFORE = 200
"""The number of lines to read before the start of the time window, to determine whether the previous process shut down cleanly."""


class Event(NamedTuple):
    """A logged event that ended at `time` and lasted `seconds`.

    `detail` is the key of an expensive request, the reason for a crash, or the message about a lost peer.
    """

    kind: EventKind
    time: float
    seconds: float = 0.0
    detail: str = ""
    method: str = ""


class Complaint(NamedTuple):
    """A warning or error from etcd's log, with its number of occurrences and the time of the last one."""

    times: int
    last: float
    words: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RecentLog:
    """A summary of etcd's log from the time `begins`. `fatal` is the most recent fatal error."""

    begins: float
    events: tuple[Event, ...] = ()
    complaint: Complaint | None = None
    fatal: Complaint | None = None
    restarts: int = 0
    """The number of times that the kubelet or systemd has restarted etcd. This count has no timestamps, so it is used
    only if the log may not go back to the first of the restarts. Otherwise, it is 0.
    """


def read_events(
    raw_lines: Sequence[str], since: float, now: float, *, restarts: int = 0, booted: float = 0, changed: float = 0
) -> RecentLog:
    """Summarise the log between `since` and `now`.

    `booted` is the time of the host's last boot, and `changed` is the time at which etcd's configuration or
    certificates last changed.
    """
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
    """Yield the log lines, skipping those written during startup, when even a healthy etcd warns about members that
    have not started yet.
    """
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
        if "starting to defragment" in text:  # etcd 3.4 does not log the duration of a defragmentation.
            defragments_since = time
        if _BRIEF.search(text) and not _MAY_BE_HEAVY.search(text):
            continue
        kind = next((kind for phrase, kind in _KINDS.items() if phrase in text), None)
        if kind is None:
            continue
        seconds = duration_seconds(found[1]) if (found := _DURATION.search(text)) else 0.0
        if kind is EventKind.DEFRAGMENTATION:
            yield Event(kind, time, seconds or time - (defragments_since or time))
        elif kind is EventKind.ELECTION and awaits_leader:
            # Skip the first election, because every process starts without a leader.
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
    """Return the key of a large read or the key prefix of a large write. Return an empty string for a small request,
    which was slow only because it had to wait.
    """
    is_large = any(int(size) >= _HEAVY_BYTES for size in _SIZE.findall(text))
    if not is_large and all(int(count) < _HEAVY_KEYS for count in _COUNT.findall(text)):
        return ""
    key = found[1] if (found := _KEY.search(text)) else ""
    if "value_size" in text:
        return key[: key.rfind("/") + 1] or key
    return key


def _end_of(life: Life, booted: float, changed: float) -> Event | None:
    """Return an event for the crash or stop of an etcd process that was later restarted. The event's `seconds` field is
    the lifetime of the process, or 0 if unknown.

    Return None if the process:

    * is the latest one
    * failed to start, which no longer matters because a later start got further
    * started before the last configuration change and stopped cleanly
    """
    if life.replaced is None or not life.has_served:
        return None
    seconds = life.replaced - (life.started or life.replaced)
    # A host shutdown may stop the container runtime first, in which case etcd's last log lines are lost.
    is_shut_down = life.first_line < booted and not life.last_words
    if not (life.is_stopped or life.has_closed or is_shut_down):
        return Event(EventKind.CRASH, life.replaced, seconds, life.last_words)
    return Event(EventKind.STOP, life.replaced, seconds) if life.first_line > changed else None


def newest_fatal(lines: Sequence[DatedLine]) -> Complaint | None:
    """Return the most recent fatal error in `lines`, if any."""
    fatal = [DatedLine(time, message_of(text)) for time, text in lines if FATAL.search(text)]
    if not fatal:
        return None
    return Complaint(sum(line.text == fatal[-1].text for line in fatal), *fatal[-1])


def commonest_complaint(lines: Sequence[DatedLine]) -> Complaint | None:
    """Return the most frequent warning or error, with its latest details. Messages that a healthy etcd also logs are ignored."""
    alike = defaultdict(list)
    for line in lines:
        found = _COMPLAINT.search(line.text)
        if not found or found[1] == "request stats" or _OF_HEALTHY_ETCD.search(line.text) or _BRIEF.search(line.text):
            continue
        # etcd 3.4 embeds the request in the middle of this message.
        is_slow = not found[1] and "took too long (" in line.text
        alike["took too long" if is_slow else (found[1] or found[2]).strip()].append(line)
    if not alike:
        return None
    words = max(alike, key=lambda words: (len(alike[words]), alike[words][-1].time))
    last = alike[words][-1]
    return Complaint(len(alike[words]), last.time, message_of(last.text) if last.text.startswith("{") else words)
